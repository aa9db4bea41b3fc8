"""The host and destination state from which `status.py` computes a cluster's backup status."""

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
    """The failed attempts since the last successful backup. `time`, `code` and `host` describe the most recent failure."""

    count: int
    time: datetime
    code: str
    host: str = ""
    """The host on which the last attempt failed, or empty for this host."""


@dataclass(frozen=True, slots=True)
class HostState:
    """State that is read from this host rather than from a repository, such as the `problems` from its runs and the
    files missing from its backups (`lacking`).
    """

    problems: tuple[Problem, ...] = ()
    lacking: tuple[Finding, ...] = ()
    setup: tuple[Finding, ...] = ()
    """The findings for this host's private keys and alert receivers."""
    reports: Mapping[str, AssessmentReport] = field(default_factory=dict)
    is_running: bool = False
    differences: Mapping[str, float] = field(default_factory=dict)
    """The last time at which each member's data was inconsistent with the other members, by member ID."""
    kept_changes: Mapping[str, ArchiveReport] = field(default_factory=dict)
    etcd: EtcdHealth | None = None
    accepted_codes: Collection[str] = ()
    configured: datetime | None = None
    """The time at which backstay.toml was last modified."""
    is_observer: bool = False
    """Whether this machine only monitors the cluster: it has backstay.toml, but has never taken a backup and has no
    backup timer.
    """
    auth_change: AuthChange | None = None


class Cause(NamedTuple):
    """The cause of a problem that only one host could detect, as an error or finding code. `host` is the name of that
    host, or empty for this host.
    """

    code: str
    host: str = ""


@dataclass(frozen=True, slots=True)
class CopyStatus:
    """The status of one destination, or the error if it could not be read. `location` is as the user specified it."""

    name: str
    form: str
    location: str
    place: CopyStorage
    state: CopyState | None
    failure: errors.BackstayError | None = None
    attempts: FailedAttempts | None = None
    """The recent failed attempts, or None if none are known or the destination has received a backup since."""
    runs: tuple[Run, ...] = ()
    """This host's recent runs, newest first."""
    archive_problem: str = ""
    """The problem with this host's change archiving to the destination, or empty if there is none."""
    is_elsewhere: bool = False
    """Whether the destination is a local directory on another host and cannot be read from here. If so, `state` is None."""
