"""Check whether deleted data can still be restored.

Each deletion is recorded with the restore point just before it. That restore point may no longer exist, because any
host may since have deleted the backup or declared it lost.
"""

from collections.abc import Collection, Sequence
from functools import partial

from backstay.backups.deletions.log import Deletion, SavedState
from backstay.backups.deletions.scanner import read_log
from backstay.config.model import Cluster, Form, RepositoryEntry
from backstay.errors.findings import Finding
from backstay.history.events import find_events
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.write_offs import written_off
from backstay.resolve.repositories import Access, opened_repository, opened_store
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import SilentReporter
lazy from backstay.backups.deletions.last_states import with_last_states
lazy from backstay.backups.plain.notes import Notes

_ANSWER_SECONDS = 10.0


def naming_last_states(findings: Sequence[Finding], cluster: Cluster, access: Access) -> tuple[Finding, ...]:
    """Return `findings`, adding the last restore point before the deletion to each finding about a mass deletion. This
    is possible only for deletions that this host has recorded.
    """
    if not any(event.backup.is_deletion for event in find_events(findings)):
        return tuple(findings)
    deletions = read_log(access.state_directory, cluster.name).deletions
    return with_last_states(findings, still_saved(deletions, cluster, access))


def still_saved(deletions: Sequence[Deletion], cluster: Cluster, access: Access) -> list[Deletion]:
    """Return `deletions` with their references to lost restore points removed. References to an unreachable destination
    are kept, because its restore points may still exist.

    Only deletions that have not been undone are checked, and only if they were mass deletions or affected backed-up
    data.
    """
    shown = (one for one in deletions if (one.was_backed_up or one.massive_at) and not one.is_back)
    states = {state for deletion in shown for state in deletion.saved_states}
    jobs = {
        entry.name: partial(_lost_files if entry.form is Form.PLAIN else _lost_backups, entry, own, access)
        for entry in cluster.repositories
        if (own := [state for state in states if _is_in(entry, state)])
    }
    answers = ThreadedWorkers().work(jobs, _ANSWER_SECONDS).values() if jobs else ()
    lost = {state for answer in answers if isinstance(answer, list) for state in answer}
    return [one.saved_in([state for state in one.saved_states if state not in lost]) for one in deletions]


def _is_in(entry: RepositoryEntry, state: SavedState) -> bool:
    if state.is_file:
        return _path_of(state.source).rpartition("/")[0] == _path_of(entry.location)
    return state.source == entry.name and bool(state.backup)


def _path_of(location: str) -> str:
    return location.partition("?")[0].rstrip("/")


def _lost_backups(entry: RepositoryEntry, states: Collection[SavedState], access: Access) -> list[SavedState]:
    with opened_repository(entry.location, access, SilentReporter(), reads_only_new=True) as repository:
        whole = {point.id for point in read_catalogue(repository).require_intact().points if not point.is_state_only}
        with_archive = whole - written_off(repository).archives
    return [state for state in states if state.backup not in (with_archive if state.is_archived else whole)]


def _lost_files(entry: RepositoryEntry, states: Collection[SavedState], access: Access) -> list[SavedState]:
    with opened_store(entry.location, access, read_only=True) as store:
        kept = {blob.name for blob in store.list("")} - Notes(store).marks().keys()
    return [state for state in states if _path_of(state.source).rpartition("/")[2] not in kept]
