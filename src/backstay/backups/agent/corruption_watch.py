"""Watch a repository for corruption between backups: missing data files, or corruption found by a restore or
verification.

Reading a repository's full state is expensive, so it is read only when these signs may have changed.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.journal import CopyMemory, RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.create.host_state import writer_states
from backstay.blobs.interface import list_after
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.repository.lineage.catalogue import listed_manifests, read_catalogue, read_manifest
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference
from backstay.repository.notes.verification_results import PREFIX
from backstay.repository.object_names import DAMAGE_REPORTS, RUNS
from backstay.repository.points.damage import ESSENTIAL
from backstay.repository.repository import Repository
from backstay.runtime import file_status
from backstay.runtime.workers import ThreadedWorkers
from backstay.text.typed_json import from_json, to_json
lazy from backstay.repository.lineage.point_states import as_stored

_PAUSE = timedelta(minutes=30)
"""How often a repository is checked for corruption. A local directory that holds a change archive is checked on every
scheduled run instead, as long as the checks do not fail.
"""
_WAIT_SECONDS = 20.0
_MOST_FILES = 16
"""The maximum number of a backup's files to check for existence. The largest files are chosen because cleanup jobs tend
to delete them.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Check:
    """The result of the last corruption check of a repository."""

    time: datetime
    on_host: str
    """A digest of the corruption reports and repository IDs in the state directory."""
    in_repository: str = ""
    """A digest of the repository's corruption reports, missing files and recent verification results."""
    has_failed: bool = False


class CorruptionWatch:
    """Periodic corruption checks for one cluster's repositories on this host. The caller must hold the lock for the
    scheduled run.
    """

    def __init__(self, promised: Promised, state: Path, locations: Mapping[str, str]) -> None:
        self._state = state
        self._file = StateDirectory(state).cluster(promised.cluster).corruption_checks
        has_archive = promised.has_archive or promised.changes_kept is not None
        self._in_use = {name for name, location in locations.items() if has_archive and "://" not in location}

    def changed_states(
        self, copies: Sequence[RepositoryCopy], memory: RunMemory, now: datetime, *, at_once: bool
    ) -> dict[str, CopyState]:
        """Check the repositories that are due, and return the current state of those whose signs of corruption may have
        changed. Unreadable repositories are skipped.
        """
        checks = self._load()
        on_host = self._evidence_on_host()
        due = [copy for copy in copies if at_once or self._is_due(copy.name, checks.get(copy.name), on_host, now)]
        if not due:
            return {}
        before = {copy.name: checks.get(copy.name, _Check(time=now, on_host="")) for copy in due}
        jobs = {copy.name: partial(_check, copy, before[copy.name], memory.of(copy.name), now) for copy in due}
        states = {}
        for name, result in ThreadedWorkers().work(jobs, _WAIT_SECONDS).items():
            if isinstance(result, errors.BackstayError):
                checks[name] = replace(before[name], time=now, on_host=on_host, has_failed=True)
                continue
            digest, state = result
            checks[name] = _Check(time=now, on_host=on_host, in_repository=digest)
            if state is not None:
                states[name] = state
        with suppress(errors.BackstayError):  # If saving fails, the next run repeats the check.
            write_note(
                LocalDisk(), self._file, json.dumps({name: to_json(one) for name, one in checks.items()}).encode()
            )
        return states

    def _is_due(self, name: str, last: _Check | None, on_host: str, now: datetime) -> bool:
        if last is None or last.on_host != on_host or (name in self._in_use and not last.has_failed):
            return True
        return not timedelta(0) <= now - last.time < _PAUSE

    def _evidence_on_host(self) -> str:
        """Return a digest of this host's corruption reports and known repositories. It changes when a command on this
        host reports corruption or recreates a lost repository.
        """
        reports: list[Path] = []
        with suppress(OSError):
            for pattern in (f"*/{DAMAGE_REPORTS}**/*", f"*/copies/*/{DAMAGE_REPORTS}**/*"):
                reports += file_status.glob(self._state, pattern)
        return _digest((sorted(reports), [writer.directory for writer in writer_states(self._state)]))

    def _load(self) -> dict[str, _Check]:
        try:
            stored = json.loads(read_note(self._file))
            return {name: from_json(_Check, fields, ignores_unknown=True) for name, fields in stored.items()}
        except OSError, ValueError, AttributeError:
            return {}


def _check(copy: RepositoryCopy, last: _Check, memory: CopyMemory, now: datetime) -> tuple[str, CopyState | None]:
    """Check a repository for new evidence of corruption. Return a digest of the evidence and, if the digest has changed
    since the last check, the repository's current state.
    """
    with (copy.opened_for_changes or copy.opened)() as repository:
        reports = repository.damage_reports.read()
        results = list_after(repository.store, PREFIX, f"{PREFIX}{now - timedelta(days=1):%Y%m%d}")
        state = copy.state_of(repository)
        # Keep local copies of these documents, because they are needed to recreate the repository if it is lost.
        state.keep_root_documents(repository)
        lineage = state.lineage(copy.cluster)
        newest = _newest_backup(repository, lineage) if lineage else None
        missing = [] if newest is None else _missing_files(repository, newest)
    # A new backup, for example from another host, may depend on a file that was already reported as corrupt. Include
    # the last successful backup in the digest so that each new backup triggers another check.
    digest = _digest(
        (repository.id, reports, missing, [blob.name for blob in results], memory.last_good if reports else None)
    )
    if digest == last.in_repository:
        return digest, None
    if newest is not None and missing:
        with copy.opened() as repository:
            _report_missing_files(repository, newest.id)
    with copy.open() as opened:
        return digest, opened.state(now)


def _newest_backup(repository: Repository, lineage: str) -> Manifest | None:
    sequences = listed_manifests(repository, f"{lineage}/").get(lineage, ())
    manifests = (read_manifest(repository, lineage, sequence, None) for sequence in reversed(sequences))
    return next((manifest for manifest in manifests if manifest.kind == BACKUP), None)


def _missing_files(repository: Repository, point: Manifest) -> list[str]:
    """Return the names of the files that a backup has lost. These are data files that are missing or have the wrong
    size, and lost key slots (encrypted copies of the backup's key).

    Of the essential data files, only the largest are checked, up to a limit of `_MOST_FILES`.
    """

    def is_stored(run: RunReference) -> bool:
        try:
            return repository.store.stat(run.name).size == run.size
        except errors.BlobNotFound:
            return False

    largest = sorted(point.of_kind(*ESSENTIAL), key=lambda run: run.size, reverse=True)[:_MOST_FILES]
    return [run.name for run in largest if not is_stored(run)] + _missing_key_slots(repository, point)


def _missing_key_slots(repository: Repository, point: Manifest) -> list[str]:
    """Return the names of the missing key slots (encrypted copies of a data key), but only for data keys that have no
    slot left. A single missing slot is normal after a recipient is removed.
    """
    directories = {slot.name.rpartition("/")[0] for slot in point.slots}
    empty = {directory for directory in directories if not any(repository.store.list(f"{directory}/"))}
    return [slot.name for slot in point.slots if slot.name.rpartition("/")[0] in empty]


def _report_missing_files(repository: Repository, backup: str) -> None:
    """Record a corruption report for each file of the backup that is missing or has the wrong size (see
    `_missing_files`).

    A file may be absent only because it has been merged into another file, so the repository's catalogue is read first
    to get the current list of files.
    """
    points = [point for point in read_catalogue(repository).points if point.id == backup]
    sizes = {blob.name: blob.size for blob in repository.store.list(RUNS)}
    for point in points:
        for name in _missing_files(repository, as_stored(point, sizes)):
            repository.damage_reports.add(name)


def _digest(evidence: object) -> str:
    return hashlib.sha256(repr(evidence).encode()).hexdigest()
