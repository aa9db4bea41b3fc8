"""What a story knows to be true, and what backstay has said. A fact that the story does not know is None, and is not checked."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from typing import NamedTuple


class Period(NamedTuple):
    """Something has happened between these times."""

    earliest: datetime
    latest: datetime


@dataclass(frozen=True, kw_only=True)
class Truth:
    """The world at one step. `hosts` are all that have ever existed. `serving` are those whose etcd serves."""

    hosts: Collection[str]
    serving: Collection[str] | None = None
    cut_off: Collection[str] = ()
    """The hosts that reach no other member."""
    apart: Collection[str] = ()
    """The hosts that serve another cluster than the clients'."""
    kubectl_works: bool | None = None
    backups_work: bool | None = None
    full_disks: Collection[str] | None = None
    """The hosts on which etcd's disk is full."""
    last_backup: Period | None = None
    """Of the last one that was not an extra backup."""
    changes_saved: Period | None = None
    """The last moment up to which some copy has every change."""
    has_lost_data: bool | None = None
    """Whether etcd was emptied or restored, and nobody has decided about that."""
    saved_before_loss: Period | None = None
    deleted: Mapping[str, Period] | None = None
    """The deleted namespaces."""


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
    """What was said at a `time`, and on which `host`. That is empty for --hosts, which speaks for all of them."""

    speaker: Speaker
    host: str
    time: datetime
    text: str
    line: str = ""
    """What was typed."""

    @property
    def words(self) -> str:
        """The text without the line breaks of a terminal."""
        return " ".join(self.text.split())

    def __str__(self) -> str:
        return f"{self.speaker.value} on {self.host or 'all hosts'}"
