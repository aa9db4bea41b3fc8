"""Queue the audit log entries that only a scheduled run can write: failures, plain-file backups and the overall status.

The entries are sent to every repository because a repository that has failed may never become available again. If it
does, it receives the queued entries at that point.
"""

import contextlib
import json
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.scheduler import AgentReport
from backstay.durable import Disk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.findings.backups import RUN_KILLED
from backstay.repository.document_fields import NEWEST_FORMAT, Fields
from backstay.repository.record.entries import STALE, Entry, Kind, decode_entry, encode_entry
from backstay.repository.record.events import record
from backstay.runtime.workers import Workers

_MOST_ENTRIES = 10_000
"""The maximum number of queued entries per repository. This is enough for about two weeks of failed attempts. Older
entries are dropped.
"""


def entries_of_run(report: AgentReport, plain_copies: Sequence[str]) -> Iterator[Entry]:
    """Yield audit log entries for the backups and restore tests that a scheduled run attempted. Attempts that a
    repository has already logged are omitted.
    """
    outcomes = {outcome.name: outcome for outcome in report.outcomes}
    for name in report.due:
        outcome = outcomes.get(name)
        if (failure := report.source_failure if outcome is None else outcome.failure) is not None:
            yield Entry(kind=Kind.BACKUP, time=report.started, result=failure.kind.code, repository=name)
        elif name in plain_copies and report.memory.of(name).problem == STALE:
            yield Entry(kind=Kind.BACKUP, time=report.started, result=STALE, repository=name)
        elif name in plain_copies and (run := report.memory.of(name).last_good) is not None:
            yield Entry(kind=Kind.BACKUP, time=run.started, repository=name)
        if outcome is not None and outcome.maintenance is not None and (failure := outcome.maintenance.drill_failure):
            yield Entry(kind=Kind.DRILL, time=report.started, result=failure.kind.code, repository=name)


def entries_of_killed_run(began: datetime, copies: Iterable[str]) -> list[Entry]:
    """Return audit log entries for the failed backups of a run that was killed before it could report."""
    return [Entry(kind=Kind.BACKUP, time=began, result=RUN_KILLED.code, repository=name) for name in copies]


class RecordSpool:
    """A queue of audit log entries waiting to be written to a cluster's `repositories`. The caller must hold the run
    lock. The methods do not raise errors.
    """

    def __init__(self, state: Path, cluster: str, repositories: Sequence[str], disk: Disk) -> None:
        self._file = StateDirectory(state).cluster(cluster).record_spool
        self._disk = disk
        stored = self._load()
        self._waiting = {name: stored.get(name, []) for name in repositories}

    def add(self, entries: Iterable[Entry]) -> None:
        """Queue `entries` for every repository."""
        if new := list(entries):
            self._waiting = {name: [*waiting, *new][-_MOST_ENTRIES:] for name, waiting in self._waiting.items()}
            self._store()

    def send(self, copies: Sequence[RepositoryCopy], workers: Workers, seconds: float) -> None:
        """Append the queued entries to the audit log of each repository that responds within `seconds`."""
        jobs = {
            copy.name: partial(send_entries, copy, self._waiting[copy.name])
            for copy in copies
            if self._waiting[copy.name]
        }
        if sent := [name for name, result in workers.work(jobs, seconds).items() if result is True]:
            self._waiting |= {name: [] for name in sent}
            self._store()

    def _load(self) -> dict[str, list[Entry]]:
        try:
            stored = json.loads(self._file.read_bytes())
            return {
                name: [decode_entry(Fields(entry, str(self._file), NEWEST_FORMAT)) for entry in own]
                for name, own in stored.items()
            }
        except OSError, ValueError, TypeError, AttributeError, errors.BackstayError:
            return {}

    def _store(self) -> None:
        value = {name: [encode_entry(entry) for entry in waiting] for name, waiting in self._waiting.items()}
        # If saving fails, the entries are still available in memory for this run.
        with contextlib.suppress(errors.BackstayError):
            rewrite(self._disk, self._file, json.dumps(value).encode(), mode=0o600)


def send_entries(copy: RepositoryCopy, entries: Sequence[Entry]) -> bool:
    """Append `entries` to the repository's audit log and return whether they were stored. Errors from opening the
    repository are propagated.
    """
    with copy.opened() as repository:
        return record(repository, copy.cluster, entries, copy.state_of(repository).signing_key())
