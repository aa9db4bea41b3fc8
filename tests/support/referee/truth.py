"""Data types for comparing what backstay reports with what actually happened in a test scenario. A fact that is None is
unknown and is not checked.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from typing import NamedTuple


class Period(NamedTuple):
    """The time interval within which an event occurred."""

    earliest: datetime
    latest: datetime


@dataclass(frozen=True, kw_only=True)
class Truth:
    """The known facts at one step of a scenario. `hosts` lists every host that has ever existed, and `serving` lists
    those with a healthy etcd.
    """

    hosts: Collection[str]
    serving: Collection[str] | None = None
    cut_off: Collection[str] = ()
    """The hosts that are partitioned from all other members."""
    apart: Collection[str] = ()
    """The hosts whose etcd belongs to a different cluster from the one that clients use."""
    kubectl_works: bool | None = None
    backups_work: bool | None = None
    full_disks: Collection[str] | None = None
    """The hosts on which etcd's disk is full."""
    last_backup: Period | None = None
    """When the last backup was taken, excluding extra backups."""
    changes_saved: Period | None = None
    """The latest time up to which at least one repository has every change."""
    has_lost_data: bool | None = None
    """Whether etcd was wiped or restored and the operator has not yet dealt with the data loss."""
    saved_before_loss: Period | None = None
    deleted: Mapping[str, Period] | None = None
    """The deleted namespaces and when each was deleted."""


class Speaker(Enum):
    STATUS = "status"
    DOCTOR = "doctor"
    LOST = "kube lost"
    CONSOLE = "the console"
    ALERT = "an alert"
    END_OF_ALERT = "the end of an alert"
    JOB = "a job"


@dataclass(frozen=True, kw_only=True)
class Statement:
    """One piece of backstay's output, with its time and host. `host` is empty for a `--hosts` command, which covers all hosts."""

    speaker: Speaker
    host: str
    time: datetime
    text: str
    line: str = ""
    """The command line that produced the output."""

    @property
    def words(self) -> str:
        """The text with line wrapping removed."""
        return " ".join(self.text.split())

    def __str__(self) -> str:
        return f"{self.speaker.value} on {self.host or 'all hosts'}"
