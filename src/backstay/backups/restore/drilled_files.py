"""Record which databases have passed a drill with a real etcd on this host (see docs/formats/history.md).

A recovery that uses identical data and the same etcd version can then skip its own test start of etcd.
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
    """Record that the database with this SHA-256 passed a restore test (drill) with this etcd version, so that a
    recovery can skip the test. Errors are ignored because, at worst, the test has to be repeated.
    """
    with contextlib.suppress(BackstayError, OSError):
        if sha256 and file_status.is_dir(state_directory) and not program.is_backstay:
            path = _path(state_directory, sha256, program)
            make_directories(disk, path.parent, 0o700)
            rewrite(disk, path, b"", mode=0o600)
            for old in sorted(path.parent.iterdir(), key=lambda note: note.stat().st_mtime)[:-_MOST_KEPT]:
                old.unlink()


def was_drilled(state_directory: Path, sha256: str, program: EtcdProgram | None) -> bool:
    """Check whether the database with this checksum has passed a drill with this etcd version. Return False if that is unknown."""
    if not sha256 or program is None or program.is_backstay:
        return False
    return os.path.isfile(
        _path(state_directory, sha256, program)
    )  # `os.path.isfile` is used because `file_status.is_file` raises an error if permission is denied.


def _path(state_directory: Path, sha256: str, program: EtcdProgram) -> Path:
    return StateDirectory(state_directory).drilled_files / f"{sha256}-{program.version}"
