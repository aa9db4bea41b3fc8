"""`make image`: build/image, an OCI image layout with backstay in it and no shell. Needs apt and micromamba, no container engine.

    python -m tools.image                     build/image
    python -m tools.image --root DIR          only the files, for a Containerfile
    python -m tools.image --output DIR --tag 0.1.0

Push it with whatever you have: `skopeo copy oci:build/image docker://registry.example/backstay:TAG`. The digest that is
printed depends on the day's packages of Debian and conda-forge, requirements/base.lock and the sources; on nothing else.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

import backstay
from tools.image.facts import image_facts, image_name
from tools.image.layout import write_layout
from tools.image.root import BASE_LAYER, OWN_MACHINE, ROOT, ImageFailed, make_backstay, make_base
from tools.image.wheel import build_wheel, epoch
from tools.peers.sources import Unavailable


def main(arguments: list[str]) -> int:
    """Build; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.image", description=__doc__)
    parser.add_argument(
        "--output", type=Path, default=ROOT / "build" / "image", help="the layout; replaced if it is one"
    )
    parser.add_argument(
        "--tag", default=backstay.__version__, help="TAG, or NAME:TAG for another name than that of releases"
    )
    parser.add_argument("--root", type=Path, help="write the files here and no layout")
    chosen = parser.parse_args(arguments)
    try:
        with tempfile.TemporaryDirectory(prefix="backstay-image-") as name:
            scratch = Path(name)
            base, own = scratch / "base", scratch / "backstay"
            say("image: Python and Debian's packages ...")
            (scratch / "packages").mkdir()
            make_base(base, scratch / "packages")
            say("image: the wheel and what it needs ...")
            make_backstay(own, base, build_wheel(scratch / "wheel"))
            if chosen.root is not None:
                for layer in (base, own):
                    shutil.copytree(layer, chosen.root, symlinks=True, dirs_exist_ok=True)
                say(f"image: the files are in {chosen.root}")
                return 0
            if (chosen.output / "oci-layout").exists():
                shutil.rmtree(chosen.output)
            layers = [(BASE_LAYER, base), ("backstay and its locked dependencies", own)]
            digest = write_layout(chosen.output, {OWN_MACHINE: layers}, image_facts(image_name(chosen.tag), epoch()))
    except (ImageFailed, Unavailable, OSError) as problem:
        sys.stderr.write(f"image: {problem}\n")
        return 1
    size = sum(path.stat().st_size for path in chosen.output.rglob("*") if path.is_file())
    say(f"image: {chosen.output} {size / (1 << 20):.0f} MiB, {digest}")
    return 0


def say(line: str) -> None:
    """One line for whoever waits."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
