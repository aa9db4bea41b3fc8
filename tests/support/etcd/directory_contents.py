"""Reads what a killed restore has left in a directory."""

from pathlib import Path

from backstay.durable import is_temporary

ROOT = Path(__file__).resolve().parents[3]


def names_at(place: Path) -> list[str]:
    """The final names that exist; what a killed restore leaves besides is no final name."""
    return sorted(path.name for path in place.iterdir() if not is_temporary(Path(path.name)))


def contents(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
