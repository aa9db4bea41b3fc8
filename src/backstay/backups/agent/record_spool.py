"""The entries that only a run can add to the record: its failures, its plain files and its verdict.

Every repository gets them, because the one that has failed may never answer again. If it does, it gets them then.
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
"""For one repository: the failed attempts of about two weeks. Older entries are dropped."""


def entries_of_run(report: AgentReport, plain_copies: Sequence[str]) -> Iterator[Entry]:
    """What the run has tried, except the backups and drills that the repositories have recorded themselves."""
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
    """The failed backups of a run that could not report anything."""
    return [Entry(kind=Kind.BACKUP, time=began, result=RUN_KILLED.code, repository=name) for name in copies]


class RecordSpool:
    """The entries that wait for the `repositories` of a cluster. Use it with the lock of the run. No method raises an error."""

    def __init__(self, state: Path, cluster: str, repositories: Sequence[str], disk: Disk) -> None:
        self._file = StateDirectory(state).cluster(cluster).record_spool
        self._disk = disk
        stored = self._load()
        self._waiting = {name: stored.get(name, []) for name in repositories}

    def add(self, entries: Iterable[Entry]) -> None:
        """Let `entries` wait for every repository."""
        if new := list(entries):
            self._waiting = {name: [*waiting, *new][-_MOST_ENTRIES:] for name, waiting in self._waiting.items()}
            self._store()

    def send(self, copies: Sequence[RepositoryCopy], workers: Workers, seconds: float) -> None:
        """Append the waiting entries to the record in those `copies` that answer within `seconds`."""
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
        with contextlib.suppress(errors.BackstayError):  # this run still has them
            rewrite(self._disk, self._file, json.dumps(value).encode(), mode=0o600)


def send_entries(copy: RepositoryCopy, entries: Sequence[Entry]) -> bool:
    """Append `entries` to the record in `copy`, and return whether they are stored. Raises the errors of opening it."""
    with copy.opened() as repository:
        return record(repository, copy.cluster, entries, copy.state_of(repository).signing_key())
