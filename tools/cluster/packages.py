"""What an administrator downloads, built from this checkout for this machine: the .deb, the image and the chart."""

import shutil
import sys
import tempfile
from pathlib import Path

import backstay
from tools.chart import CHART
from tools.commits import export_commit
from tools.image.facts import image_facts, image_name
from tools.image.layout import tree_as_tar, write_layout
from tools.image.root import BASE_LAYER, OWN_MACHINE, ROOT, run
from tools.image.wheel import build_wheel, epoch
from tools.peers.sources import download_debian
from tools.release.files import make_files
from tools.release.packages import make_tree, write_deb

SOURCES = tuple(ROOT / name for name in ("src", "deploy", "requirements/base.lock", "tools/image", "tools/release"))
"""The packages are built again when a file in one of these changes."""
RELEASED = "1e60d5540"
"""The commit of 0.10.0, from which a test upgrades."""
_BUILD_RELEASED = """\
import sys
from pathlib import Path
from tools.cluster.packages import write_packages
write_packages(Path(sys.argv[1]), Path(sys.argv[2]))
"""
_SSH = ["openssh-server", "openssh-client", "libwrap0", "libnsl2", "libtirpc3"]
_FOR_COMPOSE = (
    "attr", "certifi", "chardet", "charset-normalizer", "distro", "distutils", "docker", "dockerpty", "docopt", "dotenv", "idna",
    "jsonschema", "lib2to3", "pkg-resources", "pyrsistent", "requests", "six", "texttable", "urllib3", "websocket", "yaml",
)  # fmt: skip
COMPOSE = ["docker-compose", *(f"python3-{name}" for name in _FOR_COMPOSE)]


def write_packages(target: Path, scratch: Path) -> None:
    """Into the directory `target`: backstay_VERSION_amd64.deb, backstay-image.tar, the chart of a checkout, OpenSSH and compose."""
    files = make_files(scratch / "files", OWN_MACHINE, build_wheel(scratch / "wheel"), None)
    make_tree(scratch / "package", files.whole, epoch())
    write_deb(target, scratch / "package", OWN_MACHINE, backstay.__version__)
    layers = [(BASE_LAYER, files.base), ("backstay", files.backstay)]
    write_layout(scratch / "image", {OWN_MACHINE: layers}, image_facts(image_name(), epoch()))
    (target / "backstay-image.tar").write_bytes(tree_as_tar(scratch / "image", epoch()))
    shutil.copytree(CHART, target / "chart")
    (scratch / "ssh").mkdir()
    for archive in download_debian([*_SSH, *COMPOSE], scratch / "ssh"):
        shutil.copy(archive, target)


def write_released_package(target: Path) -> None:
    """Into the directory `target`: the .deb of `RELEASED`, built by the tools of that commit."""
    with tempfile.TemporaryDirectory(dir=target) as scratch:
        source = Path(scratch, "source")
        built = Path(scratch, "built")
        built.mkdir()
        export_commit(RELEASED, source)
        in_source = ["env", "-C", str(source), f"PYTHONPATH={source / 'src'}"]
        run([*in_source, sys.executable, "tools/setup_environment.py", "--only-dependencies"])
        run([*in_source, ".venv/bin/python", "-c", _BUILD_RELEASED, str(built), scratch])
        (package,) = built.glob("backstay_*.deb")
        shutil.move(package, target)
