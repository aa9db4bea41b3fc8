"""Packs the Helm chart in deploy/chart: `python -m tools.chart --output build/release --image registry.example/backstay`.

The package names the version of backstay, and the image that its pods run. Same files, same bytes: `SOURCE_DATE_EPOCH` is the time
of every file.
"""

import argparse
import re
import shutil
import sys
import tempfile
from pathlib import Path

import backstay
from tools.image.layout import packed_tree
from tools.image.wheel import epoch

CHART = Path(__file__).resolve().parent.parent / "deploy" / "chart"


def main(arguments: list[str]) -> int:
    """Write the package; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.chart", description=__doc__)
    parser.add_argument("--output", type=Path, default=Path("dist"), help="the directory for backstay-VERSION.tgz")
    parser.add_argument("--version", default=backstay.__version__)
    parser.add_argument("--image", default="", help="the image without its tag; unless given, users must set it")
    chosen = parser.parse_args(arguments)
    sys.stdout.write(f"chart: {pack_chart(chosen.output, chosen.version, chosen.image)}\n")
    return 0


def pack_chart(target: Path, version: str, image: str = "") -> Path:
    """Write backstay-VERSION.tgz into `target`, and return its path."""
    with tempfile.TemporaryDirectory(prefix="backstay-chart-") as name:
        place = Path(name) / "chart"
        # The alert rules are a link to docs/, which a package cannot have.
        shutil.copytree(CHART, place)
        for path in place.rglob("*"):
            path.chmod(0o755 if path.is_dir() else 0o644)
        _replace(place / "Chart.yaml", f"ersion: {backstay.__version__}", f"ersion: {version}", times=2)
        _replace(place / "values.yaml", '  repository: ""', f'  repository: "{image}"', times=1)
        _, packed = packed_tree(place, epoch(), below="backstay")
    target.mkdir(parents=True, exist_ok=True)
    path = target / f"backstay-{version}.tgz"
    path.write_bytes(packed)
    return path


def _replace(path: Path, old: str, new: str, *, times: int) -> None:
    text, count = re.subn(re.escape(old), lambda _: new, path.read_text())
    assert count == times, f"{path.name} has {old!r} {count} times"
    path.write_text(text)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
