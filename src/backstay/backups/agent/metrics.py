"""Prometheus gauges, mostly computed from persisted state so that they do not depend on which process exports them (see
docs/reference/metrics.md).

Many values are timestamps. Queries subtract them from the current time, so ages keep increasing even if backstay has
stopped. Success metrics are derived only from successful runs, so a failed run does not affect them.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, replace
from datetime import datetime

from backstay.backups.agent.due import plans_of
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.journal import RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.status import ClusterStatus, is_current
from backstay.backups.archive.status_files import ArchiveReport
from backstay.policy.three_two_one import CopyStorage, missing
from backstay.repository.notes.silence import Silence


@dataclass(frozen=True, slots=True)
class Metric:
    """The definition of a Prometheus metric: its name, help text and label names."""

    name: str
    help: str
    labels: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Sample:
    """A single metric sample. `labels` contains the label values, in the same order as the metric's label names."""

    metric: Metric
    labels: tuple[str, ...]
    value: float
    config: str = ""
    """The value of the extra `config` label, which is set only for clusters that share a name."""

    @property
    def series(self) -> str:
        """The metric name and labels in the Prometheus text format."""
        labels = [
            *zip(self.metric.labels, self.labels, strict=True),
            *([("config", self.config)] if self.config else ()),
        ]
        return self.metric.name + "{" + ",".join(f'{name}="{_escaped(value)}"' for name, value in labels) + "}"


AGENT = "agent"
MAINTAINER = "maintainer"
OBSERVER = "status"
_CLUSTER = ("cluster",)
_COPY = ("cluster", "copy")

RPO_PROMISED = Metric(
    "backstay_promised_rpo_seconds", "Configured RPO (maximum acceptable data loss), in seconds.", _CLUSTER
)
RTO_PROMISED = Metric(
    "backstay_promised_rto_seconds", "Configured RTO (maximum acceptable restore duration), in seconds.", _CLUSTER
)
INTERVAL = Metric(
    "backstay_run_interval_seconds",
    "Interval between scheduled backups, in seconds. For a cron schedule, this is the shortest interval.",
    _CLUSTER,
)
LAST_RUN = Metric(
    "backstay_last_run_timestamp_seconds",
    "Start time of the last `backstay run`, whether or not it succeeded.",
    ("cluster", "role"),
)
REPORT_DEADLINE = Metric(
    "backstay_report_deadline_timestamp_seconds",
    "Time by which `backstay run` is expected to publish its metrics again. This value is updated at the start and "
    "end of each run.",
    ("cluster", "role"),
)
NEXT_RUN = Metric("backstay_next_run_timestamp_seconds", "Time at which the next backup is due.", _CLUSTER)
SOURCE_UP = Metric(
    "backstay_source_up", "Whether the last attempt to read from etcd succeeded (1) or failed (0).", _CLUSTER
)
LAST_SUCCESS = Metric(
    "backstay_last_success_timestamp_seconds",
    "Time of the latest successful backup in the repository.",
    _COPY,
)
COPY_UP = Metric(
    "backstay_copy_up",
    "Whether the last attempt to store a backup in the repository succeeded (1) or failed (0).",
    _COPY,
)
COPY_FAILURES = Metric(
    "backstay_copy_failures", "Number of failed runs since the last successful backup to the repository.", _COPY
)
COPIES_MISSING = Metric(
    "backstay_copies_missing",
    "Number of 3-2-1 backup rule requirements that are not met. Only repositories that are up to date are counted.",
    _CLUSTER,
)
LAST_VERIFIED = Metric(
    "backstay_last_verified_timestamp_seconds",
    "Time at which a backup in the repository last passed the given verification level.",
    ("cluster", "copy", "level"),
)
WAITING = Metric(
    "backstay_oldest_unverified_timestamp_seconds",
    "Time since which every backup in the repository has been either created or verified. It is determined by the "
    "backup that has gone longest without verification.",
    _COPY,
)
RTO_MEASURED = Metric(
    "backstay_measured_rto_seconds",
    "Duration of the last successful restore test from the repository, in seconds.",
    _COPY,
)
POINTS = Metric("backstay_points", "Number of backups in the repository.", _COPY)
DISPUTED = Metric(
    "backstay_points_disputed",
    "Number of backups in the repository that were marked for deletion or recorded as deleted in violation of the "
    "retention policy.",
    _COPY,
)
MAINTAINED = Metric(
    "backstay_maintenance_last_success_timestamp_seconds",
    "Time at which this host last completed maintenance (restore tests and pruning) successfully.",
    _CLUSTER,
)
ARCHIVED = Metric(
    "backstay_archive_timestamp_seconds",
    "Time up to which all etcd changes have been archived in the repository.",
    _COPY,
)
ARCHIVE_WAITING = Metric(
    "backstay_archive_waiting_bytes",
    "Size of the archived changes that are waiting to be uploaded to the repository, in bytes.",
    _COPY,
)
ARCHIVE_HOLES = Metric(
    "backstay_archive_holes",
    "Number of times that continuous archiving to the repository missed changes and had to restart from a new backup.",
    _COPY,
)
PROBLEM = Metric(
    "backstay_trouble",
    "Set to 1 for each problem that `backstay status` reports. The `code` label identifies the problem. If a problem "
    "was caused by an error, that error has its own series in this metric.",
    ("cluster", "copy", "code"),
)
ETCD_CHECKED = Metric(
    "backstay_etcd_checked_timestamp_seconds", "Time of the last etcd health check by `backstay run`.", _CLUSTER
)
ETCD_PROBLEM = Metric(
    "backstay_etcd_trouble", "Set to 1 for each etcd health problem, such as low disk space.", ("cluster", "code")
)
SILENCE_END = Metric(
    "backstay_silence_end_timestamp_seconds",
    "Expiry time of the most recent silence created with `backstay silence`.",
    _CLUSTER,
)
SILENCE_SET = Metric(
    "backstay_silence_set_timestamp_seconds",
    "Time at which the alert silence (`backstay silence`) was last updated. If hosts report different expiry times "
    "for the silence, the most recently updated one takes precedence.",
    _CLUSTER,
)

METRICS = (
    RPO_PROMISED,
    RTO_PROMISED,
    INTERVAL,
    LAST_RUN,
    REPORT_DEADLINE,
    NEXT_RUN,
    SOURCE_UP,
    LAST_SUCCESS,
    COPY_UP,
    COPY_FAILURES,
    COPIES_MISSING,
    LAST_VERIFIED,
    WAITING,
    RTO_MEASURED,
    POINTS,
    DISPUTED,
    MAINTAINED,
    ARCHIVED,
    ARCHIVE_WAITING,
    ARCHIVE_HOLES,
    PROBLEM,
    ETCD_CHECKED,
    ETCD_PROBLEM,
    SILENCE_END,
    SILENCE_SET,
)


def samples(
    promised: Promised,
    storages: Mapping[str, CopyStorage],
    memory: RunMemory,
    now: datetime,
    role: str,
    archives: Mapping[str, ArchiveReport] | None = None,
) -> Iterator[Sample]:
    """Yield the samples for objectives, backups, maintenance and archiving as of `now`, omitting unknown values.
    `storages` and `archives` are keyed by destination name.
    """
    cluster = (promised.cluster,)
    yield Sample(RPO_PROMISED, cluster, promised.rpo.total_seconds())
    yield Sample(RTO_PROMISED, cluster, promised.rto.total_seconds())
    yield Sample(INTERVAL, cluster, promised.interval.total_seconds())
    yield Sample(LAST_RUN, (*cluster, role), now.timestamp())
    copies = {name: memory.of(name) for name in storages}
    good = {name: run.started for name, copy in copies.items() if (run := copy.last_good) is not None}
    # A maintenance host may have no data about backup runs, in which case it does not export these metrics.
    if any(copy.runs for copy in copies.values()):
        plans = plans_of(promised, copies, now)
        yield Sample(NEXT_RUN, cluster, min(plan.start for plan in plans.values()).timestamp())
        yield Sample(SOURCE_UP, cluster, float(not memory.source_problem))
        newest = max(good.values(), default=None)
        current = [
            storages[name] for name in storages if is_current(good.get(name), newest, promised.tolerance_of(name))
        ]
        yield Sample(COPIES_MISSING, cluster, float(len(missing(promised.site, current))))
    for name, copy in copies.items():
        labels = (promised.cluster, name)
        if name in good:
            yield Sample(LAST_SUCCESS, labels, good[name].timestamp())
        if copy.runs:
            yield Sample(COPY_UP, labels, float(not copy.problem))
            yield Sample(COPY_FAILURES, labels, float(copy.failures))
        for level, time in sorted(copy.levels.items()):
            yield Sample(LAST_VERIFIED, (*labels, level), time.timestamp())
        if copy.waiting_since is not None:
            yield Sample(WAITING, labels, copy.waiting_since.timestamp())
        if copy.rebuilt_seconds is not None:
            yield Sample(RTO_MEASURED, labels, copy.rebuilt_seconds)
        if copy.points is not None:
            yield Sample(POINTS, labels, float(copy.points))
            yield Sample(DISPUTED, labels, float(copy.disputed))
    for name, report in (archives or {}).items():
        labels = (promised.cluster, name)
        if report.until is not None:
            yield Sample(ARCHIVED, labels, report.until.timestamp())
        yield Sample(ARCHIVE_WAITING, labels, float(report.waiting_bytes))
        yield Sample(ARCHIVE_HOLES, labels, float(report.holes))
    if memory.maintained is not None:
        yield Sample(MAINTAINED, cluster, memory.maintained.timestamp())


def problem_labels(status: ClusterStatus) -> list[tuple[str, str]]:
    """Return a (repository, code) label pair for each problem in `status` and for each underlying error or finding."""
    labels = []
    for finding in status.problems:
        cause = status.causes.get(finding)
        labels += [(status.repository_of(finding), code) for code in (finding.code, *([cause.code] if cause else ()))]
    return list(dict.fromkeys(labels))


def problem_samples(cluster: str, labels: Iterable[tuple[str, str]]) -> list[Sample]:
    """Return one problem sample for each distinct (repository, code) pair."""
    return [Sample(PROBLEM, (cluster, copy, code), 1.0) for copy, code in dict.fromkeys(labels)]


def etcd_samples(cluster: str, health: EtcdHealth | None) -> Iterator[Sample]:
    """Yield the etcd health samples, if this host monitors etcd."""
    if health is not None:
        yield Sample(ETCD_CHECKED, (cluster,), health.checked.timestamp())
        yield from (Sample(ETCD_PROBLEM, (cluster, problem.code), 1.0) for problem in health.problems)


def silence_samples(cluster: str, silence: Silence | None) -> list[Sample]:
    """Return the metric samples for the most recent alert silence.

    The samples are exported even after the silence has ended, so that they override any outdated samples left by a host
    that is offline.
    """
    if silence is None:
        return []
    return [
        Sample(SILENCE_END, (cluster,), silence.until.timestamp()),
        Sample(SILENCE_SET, (cluster,), silence.time.timestamp()),
    ]


def status_samples(status: ClusterStatus) -> Iterator[Sample]:
    """Return the samples for the cluster's `status`, as exported by a host that only monitors the backups."""
    return (replace(sample, config=status.config) for sample in _status_samples(status))


def _status_samples(status: ClusterStatus) -> Iterator[Sample]:
    cluster = (status.cluster,)
    yield Sample(LAST_RUN, (*cluster, OBSERVER), status.now.timestamp())
    if status.rpo is not None:
        yield Sample(RPO_PROMISED, cluster, status.rpo.total_seconds())
    if status.promised is not None:
        yield Sample(RTO_PROMISED, cluster, status.promised.rto.total_seconds())
        yield Sample(COPIES_MISSING, cluster, float(len(status.missing)))
    for name, state in ((copy.name, copy.state) for copy in status.copies if copy.state is not None):
        labels = (status.cluster, name)
        if state.newest is not None:
            yield Sample(LAST_SUCCESS, labels, state.newest.timestamp())
        if state.verified is not None:
            yield Sample(LAST_VERIFIED, (*labels, state.verified.level), state.verified.time.timestamp())
        if state.rebuilt is not None and state.rebuilt.seconds is not None:
            yield Sample(RTO_MEASURED, labels, state.rebuilt.seconds)
        if state.points is not None:
            yield Sample(POINTS, labels, float(state.points))
        if state.archived is not None:
            yield Sample(ARCHIVED, labels, state.archived.timestamp())
    yield from problem_samples(status.cluster, problem_labels(status))
    yield from etcd_samples(status.cluster, status.etcd)
    yield from silence_samples(status.cluster, status.silence)


def exposition(found: Iterable[Sample], *, without: Set[str] = frozenset()) -> str:
    """Format samples in the Prometheus text format, skipping the series in `without`, which another file already exports."""
    by_metric: dict[Metric, dict[str, float]] = {}
    for sample in found:
        if sample.series not in without:
            by_metric.setdefault(sample.metric, {}).setdefault(
                sample.series, sample.value
            )  # Duplicate series are not allowed.
    lines: list[str] = []
    for metric, own in by_metric.items():
        lines += [f"# HELP {metric.name} {metric.help}", f"# TYPE {metric.name} gauge"]
        lines += [f"{series} {value!r}" for series, value in own.items()]
    return "\n".join(lines) + "\n" if lines else ""


def with_sample(text: str, sample: Sample) -> str:
    """Return the exposition `text` with all series of the sample's metric replaced by `sample`."""
    prefixes = tuple(form.format(sample.metric.name) for form in ("{}{{", "# HELP {} ", "# TYPE {} "))
    others = (line for line in text.splitlines() if not line.startswith(prefixes))
    return "".join(f"{line}\n" for line in others) + exposition([sample])


def _escaped(value: str) -> str:
    return value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
