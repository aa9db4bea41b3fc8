"""Reads the audit logs of the clusters in backstay.toml or in one repository, for `backstay report`.

A report ends with the current `status` result, which requires reading every manifest. The manifests are cached on hosts
that take backups or have run `status`. On other hosts, reading a remote repository can take thousands of requests, so
the report may show the last recorded status instead and label it accordingly.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.copy_state import build_state
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.report import Report, make_report, with_recorded_problems
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.repository_state import latest_of, read_heads
from backstay.backups.agent.status import judge
from backstay.backups.create.host_state import WriterState
from backstay.blobs.wrappers.cache import ListingCacheStore
from backstay.config.model import Cluster
from backstay.config.objectives import promise_of
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.history.spares import without_spares
from backstay.jobs.backup.destinations import ConfiguredCopy, Wiring, promised_to, recorded_promise
from backstay.jobs.status.configured import ASKING_SECONDS, cluster_status, copy_status, for_each_cluster
from backstay.jobs.status.repository import read_status, unconfigured_copy
from backstay.repository import object_names
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import Record, read_record, read_records
from backstay.repository.repository import Repository
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.retention_policy import with_entry_of
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter, SilentReporter

_MOST_UNREAD = 12
"""The maximum number of uncached manifests that a report fetches from a remote repository. Above this limit, it uses
the last recorded status, if there is one.
"""


class ReportPeriod(NamedTuple):
    """The period covered by a report. If `until` is None, the period ends now."""

    since: datetime
    until: datetime | None = None


class _Reading(NamedTuple):
    """The data that a report has read from one backup destination.

    For a repository, `glance` is a partial status, built from the newest backup and the audit log. `is_expensive` is
    true if the full status needs many requests.
    """

    record: Record
    glance: CopyState
    is_expensive: bool


def configured_reports(
    files: Sequence[Path], cluster: str, period: ReportPeriod, access: Access, reporter: Reporter
) -> list[Report]:
    """Return the report for `cluster`, or for all clusters in the configuration `files` if `cluster` is empty."""
    return for_each_cluster(files, cluster, access, reporter, partial(_of_cluster, period))


def repository_reports(
    location: str, cluster: str, period: ReportPeriod, access: Access, reporter: Reporter
) -> list[Report]:
    """Return reports for the clusters in one repository. For clusters defined in backstay.toml, the report also covers
    their other repositories.

    Raises `PointNotFound` for an unknown `cluster`, or any error from reading the repository.
    """
    access, now = with_entry_of(location, access), SystemClock().now()
    named = access.named
    users = named.configuration.clusters_of(named.entry.name) if named is not None else ()
    if named is not None and (names := [user.name for user in users if cluster in ("", user.name)]):
        return [report for name in names for report in configured_reports([named.file], name, period, access, reporter)]
    with opened_repository(location, access, reporter, reads_only_new=True) as repository:
        state = state_of(access, repository)
        unrecorded = Record(trust_history=tuple(repository.trust_history))
        records = {
            name: _own_record(repository, record, state, name)
            for name, record in read_records(repository).items()
            if cluster in ("", name)
        }
        verdicts = {name: checked for name, record in records.items() if (checked := _last_verdict([record]))}
        if verdicts and verdicts.keys() == records.keys() and _is_expensive(repository):
            glances = {name: _glance(repository, name, record, now) for name, record in records.items()}
            statuses = [judge(name, None, [unconfigured_copy(location, glances[name])], now) for name in records]
            return [
                make_report(
                    with_recorded_problems(status, checked),
                    {location: record},
                    period.since,
                    checked=checked,
                    until=period.until,
                )
                for status, record, checked in zip(statuses, records.values(), verdicts.values(), strict=True)
            ]
    statuses = read_status(location, cluster, access, SilentReporter()).clusters
    if cluster and not statuses:
        raise errors.PointNotFound(
            f"the repository does not contain any backups of a cluster named `{cluster}`", where=location
        )
    return [
        make_report(status, {location: records.get(status.cluster, unrecorded)}, period.since, until=period.until)
        for status in statuses
    ]


def _of_cluster(period: ReportPeriod, cluster: Cluster, wiring: Wiring) -> Report:
    promise, now = promised_to(cluster), SystemClock().now()
    jobs = {copy.name: partial(_read, copy, now) for copy in wiring.copies(cluster, promise)}
    answers = ThreadedWorkers().work(jobs, ASKING_SECONDS)
    failures = {name: answer for name, answer in answers.items() if isinstance(answer, errors.BackstayError)}
    readings = {name: answer for name, answer in answers.items() if isinstance(answer, _Reading)}
    records: Mapping[str, Record | None] = {
        name: readings[name].record if name in readings else None for name in jobs if name not in cluster.plain_copies
    }
    checked = _last_verdict(reading.record for reading in readings.values())
    if checked is None or not any(reading.is_expensive for reading in readings.values()):
        status = cluster_status(cluster, promise, wiring, unreachable=failures)
        return make_report(status, records, period.since, recorded_promise(cluster, promise), until=period.until)
    states = failures | {name: reading.glance for name, reading in readings.items()}
    copies = [copy_status(copy, states[copy.name]) for copy in promise_of(cluster).copies]
    status = with_recorded_problems(replace(judge(cluster.name, None, copies, now), config=wiring.config), checked)
    return make_report(status, records, period.since, recorded_promise(cluster, promise), checked, period.until)


def _read(copy: ConfiguredCopy, now: datetime) -> _Reading:
    if not isinstance(copy, RepositoryCopy):
        with copy.open() as opened:
            return _Reading(Record(), opened.state(now), is_expensive=False)
    with copy.opened() as repository:
        record = _own_record(repository, read_record(repository, copy.cluster), copy.state_of(repository), copy.cluster)
        return _Reading(record, _glance(repository, copy.cluster, record, now), _is_expensive(repository))


def _own_record(repository: Repository, record: Record, state: WriterState, cluster: str) -> Record:
    own = without_spares(repository, record, [last.id for last in state.last_backups(cluster).read()[-1:]])
    return replace(own, trust_history=tuple(repository.trust_history))


def _glance(repository: Repository, cluster: str, record: Record, now: datetime) -> CopyState:
    """Build a partial status of the repository without reading its older backups. If the latest backup has a timestamp
    in the future, the time of the last backup may come from the audit log instead.
    """
    latest = latest_of(read_heads(repository, now, cluster).newest, (), now)
    own = (entry.time for entry in record.entries if entry.kind is Kind.BACKUP and entry.subject and entry.time <= now)
    if latest.newest is None and latest.future:
        latest = latest._replace(newest=max(own, default=None))
    return build_state(latest, losses=None, contents=None, upkeep=None, recent=record.entries)


def _is_expensive(repository: Repository) -> bool:
    store = repository.store
    return (
        isinstance(store, ListingCacheStore) and store.unread(object_names.MANIFESTS, LARGEST_DOCUMENT) > _MOST_UNREAD
    )


def _last_verdict(records: Iterable[Record]) -> Entry | None:
    verdicts = (entry for record in records for entry in record.entries if entry.kind is Kind.VERDICT)
    return max(verdicts, key=lambda entry: entry.time, default=None)
