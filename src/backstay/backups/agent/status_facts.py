"""The facts about a host and each of its destinations, from which `status.py` determines the status of a cluster."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.auth_changes import AuthChange
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.problems import Problem
from backstay.backups.archive.status_files import ArchiveReport
from backstay.backups.assessment.last_report import AssessmentReport
from backstay.errors.findings import Finding
from backstay.policy.schedule import Run
from backstay.policy.three_two_one import CopyStorage
lazy from backstay.backups.agent.destination import CopyState


@dataclass(frozen=True, slots=True)
class FailedAttempts:
    """The runs that have failed since the last backup. `time`, the error `code` and `host` are those of the last run."""

    count: int
    time: datetime
    code: str
    host: str = ""
    """Empty for this host."""


@dataclass(frozen=True, slots=True)
class HostState:
    """What this host knows, and no repository shows: the `problems` of its runs, and the files that its backups are `lacking`."""

    problems: tuple[Problem, ...] = ()
    lacking: tuple[Finding, ...] = ()
    setup: tuple[Finding, ...] = ()
    """The findings about this host's private keys and alert receivers."""
    reports: Mapping[str, AssessmentReport] = field(default_factory=dict)
    is_running: bool = False
    differences: Mapping[str, float] = field(default_factory=dict)
    """When the data of a member last differed from that of the others, by its id."""
    kept_changes: Mapping[str, ArchiveReport] = field(default_factory=dict)
    etcd: EtcdHealth | None = None
    accepted_codes: Collection[str] = ()
    configured: datetime | None = None
    """When backstay.toml last changed."""
    is_observer: bool = False
    """Whether this machine has backstay.toml, but has never made a backup of the cluster, and has no timer for it."""
    auth_change: AuthChange | None = None


class Cause(NamedTuple):
    """The code of the error or finding behind a trouble that only a `host` could see; that is empty for this host."""

    code: str
    host: str = ""


@dataclass(frozen=True, slots=True)
class CopyStatus:
    """One copy: its state, or the error if it could not be read. `location` comes from the configuration."""

    name: str
    form: str
    location: str
    place: CopyStorage
    state: CopyState | None
    failure: errors.BackstayError | None = None
    attempts: FailedAttempts | None = None
    """None if the last run of this host succeeded, or if the copy has received a backup since then."""
    runs: tuple[Run, ...] = ()
    """The last runs of this host, the newest first."""
    archive_problem: str = ""
    """The problem of the archive that this host writes to this copy; empty if it has none."""
    is_elsewhere: bool = False
    """Whether it is a directory of another host, so that this machine cannot read it. Then it has no `state`."""
