"""Refuses to start labs on a control plane, as root, or without enough disk space."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from backstay import errors
from backstay.lab.notes.place import LabsDirectory

NEEDED_BYTES, LEFT_BYTES = 1 << 30, 1 << 27
"""The free space needed to start a lab, and to continue one: etcd reserves 64 MiB for its log."""
CLUSTER_MARKS = (Path("/etc/kubernetes/manifests"), Path("/var/lib/etcd"))


def refuse_machine(marks: tuple[Path, ...] = CLUSTER_MARKS) -> None:
    """Raise `LAB_REFUSED` for root, and on machines that belong to a cluster."""
    found = [str(marker) for marker in marks if os.path.lexists(marker)]
    if found:
        raise errors.LAB_REFUSED.error(
            "labs do not run here, because this machine is or was part of a cluster",
            where=", ".join(found),
            why=errors.LAB_REFUSED.meaning,
        )
    if os.geteuid() == 0:
        raise errors.LAB_REFUSED.error(
            "labs do not run as root",
            why=errors.LAB_REFUSED.meaning,
            next_step="run the command as an ordinary user, without sudo; in a container: `useradd -m learner; su - learner`",
        )


def refuse_full_disk(labs_dir: LabsDirectory, needed: int = NEEDED_BYTES) -> None:
    """Raise `TARGET_FULL` if the disk has less free space than a lab needs."""
    existing = next(ancestor for ancestor in (labs_dir.directory, *labs_dir.directory.parents) if ancestor.exists())
    free = shutil.disk_usage(existing).free
    if free < needed:
        raise errors.TARGET_FULL.error(
            f"a lab needs {needed >> 20} MB of free disk space",
            where=str(existing),
            why=f"{free >> 20} MB are free",
            next_step="free some space; `backstay lab clean` removes the directories of labs, but keeps progress and notes",
        )
