"""Helpers for inspecting the files that a killed restore leaves in a directory."""

from pathlib import Path

from backstay.durable import is_temporary

ROOT = Path(__file__).resolve().parents[3]


def names_at(place: Path) -> list[str]:
    """Return the sorted names in the directory `place`, excluding temporary files left by a killed restore."""
    return sorted(path.name for path in place.iterdir() if not is_temporary(Path(path.name)))


def contents(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
