"""Delete expired plain backups from one destination, as decided by `policy.plain_retention`.

Cleanup normally runs after a backup is stored and considers only backups of the same cluster. Before a backup is
deleted, the newer backups that supersede it are read and verified. If one of them is invalid, the decision is made
again without it.

A backup is deleted before its metadata file so that no backup is left without metadata. Backups without a metadata file
are kept unless the user includes them, and unrelated files are never deleted.

A backup normally expires only after a later one has been compared with it to check for data loss (see `history.proof`).
The result is stored in the later backup's metadata. If the later backup is deleted first, a `NAME.released` file
preserves the result.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.plain.destination import Destination, Held, examine, flaw_of_bytes, uncompared_files
from backstay.backups.plain.file_names import AGE, GPG, RELEASE_SUFFIX, companions_name, parse_name, record_name
from backstay.backups.plain.holds import read_hold
from backstay.backups.plain.notes import Notes
from backstay.backups.plain.origin import ANY, Origin
from backstay.policy.plain_retention import Decision, Retention, decide
from backstay.repository.retention.holds import held_backups

_LONGEST_UPLOAD = timedelta(days=2)
"""The minimum age at which a metadata file without a backup is deleted. The metadata is written first, and the backup
upload may take a long time.
"""

_CLOCKS_AGREE = timedelta(hours=1)
"""How far the host's clock may be ahead of the storage's clock. It includes the time needed to read a backup back."""


@dataclass(frozen=True, slots=True)
class Cleanup:
    """The plan or result of a cleanup.

    `flaws` maps each invalid backup to the reason, `removed` lists the deleted backups, and `failure` is the error that
    interrupted the cleanup, if any.
    """

    decision: Decision
    flaws: dict[str, str]
    removed: tuple[str, ...]
    failure: errors.BackstayError | None = None


def clean(
    destination: Destination,
    now: datetime,
    retention: Retention,
    cluster: Origin = ANY,
    *,
    dry_run: bool = False,
    arrived: str = "",
    confirmed: Collection[str] = (),
) -> Cleanup:
    """Delete the backups of `cluster` that have expired under the retention policy.

    `arrived` is the name of the backup that was just stored. If its timestamp in the storage is much earlier than
    `now`, this host's clock may be wrong, so that timestamp is used as the current time. `confirmed` identifies the
    deletions that an operator has requested on this host (see `confirmed_marks`).

    Once deletion has started, a storage error is returned in the result instead of being raised.
    """
    if arrived:
        now = _earlier(now, destination.store.stat(arrived).modified)
    holdings = examine(destination, cluster)
    notes = Notes(destination.store)
    backups = _with_marks(holdings.backups, notes, cluster, confirmed)
    also_held = held_backups(notes.holds(), now).union(_extras_of_deletions(destination, holdings.backups))
    decision = _proven_decision(destination, backups, holdings.released, also_held, now, retention)
    flaws = {name: held.flaw for name, held in backups.items() if held.flaw}
    if dry_run:
        return Cleanup(decision, flaws, ())
    removed: list[str] = []
    try:
        released = holdings.released | _keep_proofs(destination, backups, holdings.released, decision.keep)
        for name in reversed(decision.remove):  # oldest first
            destination.store.delete(name)
            removed.append(name)
            _delete_record(destination, name, holdings.companions)
        for name in released.difference(decision.keep):
            destination.store.delete(name + RELEASE_SUFFIX)
        notes.remove_orphans(removed)
        for orphan in holdings.orphans:
            parsed = parse_name(orphan)
            if parsed is not None and now - parsed.saved > max(retention.keep, _LONGEST_UPLOAD):
                _delete_record(destination, parsed.backup, holdings.companions)
    except errors.BackstayError as problem:
        return Cleanup(decision, flaws, tuple(removed), problem)
    return Cleanup(decision, flaws, tuple(removed))


def _extras_of_deletions(destination: Destination, backups: Iterable[Held]) -> Iterator[str]:
    """Yield the names of the extra (unscheduled) backups that preserve the data from just before keys were deleted.

    Such a deletion puts the preceding backup on hold, so these are the extra backups that directly follow a backup with
    that kind of hold.
    """
    held = ""
    for file in sorted((backup.file for backup in backups), key=lambda file: file.saved):
        if file.is_held or not file.is_extra:
            held = file.name if file.is_held else ""
        elif held and (kind := read_hold(destination, held).kind) is not None and kind.is_deletion:
            yield file.name


def _with_marks(backups: Iterable[Held], notes: Notes, cluster: Origin, confirmed: Collection[str]) -> dict[str, Held]:
    """Return the backups keyed by name, adding the time at which each was marked for deletion. A mark counts only if
    the cluster name matches and a user requested the deletion on this host.
    """
    marks = {name: mark.time for name, mark in notes.marks().items() if mark.confirmation in confirmed}
    found = {}
    for held in backups:
        marked = marks.get(held.file.name) if held.origin.name == cluster.name else None
        found[held.file.name] = replace(held, file=replace(held.file, marked=marked))
    return found


def _delete_record(destination: Destination, backup: str, companions: Collection[str]) -> None:
    for name in {companions_name(backup, AGE), companions_name(backup, GPG)}.intersection(companions):
        destination.store.delete(name)
    destination.store.delete(record_name(backup))


def _keep_proofs(
    destination: Destination, backups: dict[str, Held], released: Collection[str], keep: Collection[str]
) -> frozenset[str]:
    """Write a `NAME.released` file for each retained backup that could otherwise no longer expire after this cleanup.
    Return the names of those backups.

    Normally, a backup may expire only after a later backup has been compared with it to check for data loss. The result
    is stored in the later backup's metadata and would be deleted with it, so the file preserves the result.

    Backups on hold get the file too, so that they can expire once the hold is removed.
    """
    unheld = {name: replace(held, file=replace(held.file, is_held=False)) for name, held in backups.items()}
    names = uncompared_files([unheld[name] for name in keep], released) - uncompared_files(unheld.values(), released)
    for name in sorted(names):
        with contextlib.suppress(errors.BlobExists):
            destination.store.put(name + RELEASE_SUFFIX, b"this backup may expire, unless it has a hold\n")
    return names


def _earlier(now: datetime, storage: datetime) -> datetime:
    """Return the storage's time if `now` is much later, otherwise `now`. If this host's clock were ahead, all backups
    would appear expired.
    """
    return storage if now - storage > _CLOCKS_AGREE else now


def _proven_decision(
    destination: Destination,
    backups: dict[str, Held],
    released: Collection[str],
    also_held: Collection[str],
    now: datetime,
    retention: Retention,
) -> Decision:
    """Decide which backups to delete, verifying each backup that the decision relies on. Invalid backups are flagged in
    `backups`.
    """
    proven: set[str] = set()
    while True:
        uncompared = uncompared_files(backups.values(), released)
        files = (
            replace(held.file, is_uncompared=name in uncompared, is_held=held.file.is_held or name in also_held)
            for name, held in backups.items()
        )
        decision = decide(files, now, retention)
        if not decision.remove:
            return decision
        bad = False
        for name in decision.relied_on:
            record = backups[name].record
            # Skip a backup that has no metadata file, because the `examine` function has just verified it.
            flaw = "" if name in proven or record is None else flaw_of_bytes(destination.store, record)
            proven.add(name)
            if flaw:
                held, bad = backups[name], True
                backups[name] = replace(held, file=replace(held.file, good=False), record=None, flaw=flaw)
        if not bad:
            return decision
