"""The files of an earlier commit, from the history of this checkout."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

from tools.tar_files import extract_all

ROOT = Path(__file__).resolve().parents[1]


def export_commit(commit: str, directory: Path) -> None:
    """Write all files of `commit` into `directory`."""
    packed = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        extract_all(archive, directory)
