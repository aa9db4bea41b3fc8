"""Gauges for Prometheus, computed from the remembered state, so that all hosts export the same values (docs/reference/metrics.md).

Most values are times. A query subtracts them from the present time, so an age grows even if backstay has stopped. A metric of
success is computed from successes alone, so that no failure can change it.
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
    """One metric: its name, what it means, and its labels."""

    name: str
    help: str
    labels: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Sample:
    """One value. `labels` has the values for the labels of the metric, in the same order."""

    metric: Metric
    labels: tuple[str, ...]
    value: float
    config: str = ""
    """The value of the further label `config`, which only clusters with the same name get."""

    @property
    def series(self) -> str:
        """The name and the labels, as Prometheus' text format has them."""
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
    "backstay_promised_rpo_seconds", "The RPO of the tier: you may lose at most this many seconds of changes.", _CLUSTER
)
RTO_PROMISED = Metric(
    "backstay_promised_rto_seconds", "The RTO of the tier: a restore may take at most this time.", _CLUSTER
)
INTERVAL = Metric(
    "backstay_run_interval_seconds",
    "The time between two backups while nothing fails. With a schedule, it is the shortest such time.",
    _CLUSTER,
)
LAST_RUN = Metric(
    "backstay_last_run_timestamp_seconds", "When `run` last started, whether it succeeded or not.", ("cluster", "role")
)
REPORT_DEADLINE = Metric(
    "backstay_report_deadline_timestamp_seconds",
    "The time by which `run` must publish its metrics again. Each run sets it when it starts and when it ends.",
    ("cluster", "role"),
)
NEXT_RUN = Metric("backstay_next_run_timestamp_seconds", "When the next backup is due.", _CLUSTER)
SOURCE_UP = Metric("backstay_source_up", "1 if the last attempt to read the cluster succeeded, else 0.", _CLUSTER)
LAST_SUCCESS = Metric(
    "backstay_last_success_timestamp_seconds",
    "The time of the newest backup of a repository.",
    _COPY,
)
COPY_UP = Metric(
    "backstay_copy_up", "1 if the last attempt to store a backup in a repository succeeded, else 0.", _COPY
)
COPY_FAILURES = Metric(
    "backstay_copy_failures", "How many runs have failed for a repository since its last successful backup.", _COPY
)
COPIES_MISSING = Metric(
    "backstay_copies_missing",
    "The number of unmet requirements of the 3-2-1 rule. Only repositories that are up to date count.",
    _CLUSTER,
)
LAST_VERIFIED = Metric(
    "backstay_last_verified_timestamp_seconds",
    "When a backup of a repository was last verified to this level.",
    ("cluster", "copy", "level"),
)
WAITING = Metric(
    "backstay_oldest_unverified_timestamp_seconds",
    "Shows whether old backups are still being verified. For example, a value of 1 March means that every backup in the copy "
    "was created or verified on 1 March or later.",
    _COPY,
)
RTO_MEASURED = Metric(
    "backstay_measured_rto_seconds", "How long the last successful drill from a repository took.", _COPY
)
POINTS = Metric("backstay_points", "How many backups a repository has.", _COPY)
DISPUTED = Metric(
    "backstay_points_disputed",
    "How many backups in a repository somebody has tried to delete, although the tier says to keep them.",
    _COPY,
)
MAINTAINED = Metric(
    "backstay_maintenance_last_success_timestamp_seconds",
    "When this host last finished testing and deleting backups without an error.",
    _CLUSTER,
)
ARCHIVED = Metric(
    "backstay_archive_timestamp_seconds", "The archive of a repository has every change up to this time.", _COPY
)
ARCHIVE_WAITING = Metric(
    "backstay_archive_waiting_bytes", "Bytes that the archive could not send to a repository yet.", _COPY
)
ARCHIVE_HOLES = Metric(
    "backstay_archive_holes",
    "How often the archive of a repository has missed changes, and had to begin again with a new backup.",
    _COPY,
)
TROUBLE = Metric(
    "backstay_trouble",
    "1 for each trouble that `backstay status` shows. `code` names the finding; the error behind it, if any, has a series too.",
    ("cluster", "copy", "code"),
)
ETCD_CHECKED = Metric(
    "backstay_etcd_checked_timestamp_seconds", "When `run` last looked at the health of etcd.", _CLUSTER
)
ETCD_TROUBLE = Metric(
    "backstay_etcd_trouble", "1 for each trouble of etcd itself, such as a disk that fills.", ("cluster", "code")
)
SILENCE_END = Metric(
    "backstay_silence_end_timestamp_seconds",
    "When the last silence of `backstay silence` ends, or has ended.",
    _CLUSTER,
)
SILENCE_SET = Metric(
    "backstay_silence_set_timestamp_seconds",
    "When that end was set. If the hosts of a cluster report different ends, the one that was set last applies.",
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
    TROUBLE,
    ETCD_CHECKED,
    ETCD_TROUBLE,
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
    """All samples at `now`. An unknown value has no sample. `storages` and `archives` have the copies by name."""
    cluster = (promised.cluster,)
    yield Sample(RPO_PROMISED, cluster, promised.rpo.total_seconds())
    yield Sample(RTO_PROMISED, cluster, promised.rto.total_seconds())
    yield Sample(INTERVAL, cluster, promised.interval.total_seconds())
    yield Sample(LAST_RUN, (*cluster, role), now.timestamp())
    copies = {name: memory.of(name) for name in storages}
    good = {name: run.started for name, copy in copies.items() if (run := copy.last_good) is not None}
    # The host of a maintainer may have no data about runs. Then it exports no metrics about them.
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


def trouble_labels(status: ClusterStatus) -> list[tuple[str, str]]:
    """The repository and the code of each trouble of the verdict, and of each error or finding behind one."""
    labels = []
    for finding in status.troubles:
        cause = status.causes.get(finding)
        labels += [(status.repository_of(finding), code) for code in (finding.code, *([cause.code] if cause else ()))]
    return list(dict.fromkeys(labels))


def trouble_samples(cluster: str, labels: Iterable[tuple[str, str]]) -> list[Sample]:
    """One sample for each repository and code."""
    return [Sample(TROUBLE, (cluster, copy, code), 1.0) for copy, code in dict.fromkeys(labels)]


def etcd_samples(cluster: str, health: EtcdHealth | None) -> Iterator[Sample]:
    """The samples about etcd itself; none if this host does not watch it."""
    if health is not None:
        yield Sample(ETCD_CHECKED, (cluster,), health.checked.timestamp())
        yield from (Sample(ETCD_TROUBLE, (cluster, problem.code), 1.0) for problem in health.problems)


def silence_samples(cluster: str, silence: Silence | None) -> list[Sample]:
    """Return the samples of the last silence, also after its end, so that they override those of a host that is still off."""
    if silence is None:
        return []
    return [
        Sample(SILENCE_END, (cluster,), silence.until.timestamp()),
        Sample(SILENCE_SET, (cluster,), silence.time.timestamp()),
    ]


def status_samples(status: ClusterStatus) -> Iterator[Sample]:
    """The samples that the repositories alone show, for a host that only watches them."""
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
    yield from trouble_samples(status.cluster, trouble_labels(status))
    yield from etcd_samples(status.cluster, status.etcd)
    yield from silence_samples(status.cluster, status.silence)


def exposition(found: Iterable[Sample], *, without: Set[str] = frozenset()) -> str:
    """The samples in Prometheus' text format, except the series in `without`, which another file already has."""
    by_metric: dict[Metric, dict[str, float]] = {}
    for sample in found:
        if sample.series not in without:
            by_metric.setdefault(sample.metric, {}).setdefault(
                sample.series, sample.value
            )  # a series may occur only once
    lines: list[str] = []
    for metric, own in by_metric.items():
        lines += [f"# HELP {metric.name} {metric.help}", f"# TYPE {metric.name} gauge"]
        lines += [f"{series} {value!r}" for series, value in own.items()]
    return "\n".join(lines) + "\n" if lines else ""


def with_sample(text: str, sample: Sample) -> str:
    """Return the exposition `text` with `sample` in place of all series of its metric."""
    prefixes = tuple(form.format(sample.metric.name) for form in ("{}{{", "# HELP {} ", "# TYPE {} "))
    others = (line for line in text.splitlines() if not line.startswith(prefixes))
    return "".join(f"{line}\n" for line in others) + exposition([sample])


def _escaped(value: str) -> str:
    return value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
