"""Handles the member removal file of Bitnami's etcd chart (up to version 10). The chart's preStop hook writes this file
after removing its member from the cluster.

The file is stored next to the data directory. If the startup script finds it and the cluster is healthy, the script
deletes the data, even if the data belongs to a newer member. While a pod is stopped, backstay therefore keeps the file
inside the data directory. It is then moved aside with the old data, and a rollback brings it back.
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
