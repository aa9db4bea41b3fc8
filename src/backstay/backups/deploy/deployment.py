"""The agent of one cluster: every path of the host that it reads or writes, and how often it checks whether a backup is due."""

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
"""May be long, because maintenance never delays a backup."""
SCHEDULE_VARIABLE = "BACKSTAY_RUN_SCHEDULE"
"""The environment variable with the cron schedule that starts `run --once`, from which a run knows when the next one is due."""
_LONGEST_NAME = 30
"""With this limit, `Deployment.name` has at most 46 characters. Kubernetes allows 52 for the name of a CronJob."""


@dataclass(frozen=True, slots=True)
class Deployment:
    """The agent of one cluster. All paths are absolute paths of the host.

    `pki`: certificates and key for etcd. `authorities`: the CA certificates of storages. `places`: the directories of copies.
    `credentials`: the schemes of copies that need credentials (`s3`, `az`, `gs`, `sftp`). `companions`: files to store with each
    backup, as paths or layouts. `longest`: the time after which a run is stopped. `has_archive`: a second process stores every
    change, and never ends. `rpo`: how much the tier allows to lose. `interval`: a backup is due this long after the last one,
    unless the tier has a `schedule`, which is given here in words. `maintains`: the agent also drills, and needs an etcd program.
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
    """Whether `metrics` is the `metrics_dir` of the configuration, which `run` reads itself."""
    has_archive: bool = False
    rpo: timedelta = timedelta(hours=1)
    interval: timedelta = timedelta(0)
    schedule: str = ""
    maintains: bool = False
    shares: frozenset[str] = frozenset()
    """The mount points of the host's network shares."""
    service_namespace: str = ""
    """If etcd is behind a Service of Kubernetes: its namespace. Then the pods need nothing of their node."""
    tls_files: tuple[str, str, str] = ("", "", "")
    """`cacert`, `cert` and `key`."""
    scratch: PurePosixPath | None = None
    """The `scratch_dir` of the configuration."""
    notices_deletions: bool = True
    keeps_changes: bool = False
    unkept_changes: str = ""
    """Why `keep_changes` has no effect; empty if it has, or is not set."""

    @property
    def timer_minutes(self) -> int:
        """The number of minutes between two starts of the systemd timer or the CronJob.

        After a change, two runs must begin within the five minutes for which etcd keeps its history: the first one may fail.
        """
        return min(self.minutes, 2) if self.notices_deletions or self.keeps_changes else self.minutes

    @property
    def directories(self) -> tuple[PurePosixPath, ...]:
        """The directories that may be on other disks, and must be writable."""
        return self.places if self.scratch is None else (*self.places, self.scratch)

    @property
    def name(self) -> str:
        """The name of its objects and units. It is different for each cluster."""
        return deployment_name(self.cluster)

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that its copies and its etcd need."""
        found = [name for scheme in self.credentials for name in USUAL_CREDENTIALS.get(scheme, ())]
        return (*found, *(["BACKSTAY_PASSWORD"] if self.needs_password else []))

    def metrics_file(self, *, is_maintainer: bool) -> PurePosixPath | None:
        """The value of --metrics-file; None if `run` needs none."""
        if self.metrics is None or self.is_metrics_configured:
            return None
        return self.metrics / metrics_name(self.cluster, is_maintainer=is_maintainer)


def service_namespace(endpoints: Iterable[str]) -> str:
    """The namespace in an endpoint such as `http://etcd.shop.svc:2379`; empty if no endpoint is a name of Kubernetes."""
    return next((found[1] for url in endpoints if (found := _SERVICE.search(url))), "")


def above_shares(place: PurePosixPath, shares: Collection[str] = ()) -> PurePosixPath:
    """The directory through which a sandbox gets `place`.

    systemd and the kubelet open each path that they pass on, and start nothing if that fails or hangs. So a share is reached
    through the directory above its mount point. Everything below /mnt and /media may be on a share.
    """
    for path in (*reversed(place.parents), place)[1:]:
        if str(path) in shares:
            return path.parent
        if str(path) in ("/mnt", "/media"):
            return path
    return place


def outermost(paths: Iterable[PurePosixPath]) -> tuple[PurePosixPath, ...]:
    """The paths, sorted, without duplicates and without paths inside other paths."""
    unique = sorted(set(paths))
    return tuple(path for path in unique if not any(other in path.parents for other in unique))


_MINUTE = timedelta(minutes=1)
_GENEROUS_RPO = timedelta(hours=4)
_OF_AN_HOUR = (5, 4, 3, 2, 1)
"""The possible numbers of minutes between two checks.

Each divides an hour, so that all checks are equally far apart. None is above five, because a run also watches etcd.
"""


def minutes_between_runs(interval: timedelta, rpo: timedelta) -> int:
    """How many minutes apart the checks are: as many as possible, but a check must come at most `LATENESS` after a backup is due.

    A backup is due `interval` after the last one. If the RPO is below four hours, the checks are always one minute apart,
    because a backup that takes long must start much earlier.
    """
    if rpo < _GENEROUS_RPO:
        return 1
    for minutes in _OF_AN_HOUR:
        step = minutes * _MINUTE
        if -(-interval // step) * step <= interval + LATENESS:
            return minutes
    return 1


def timing_of(cron: Cron) -> tuple[int, timedelta]:
    """For a tier with a schedule: how many minutes apart the checks are, and the time after which a run is stopped.

    The timer does not get the schedule itself. `run` reads it, so it means the same everywhere, a failed backup is repeated soon,
    and a change needs no new units. Every time zone differs from UTC by a multiple of five minutes.
    """
    is_round = len(cron.minutes) == 1 and min(cron.minutes) % 5 == 0
    return 5 if is_round else 1, timedelta(hours=4 if len(cron.hours) == len(cron.minutes) == 1 else 1)


def longest_run(rpo: timedelta, cron: Cron | None) -> timedelta:
    """Return the time after which a run is stopped, so that a run that hangs does not delay the next one beyond the RPO."""
    return min(rpo, timedelta(hours=4)) if cron is None else timing_of(cron)[1]


def cron_text(minutes: int) -> str:
    """The schedule as the five fields of cron."""
    return "* * * * *" if minutes == 1 else f"*/{minutes} * * * *"


def calendar_text(minutes: int) -> str:
    """The schedule as `OnCalendar` of a systemd timer. In local time, it would skip the hour that repeats in autumn."""
    return "*-*-* *:*:00 UTC" if minutes == 1 else f"*-*-* *:0/{minutes}:00 UTC"


def metrics_name(cluster: str, *, is_maintainer: bool) -> str:
    """The name of the file that node_exporter reads."""
    return f"{deployment_name(cluster)}{'-maintain' if is_maintainer else ''}.prom"


def deployment_name(cluster: str) -> str:
    """The name of the objects, the units and the file of variables for `cluster`."""
    plain = _NOT_IN_A_NAME.sub("-", cluster.lower())[:_LONGEST_NAME].strip("-")
    if plain != cluster:
        plain += f"-{hashlib.sha256(cluster.encode()).hexdigest()[:6]}"
    return f"backstay-{plain}"
