"""The files of an earlier commit, from the history of this checkout."""

import io
import subprocess
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def export_commit(commit: str, directory: Path) -> None:
    """Write all files of `commit` into `directory`."""
    packed = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        archive.extractall(directory)
