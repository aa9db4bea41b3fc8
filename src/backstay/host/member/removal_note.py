"""The note in which the preStop hook of Bitnami's chart, up to version 10, records that it has removed its member.

The note lies beside the data directory. If the start script finds it and a healthy cluster, the script deletes the data, even
that of a newer member. So while a pod is stopped, the note is inside the directory that it describes. It then moves aside with the
old data, and a rollback brings it back.
"""

from pathlib import Path

from backstay.durable import Disk, translated
from backstay.durable.rename import move
from backstay.runtime import file_status

NAME = "member_removal.log"


def put_inside(data_directory: Path, disk: Disk) -> None:
    """Call this after the pod has stopped, because its hook may write the note."""
    _move(data_directory.parent / NAME, data_directory / NAME, disk)


def put_beside(data_directory: Path, disk: Disk) -> None:
    """Put the note of this directory back, if it has one."""
    _move(data_directory / NAME, data_directory.parent / NAME, disk)


def _move(source: Path, target: Path, disk: Disk) -> None:
    """A hook that fails leaves an empty note, which must not replace a real one."""
    if not file_status.is_file(source):
        return
    with translated(source):
        if file_status.exists(target):
            (target if source.stat().st_size else source).unlink()
    if file_status.exists(source):
        move(source, target, disk)
