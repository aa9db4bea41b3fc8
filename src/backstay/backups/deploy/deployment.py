"""Describe how a cluster's backup agent is deployed: the host paths that it reads or writes, and how often it checks
whether a backup is due.
"""

import hashlib
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import PurePosixPath

from backstay.blobs.location import USUAL_CREDENTIALS
from backstay.policy.schedule import LATENESS
from backstay.text.cron import Cron

_SERVICE = re.compile(r"\.([a-z0-9-]+)\.svc(\.[a-z0-9.-]*local\.?)?(:|/|$)")
_NOT_IN_A_NAME = re.compile(r"[^a-z0-9]+")
LONGEST_MAINTENANCE = timedelta(hours=12)
"""The time limit for a maintenance run. It can be generous because maintenance never delays a backup."""
SCHEDULE_VARIABLE = "BACKSTAY_RUN_SCHEDULE"
"""The environment variable that contains the cron schedule for `run --once`, so that a run can work out when the next
run will start.
"""
_LONGEST_NAME = 30
"""The maximum length of the cluster name within `Deployment.name`, which limits the full name to 46 characters.
Kubernetes allows 52 characters in a CronJob name.
"""


@dataclass(frozen=True, slots=True)
class Deployment:
    """The deployment settings for one cluster's backup agent. All paths are absolute.

    * `pki`: the TLS certificates and key for etcd.
    * `authorities`: the CA certificates of the storage services.
    * `places`: the local repository directories.
    * `credentials`: the URL schemes of repositories (`s3`, `az`, `gs`, `sftp`) and the key management services that
      need credentials.
    * `companions`: the control-plane files to store with each backup, as paths or layout names.
    * `longest`: the time limit for a run.
    * `has_archive`: whether a second, long-running process archives every change.
    * `rpo`: the tier's RPO.
    * `interval`: the time between backups, unless the tier has a schedule.
    * `schedule`: a description of the tier's schedule.
    * `maintains`: whether the agent also runs drills, which require an etcd binary.
    """

    cluster: str
    configuration: str
    minutes: int
    longest: timedelta
    state: PurePosixPath
    pki: tuple[PurePosixPath, ...] = ()
    authorities: tuple[PurePosixPath, ...] = ()
    places: tuple[PurePosixPath, ...] = ()
    credentials: tuple[str, ...] = ()
    needs_password: bool = False
    companions: tuple[str, ...] = ()
    metrics: PurePosixPath | None = None
    is_metrics_configured: bool = False
    """Whether `metrics` comes from `metrics_dir` in the configuration file, which `run` reads directly."""
    has_archive: bool = False
    rpo: timedelta = timedelta(hours=1)
    interval: timedelta = timedelta(0)
    schedule: str = ""
    maintains: bool = False
    shares: frozenset[str] = frozenset()
    """The mount points of the host's network shares."""
    service_namespace: str = ""
    """The namespace of the Kubernetes Service in front of etcd, if there is one. In that case, the pods do not need
    access to the node.
    """
    tls_files: tuple[str, str, str] = ("", "", "")
    """The paths of etcd's CA certificate, client certificate and client key (`cacert`, `cert` and `key`)."""
    scratch: PurePosixPath | None = None
    """The `scratch_dir` setting from the configuration file."""
    notices_deletions: bool = True
    keeps_changes: bool = False
    unkept_changes: str = ""
    """The reason why `keep_changes` has no effect. Empty if the setting is effective or is not set."""

    @property
    def timer_minutes(self) -> int:
        """The interval of the systemd timer or the CronJob, in minutes.

        It is at most two minutes if the scheduled runs detect deletions or archive changes. Both need etcd's revision
        history, which Kubernetes compacts after five minutes. Two runs must start within those five minutes, in case
        the first one fails.
        """
        return min(self.minutes, 2) if self.notices_deletions or self.keeps_changes else self.minutes

    @property
    def directories(self) -> tuple[PurePosixPath, ...]:
        """The repository and scratch directories, which must be writable and may be on other disks."""
        return self.places if self.scratch is None else (*self.places, self.scratch)

    @property
    def name(self) -> str:
        """The name used for the Kubernetes objects and systemd units. It is unique per cluster."""
        return deployment_name(self.cluster)

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables required to access the repositories and etcd."""
        found = [name for scheme in self.credentials for name in USUAL_CREDENTIALS.get(scheme, ())]
        return (*found, *(["BACKSTAY_PASSWORD"] if self.needs_password else []))

    def metrics_file(self, *, is_maintainer: bool) -> PurePosixPath | None:
        """Return the value for `--metrics-file`, or None if `run` does not need the option."""
        if self.metrics is None or self.is_metrics_configured:
            return None
        return self.metrics / metrics_name(self.cluster, is_maintainer=is_maintainer)


def service_namespace(endpoints: Iterable[str]) -> str:
    """Return the namespace from an endpoint such as `http://etcd.shop.svc:2379`, or an empty string if no endpoint is a
    Kubernetes Service name.
    """
    return next((found[1] for url in endpoints if (found := _SERVICE.search(url))), "")


def above_shares(place: PurePosixPath, shares: Collection[str] = ()) -> PurePosixPath:
    """Return the directory to mount into a systemd sandbox or a pod so that it can access `place`.

    If `place` is on a network share, a directory above the mount point is returned. systemd and the kubelet open each
    path that they mount, so an unavailable share would otherwise prevent the process from starting. Any path below /mnt
    or /media is assumed to be on a share.
    """
    for path in (*reversed(place.parents), place)[1:]:
        if str(path) in shares:
            return path.parent
        if str(path) in ("/mnt", "/media"):
            return path
    return place


def outermost(paths: Iterable[PurePosixPath]) -> tuple[PurePosixPath, ...]:
    """Return the paths in sorted order, omitting duplicates and paths that are inside another path."""
    unique = sorted(set(paths))
    return tuple(path for path in unique if not any(other in path.parents for other in unique))


_MINUTE = timedelta(minutes=1)
_GENEROUS_RPO = timedelta(hours=4)
_OF_AN_HOUR = (5, 4, 3, 2, 1)
"""The allowed intervals, in minutes, between checks for a due backup.

Each value divides an hour evenly so that the checks are equally spaced. The maximum is five because each run also
monitors etcd.
"""


def minutes_between_runs(interval: timedelta, rpo: timedelta) -> int:
    """Return how often the timer must check whether a backup is due, in minutes.

    A backup is due `interval` after the previous one, but cannot start until the timer next fires. The result is the
    longest timer period that keeps this delay within `LATENESS`. If the RPO is under four hours, the period is always
    one minute, because a slow backup must then start much earlier.
    """
    if rpo < _GENEROUS_RPO:
        return 1
    for minutes in _OF_AN_HOUR:
        step = minutes * _MINUTE
        if -(-interval // step) * step <= interval + LATENESS:
            return minutes
    return 1


def timing_of(cron: Cron) -> tuple[int, timedelta]:
    """Return the polling interval in minutes and the run time limit for a tier that has a cron schedule.

    The timer only polls, and `run` evaluates the schedule. This keeps the schedule independent of the scheduler's
    syntax and lets a failed backup be retried promptly. It also means that most schedule changes do not need new units.
    Five-minute polling works in every time zone because all UTC offsets are multiples of five minutes.
    """
    is_round = len(cron.minutes) == 1 and min(cron.minutes) % 5 == 0
    return 5 if is_round else 1, timedelta(hours=4 if len(cron.hours) == len(cron.minutes) == 1 else 1)


def longest_run(rpo: timedelta, cron: Cron | None) -> timedelta:
    """Return the time limit for a run, which prevents a hung run from blocking later backups indefinitely. It is
    derived from the cron schedule if there is one, and otherwise from the RPO.
    """
    return min(rpo, timedelta(hours=4)) if cron is None else timing_of(cron)[1]


def cron_text(minutes: int) -> str:
    """Return a five-field cron expression that fires every `minutes` minutes."""
    return "* * * * *" if minutes == 1 else f"*/{minutes} * * * *"


def calendar_text(minutes: int) -> str:
    """Return a systemd `OnCalendar` expression that fires every `minutes` minutes. It uses UTC because a timer in local
    time would skip the repeated hour when daylight saving time ends.
    """
    return "*-*-* *:*:00 UTC" if minutes == 1 else f"*-*-* *:0/{minutes}:00 UTC"


def metrics_name(cluster: str, *, is_maintainer: bool) -> str:
    """Return the name of the metrics file that node_exporter reads."""
    return f"{deployment_name(cluster)}{'-maintain' if is_maintainer else ''}.prom"


def deployment_name(cluster: str) -> str:
    """Return the name used for the Kubernetes objects, systemd units and environment file of `cluster`."""
    plain = _NOT_IN_A_NAME.sub("-", cluster.lower())[:_LONGEST_NAME].strip("-")
    if plain != cluster:
        plain += f"-{hashlib.sha256(cluster.encode()).hexdigest()[:6]}"
    return f"backstay-{plain}"
