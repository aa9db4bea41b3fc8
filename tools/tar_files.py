"""Extracts the project's own tar files on every supported Python. Debian 12 has 3.11.2, whose `tarfile` has no filters."""

from __future__ import annotations

import os
import tarfile
from pathlib import Path
from typing import Literal


def extract_all(
    archive: tarfile.TarFile, target: Path, trust: Literal["data", "tar", "fully_trusted"] = "data"
) -> None:
    """Extract with the filter `trust` of PEP 706, if this Python has it. With `data`, the files belong to this user."""
    if hasattr(tarfile, "data_filter"):
        archive.extractall(target, filter=trust)
        return
    if trust == "data":
        for member in archive.getmembers():
            member.uid, member.gid, member.uname, member.gname = os.geteuid(), os.getegid(), "", ""
    archive.extractall(target)
