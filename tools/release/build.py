"""Build every file of the version that this tree names: `python -m tools.release.build DIRECTORY`.

`make release` starts this in a copy of the commit, with the commit's time in SOURCE_DATE_EPOCH.
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

import backstay
from tools.chart import pack_chart
from tools.image.archive import write_archive
from tools.image.facts import image_facts, image_name
from tools.image.layout import tree_as_tar, write_layout
from tools.image.root import BASE_LAYER, OWN_MACHINE, ROOT, ImageFailed, run
from tools.image.wheel import build_wheel, epoch
from tools.peers.sources import Unavailable
from tools.release.compilers import MACHINES, build_settings, install_compilers
from tools.release.contents import write_contents, write_licenses
from tools.release.files import HostFiles, make_files
from tools.release.names import changes_of, read_names
from tools.release.packages import make_tree, write_deb, write_rpm

VERSION = backstay.__version__


def main(arguments: list[str]) -> int:
    """Build into the directory that is named; returns the exit status."""
    target = Path(arguments[0])
    target.mkdir(parents=True)
    try:
        with tempfile.TemporaryDirectory(prefix="backstay-release-") as scratch:
            build(target, Path(scratch))
    except (ImageFailed, Unavailable, OSError, subprocess.CalledProcessError) as problem:
        sys.stderr.write(f"release: {problem}\n")
        return 1
    return 0


def build(target: Path, scratch: Path) -> None:
    """All files, into `target`."""
    say("compilers of conda-forge ...")
    compilers = install_compilers()
    made: dict[str, HostFiles] = {}
    # This machine comes first, because its Python compiles the modules of the other one.
    for machine in sorted(MACHINES, key=lambda each: each != OWN_MACHINE):
        say(f"{machine}: wheel ...")
        settings = build_settings(compilers, machine)
        write_licenses(ROOT / "native" / "licenses.txt", settings)
        wheel = build_wheel(target, settings)
        say(f"{machine}: files, archive, .deb and .rpm ...")
        files = made[machine] = make_files(scratch / machine, machine, wheel, made.get(OWN_MACHINE))
        write_archive(target, files.whole, machine)
        packaged = scratch / f"{machine}-package"
        make_tree(packaged, files.whole, epoch())
        write_deb(target, packaged, machine, VERSION)
        write_rpm(target, packaged, machine, VERSION, rpmbuild=compilers / "bin" / "rpmbuild")
    say("image ...")
    write_image(target / f"backstay-{VERSION}-image.tar", scratch / "image", made)
    say("chart, source, list of contents ...")
    pack_chart(target, VERSION, read_names(ROOT).image)
    run([sys.executable, "-m", "build", "--no-isolation", "--sdist", "--outdir", str(target), str(ROOT)])
    write_contents(target / f"backstay-{VERSION}.cdx.json", VERSION, made.values(), settings, epoch())
    (target / "CHANGES.md").write_text(changes_of(ROOT, VERSION), "utf-8")


def write_image(path: Path, layout: Path, files: dict[str, HostFiles]) -> None:
    """One image for both machines, as a tar that registries, containerd and podman read."""
    images = {machine: [(BASE_LAYER, each.base), ("backstay", each.backstay)] for machine, each in files.items()}
    write_layout(layout, images, image_facts(image_name(), epoch()))
    path.write_bytes(tree_as_tar(layout, epoch()))


def say(line: str) -> None:
    """One line for the person who waits."""
    sys.stdout.write(f"release: {time.strftime('%H:%M:%S')} {line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
