"""Handles the file that Bitnami's etcd chart (up to version 10) uses to record that a member was removed from the
cluster. The chart's preStop hook writes this file next to the data directory.

If the startup script finds the file and the cluster is healthy, it deletes the data, even if the data belongs to a
newer member. To prevent this, backstay moves the file into the data directory while the pod is stopped. The file is
then moved aside with the old data, and a rollback brings it back.
"""

from pathlib import Path

from backstay.durable import Disk, translated
from backstay.durable.rename import move
from backstay.runtime import file_status

NAME = "member_removal.log"


def put_inside(data_directory: Path, disk: Disk) -> None:
    """Move the member removal file into the data directory. Call this after the pod has stopped, because its preStop
    hook may write the file.
    """
    _move(data_directory.parent / NAME, data_directory / NAME, disk)


def put_beside(data_directory: Path, disk: Disk) -> None:
    """Move the member removal file, if any, back out of the data directory to its original location."""
    _move(data_directory / NAME, data_directory.parent / NAME, disk)


def _move(source: Path, target: Path, disk: Disk) -> None:
    """Move the member removal file. A failed preStop hook leaves an empty file, which must not overwrite a valid one."""
    if not file_status.is_file(source):
        return
    with translated(source):
        if file_status.exists(target):
            (target if source.stat().st_size else source).unlink()
    if file_status.exists(source):
        move(source, target, disk)
