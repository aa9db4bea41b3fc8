"""The databases that a real etcd has served in the drills of this host (docs/formats/history.md).

A recovery from the same bytes, with the same release of etcd, need not start an etcd on a copy.
"""

import contextlib
import os
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import Disk, make_directories
from backstay.durable.atomic_write import rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors import BackstayError
from backstay.runtime import file_status

_MOST_KEPT = 64


def remember_drilled(state_directory: Path, sha256: str, program: EtcdProgram, disk: Disk) -> None:
    """Note that `program` has served the database with this checksum. A failure only makes a recovery slower."""
    with contextlib.suppress(BackstayError, OSError):
        if sha256 and file_status.is_dir(state_directory) and not program.is_backstay:
            path = _path(state_directory, sha256, program)
            make_directories(disk, path.parent, 0o700)
            rewrite(disk, path, b"", mode=0o600)
            for old in sorted(path.parent.iterdir(), key=lambda note: note.stat().st_mtime)[:-_MOST_KEPT]:
                old.unlink()


def was_drilled(state_directory: Path, sha256: str, program: EtcdProgram | None) -> bool:
    """Whether this release of etcd has served the database with this checksum. False if that is unknown."""
    if not sha256 or program is None or program.is_backstay:
        return False
    return os.path.isfile(
        _path(state_directory, sha256, program)
    )  # `file_status.is_file` raises without the permission


def _path(state_directory: Path, sha256: str, program: EtcdProgram) -> Path:
    return StateDirectory(state_directory).drilled_files / f"{sha256}-{program.version}"
