"""Removes old plain backups at one place; `policy.plain_retention` decides which backups are removed.

Called after the new backup was stored. Only backups of the same cluster are considered. Before a backup is removed, the newer
backups that make it unnecessary are read and verified; if one of them is bad, the decision is made again without the bad one. A
backup is removed before its record, so that no backup is left without a record. Backups without a record stay, unless the user
includes them; files with other names are never removed.

The proof on which a backup may expire is in the record of a later one (`history.proof`). If that record goes first, a file
`NAME.released` takes its place.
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
"""How old a record without a backup must be before it is removed. The record is written first, and the upload may take long."""

_CLOCKS_AGREE = timedelta(hours=1)
"""The largest difference between two clocks that is ignored. It includes the time for reading a backup back."""


@dataclass(frozen=True, slots=True)
class Cleanup:
    """The plan or the result of a cleanup.

    `flaws` has the reason for each backup that does not count as good, `removed` the deleted names. `failure` is the error that
    interrupted the cleanup.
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
    """Remove the backups of `cluster` that `retention` no longer keeps at `now`.

    `arrived` is the name of the backup that was just stored. If the storage has given this file a much earlier time than `now`, the
    earlier time replaces `now`. Errors of the store are raised only before the first removal.
    `confirmed` are the `confirmed_marks` of this host.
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
        for name in reversed(decision.remove):  # the oldest first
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
    """The extra backups that directly follow a file which is held for a deletion. They have the state just before it."""
    held = ""
    for file in sorted((backup.file for backup in backups), key=lambda file: file.saved):
        if file.is_held or not file.is_extra:
            held = file.name if file.is_held else ""
        elif held and (kind := read_hold(destination, held).kind) is not None and kind.is_deletion:
            yield file.name


def _with_marks(backups: Iterable[Held], notes: Notes, cluster: Origin, confirmed: Collection[str]) -> dict[str, Held]:
    """`backups` by name. Those of `cluster` that a person has deleted on this host have the time of their mark."""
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
    """Release the backups in `keep` whose proof is about to be removed. Returns their names.

    Holds count as removed here, because only a later record shows that such a removal is a release.
    """
    unheld = {name: replace(held, file=replace(held.file, is_held=False)) for name, held in backups.items()}
    names = uncompared_files([unheld[name] for name in keep], released) - uncompared_files(unheld.values(), released)
    for name in sorted(names):
        with contextlib.suppress(errors.BlobExists):
            destination.store.put(name + RELEASE_SUFFIX, b"this backup may expire, unless it has a hold\n")
    return names


def _earlier(now: datetime, storage: datetime) -> datetime:
    """The time of the storage if `now` is much later, else `now`. If this host's clock is ahead, all backups look too old."""
    return storage if now - storage > _CLOCKS_AGREE else now


def _proven_decision(
    destination: Destination,
    backups: dict[str, Held],
    released: Collection[str],
    also_held: Collection[str],
    now: datetime,
    retention: Retention,
) -> Decision:
    """Decide what to remove, after verifying each backup that justifies a removal. Marks bad backups in `backups`."""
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
            # A backup without a record was verified a moment ago, in `examine`.
            flaw = "" if name in proven or record is None else flaw_of_bytes(destination.store, record)
            proven.add(name)
            if flaw:
                held, bad = backups[name], True
                backups[name] = replace(held, file=replace(held.file, good=False), record=None, flaw=flaw)
        if not bad:
            return decision
