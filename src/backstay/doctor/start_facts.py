"""Facts that decide whether etcd starts: release, user, permissions, locks, and the end of its log.

A part of `facts`. `start` gathers it.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from backstay.formats.wal import Metadata
from backstay.host import LockHolder
from backstay.recover.bootstrap.survivors import NO_LOG


@dataclass(frozen=True, slots=True)
class LastWords:
    """The end of etcd's log.

    `lines` are the lines since etcd last served, oldest first; `place` is a file or a command that shows them. `killed` is how many
    times in a row a signal has ended etcd within minutes of its start. `has_served`: the log shows that etcd has served before.
    `times` has the time of each line, or is empty.
    """

    place: str
    lines: tuple[str, ...]
    killed: int = 0
    has_served: bool = False
    times: tuple[datetime | None, ...] = ()

    def written(self, number: int) -> datetime | None:
        """When the line at the position `number` was written; None if unknown."""
        return self.times[number] if self.times else None


class ClosedPath(NamedTuple):
    """A file or directory that etcd's user cannot use.

    `top` is the directory whose owner must change. `is_missing`: `path` does not exist, and etcd's user cannot create it.
    `is_parent`: `path` is a directory that etcd's user only has to pass, so its owner stays.
    """

    path: Path
    owner: str
    top: Path
    is_missing: bool = False
    is_parent: bool = False


@dataclass(frozen=True, slots=True)
class History:
    """Content of the data that other releases of etcd may refuse.

    `v2_keys` are directories with keys of the v2 API, `old_entry` is the index of a log entry in the format of 3.5, and
    `learners` are members that are still learners in the database.
    """

    storage_version: str = ""
    cluster_version: str = ""
    v2_keys: tuple[str, ...] = ()
    old_entry: int = 0
    learners: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StartFacts:
    """`release` is the release of etcd on this host, "" if unknown.

    `user` is the user that runs etcd, "" for root, and `owner` is the same user as an argument for chown. `addresses` are the
    addresses of this host, empty if unknown. `other_log` is a newer log of this member in another directory. `upgrade_to` is the
    release of --before-upgrade.
    `program_problem` is the reason why systemd cannot run the program.
    `has_no_container`: other pods have logs on this host, but etcd has none, so the kubelet has never started it.
    `kubelet_lines` is the end of the kubelet's log. `container_settings` is containerd's settings file if containerd and the
    kubelet use different cgroup drivers; then pods end again and again. `is_other_disk`: the data directory contains an operating
    system, so the wrong disk is mounted there. `changed` is the time when somebody last changed a file with etcd's settings, a
    certificate, or the owner of the data directory. `disk_error` is the kernel's error when it cannot read a file of the data.
    """

    release: str = ""
    machine: str = ""
    user: str = ""
    owner: str = ""
    last_words: LastWords | None = None
    closed: tuple[ClosedPath, ...] = ()
    addresses: frozenset[str] = frozenset()
    lock: LockHolder | None = None
    history: History = History()
    own: Metadata = NO_LOG.owner
    other_log: Path | None = None
    upgrade_to: str = ""
    program_problem: str = ""
    has_no_container: bool = False
    kubelet_lines: tuple[str, ...] = ()
    container_settings: Path | None = None
    is_other_disk: bool = False
    changed: datetime | None = None
    disk_error: str = ""
    is_log_empty: bool = False
    """Whether the write-ahead log exists, but has no entry, not even those with the first members, and the store is empty."""
    is_log_mounted: bool = False
    """Whether a disk is mounted exactly at --wal-dir, and has no log yet."""
    forbids_writing: str = ""
    """A line in the settings of etcd's unit or container that makes directories read-only; "" if there is none."""
    unmounted: Path | None = None
    """The directory at which /etc/fstab mounts the disk with etcd's data; None if that disk is mounted, or if there is none."""

    @property
    def lines(self) -> tuple[str, ...]:
        """The lines of etcd's log since it last served; empty if the log was not found."""
        return self.last_words.lines if self.last_words is not None else ()


NOTHING_SEEN = StartFacts()
