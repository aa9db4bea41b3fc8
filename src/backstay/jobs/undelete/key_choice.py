"""Selects the values that `restore-keys` writes when the user has not specified a restore point.

A single missing key gets its last saved value. The keys under a prefix get the values that they had just before the
incident that deleted them.

An incident is still considered after its keys have been restored, so that running the command twice does not go on to
undo an older deletion.
"""

import heapq
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.restore.key_deletions import KeyDeletion, incidents
from backstay.backups.restore.keys import exactly
from backstay.errors.suggest import advice
from backstay.etcd.client import Client
from backstay.formats.mvcc import KeyValue
from backstay.jobs.undelete.caller import Caller
from backstay.jobs.undelete.copy_search import copies_of
from backstay.jobs.undelete.key_search import KeySearch, WantedKeys
from backstay.jobs.undelete.key_stretches import SavedStretches, Stretch, folder_stretches, live_stretch
from backstay.repository.lineage.locked_backups import key_needed
from backstay.resolve.chosen_state import report_unread
from backstay.resolve.folders import is_folder
from backstay.resolve.sources import Sources, find_repository
from backstay.sources import Selection, key_text
from backstay.sources.live import LiveSource
from backstay.sources.open import LIVE
from backstay.telemetry import SilentReporter
from backstay.text.escapes import escaped
from backstay.text.plural import counted
from backstay.text.times import moment_text
from backstay.text.values import Revision

_MOST_LISTED = 20
_MOST_NAMED = 3


class Candidate(NamedTuple):
    """A restore point to offer to the user."""

    stretch: Stretch
    revision: Revision
    description: str

    @property
    def option(self) -> str:
        return self.stretch.option(self.revision)

    def __str__(self) -> str:
        return escaped(f"{self.option}: {self.description}")


class ChosenValues(NamedTuple):
    """The values to compare with the running etcd, sorted by key, and a description of their origin."""

    items: Sequence[KeyValue]
    origin: str

    def selected(self, selection: Selection) -> Iterator[KeyValue]:
        return (item for item in self.items if selection.matches(item.key))


def has_choice(source: str, sources: Sources) -> bool:
    """Check whether a restore point still has to be chosen. No choice is needed if the user has already specified one,
    or if `source` is a snapshot file or data directory, which has only one restore point.
    """
    if sources.at:
        return False
    found = find_repository(source, sources.access)
    return source == LIVE or (not found[1] if found is not None else is_folder(source))


class KeyChoice:
    """A search for key values in `source` and in the etcd that `client` connects to. `store_keys` are the key files for
    an encrypted embedded server database.
    """

    def __init__(
        self,
        caller: Caller,
        sources: Sources,
        source: str,
        client: Client,
        wanted: WantedKeys,
        store_keys: Sequence[Path],
    ) -> None:
        self._caller, self._sources, self._source = caller, sources, source
        self._client, self._wanted, self._store_keys = client, wanted, store_keys
        self._saved: SavedStretches | None = None
        self._is_finished = True

    def choose(self) -> ChosenValues:
        """Return the values to restore.

        Raises `KeyNotFound` if a selected key or prefix cannot be found, and `SourceUnclear` if the user must choose a
        restore point but cannot be prompted.
        """
        with ExitStack() as opened:
            search = self._search(opened)
            self._require_found(search)
            groups = incidents(search.below_prefixes, search.clocks)
            candidate = self._ask(search, groups)
            items = self._values(search, candidate)
            used = [search.deletions[key] for key in items.keys() - search.present.keys() if key in search.deletions]
            self._report_limits(search, used, has_deletion=bool(groups))
        origin = (
            "the most recently saved values" if candidate is None else f"{candidate.description} ({candidate.option})"
        )
        self._caller.reporter.note(escaped(f"using {origin}"))
        return ChosenValues([items[key] for key in sorted(items)], origin)

    def _start(self) -> KeySearch:
        live = live_stretch(LiveSource(self._client), self._caller.clock.now())
        with self._caller.reporter.waiting("reading etcd's revision history"):
            return KeySearch(self._wanted, live, frozenset(self._client.lease.leases()))

    def _search(self, opened: ExitStack) -> KeySearch:
        wanted, reporter = self._wanted, self._caller.reporter
        search = self._start()
        is_in_etcd = all(key in search.deletions and key not in search.present for key in wanted.names)
        if self._source == LIVE or (is_in_etcd and not wanted.prefixes):
            return search
        if find_repository(self._source, self._sources.access) is None:
            newest = opened.enter_context(self._sources.open(self._source, reporter))
            with reporter.waiting("searching the snapshots"):
                search.read(folder_stretches(self._source, newest, self._sources, self._store_keys, reporter))
            return search
        try:
            chosen = opened.enter_context(self._sources.chosen_state(self._source, reporter))
        except errors.BackstayError as problem:
            if isinstance(problem, errors.Usage) or not (is_in_etcd and search.below_prefixes):
                raise
            reporter.warn(f"cannot read {self._source}, so only the etcd revision history was searched: {problem.what}")
            self._sources.on_omission()
            return search
        self._saved = SavedStretches(chosen, self._store_keys)
        with reporter.waiting("searching the backups"):
            self._is_finished = search.read(self._saved)
        has_gap = any(one.is_in_gap and key not in search.present for key, one in search.deletions.items())
        others = self._other_copies(opened) if has_gap or search.unfound else []
        if others:  # Another repository may have archived the changes that this one is missing.
            search = self._start()
            with reporter.waiting("searching the other repositories"):
                merged = heapq.merge(self._saved, *others, key=lambda stretch: stretch.until, reverse=True)
                self._is_finished = search.read(merged)
        return search

    def _other_copies(self, opened: ExitStack) -> list[SavedStretches]:
        copies = self._sources.copies
        readable = set() if copies is None else {copy.name for copy in copies.others if copy.revision is not None}
        found = []
        for source, sources in copies_of(self._source, self._sources):
            if source in readable:
                chosen = opened.enter_context(sources.chosen_state(source, SilentReporter()))
                found.append(SavedStretches(chosen, self._store_keys))
        return found

    def _require_found(self, search: KeySearch) -> None:
        known = search.present.keys() | search.deletions.keys()
        absent = [f"the key {key_text(key)}" for key in search.unfound]
        for prefix in self._wanted.prefixes:
            if not any(key.startswith(prefix) for key in known):
                absent.append(f"a key with the prefix {key_text(prefix)}")
        if not absent:
            return
        if self._saved is not None:
            if self._saved.locked is not None:
                purpose = escaped(f"search older backups for {absent[0]}")
                raise key_needed(self._saved.chosen.repository, self._saved.locked, purpose)
            self._report_unread()
        raise errors.KeyNotFound(
            f"neither {self._source} nor etcd's revision history contains {absent[0]}, so no changes were made"
            if self._source != LIVE
            else f"etcd's revision history does not contain {absent[0]}, so no changes were made",
            next_step=advice("check the name with `backstay keys SOURCE --deleted`, or specify an older backup"),
        )

    def _ask(self, search: KeySearch, groups: Sequence[Sequence[KeyDeletion]]) -> Candidate | None:
        """Select the restore point for key prefixes and for keys that will be overwritten, prompting the user if the
        choice is unclear. Return None if the last saved value of each key can be used instead.
        """
        open_groups = [group for group in groups if any(one.item.key not in search.present for one in group)]
        candidates = [self._before(search, group) for group in open_groups]
        question = ""
        if self._wanted.overwrite:
            question = "--overwrite requires a restore point"
            candidates = [*self._earlier_states(search), *candidates]
        elif len(candidates) > 1:
            question = f"the missing keys were deleted in {len(candidates)} separate incidents"
        elif candidates and _has_restored_keys(search, groups[: groups.index(open_groups[0])]):
            question = (
                "the most recently deleted keys have already been restored or recreated; the keys that are still "
                "missing were deleted earlier"
            )
        if not candidates:
            return self._before(search, groups[0]) if groups else None
        if not question:
            return candidates[0]
        if len(candidates) > _MOST_LISTED:
            question += f"; showing the last {_MOST_LISTED - 1} and the first"
            candidates = [*candidates[: _MOST_LISTED - 1], candidates[-1]]
        return candidates[self._answer(question, [str(candidate) for candidate in candidates])]

    def _answer(self, question: str, lines: Sequence[str]) -> int:
        caller = self._caller
        if caller.dry_run:
            caller.reporter.warn(
                "\n  ".join([f"{question}; without --at, the restore will prompt you to choose:", *lines])
            )
            return 0
        if caller.choose is None:
            raise errors.SourceUnclear(
                question,
                why="\n".join(lines),
                next_step="rerun the command with one of these restore points; use --dry-run to preview the changes",
            )
        return caller.choose(question, lines)

    def _before(self, search: KeySearch, group: Sequence[KeyDeletion]) -> Candidate:
        first = group[0]
        keys = [one.item.key for one in group]
        named = ", ".join(map(key_text, keys[:_MOST_NAMED])) + (", ..." if len(keys) > _MOST_NAMED else "")
        state = "the last saved state" if first.is_in_gap else "the state"
        when = self._when(search, first.history, first.until + 1, is_bounded=not first.is_in_gap)
        text = f"{state} before the deletion of {counted(len(keys), 'key')}{when}: {named}"
        return Candidate(search.found_in[first.item.key], first.until, text)

    def _earlier_states(self, search: KeySearch) -> Iterator[Candidate]:
        """For each key to be overwritten, yield one candidate restore point per earlier value. The descriptions omit
        the values, which may be secret.
        """
        for key in sorted(search.earlier_values):
            for (item, until), stretch, history in search.earlier_values[key].values():
                written = self._when(search, history, item.mod_revision)
                text = f"the restore point that contains the value written to {key_text(key)} at revision {item.mod_revision}"
                yield Candidate(stretch, until, text + written)

    def _when(self, search: KeySearch, history: int, revision: int, *, is_bounded: bool = True) -> str:
        now = self._caller.clock.now()
        before, after = search.clocks[history].around(revision)
        since, until = (one and f"{moment_text(one.time, now, seconds=True)} UTC" for one in (before, after))
        if since and until and is_bounded:
            return f" between {since} and {until}"
        return f" after {since}" if since else f" before {until}" if until and is_bounded else ""

    def _values(self, search: KeySearch, candidate: Candidate | None) -> dict[bytes, KeyValue]:
        wanted = self._wanted
        items = {**search.present, **(search.newest_saved or {})}
        if candidate is not None:
            items = {key: item for key, item in items.items() if key in wanted.names}
        items |= {key: search.deletions[key].item for key in wanted.names if key in search.deletions}
        if candidate is not None:
            overwritten = wanted.overwrite & set(wanted.names) & search.present.keys()
            items |= {key: search.present[key] for key in overwritten}
            with candidate.stretch.open() as source:
                for selection in (*map(Selection, wanted.prefixes), *map(exactly, overwritten)):
                    items |= {item.key: item for item in source.items(selection, candidate.revision)}
        for key in items.keys() - search.present.keys():
            if key in search.deletions:
                items[key] = search.deletions[key].item
            else:  # The key was never deleted. It is missing because etcd was restored to a state without it.
                del items[key]
        for key in (items.keys() & search.present.keys() & search.deletions.keys()) - wanted.overwrite:
            # An earlier invocation has already restored this key.
            if search.present[key].value == search.deletions[key].item.value:
                items[key] = search.present[key]
        return items

    def _report_limits(self, search: KeySearch, used: Sequence[KeyDeletion], *, has_deletion: bool) -> None:
        """Tell the user which parts of the history were not searched. May raise `SourceUnclear` if the values could be
        out of date (see `_check_omissions`).
        """
        caller = self._caller
        now = caller.clock.now()
        if gaps := [search.found_in[one.item.key].until for one in used if one.is_in_gap and not one.item.lease]:
            caller.reporter.warn(
                f"the saved revision history does not record the deletion of {counted(len(gaps), 'key')}, so changes "
                f"made to the affected keys after {moment_text(min(gaps), now)} UTC may be missing"
            )
        if (saved := self._saved) is None:
            return
        if saved.locked is not None and self._wanted.prefixes and not self._is_finished:
            text = (
                f"backups up to {moment_text(saved.locked.time, now)} UTC were not searched for deleted keys; to "
                "include them, specify a private key with --identity"
            )
            if has_deletion:
                caller.reporter.note(text)
            else:
                caller.reporter.warn(text)
                self._sources.on_omission()
        self._check_omissions(search, saved, used)

    def _check_omissions(self, search: KeySearch, saved: SavedStretches, used: Sequence[KeyDeletion]) -> None:
        """Report changes that could not be read.

        An unreadable backup may contain newer values for the keys to restore. If so, and if the user cannot be
        prompted, raise `SourceUnclear` instead of writing out-of-date values. A dry run does not raise this error.
        """
        caller = self._caller
        unconfirmed = [one for one in used if one.item.key not in search.seen_in_etcd]
        if search.has_all_since_saved or not (unconfirmed or self._wanted.prefixes):
            return
        self._report_unread()
        reasons = [omission.reason for omission in saved.chosen.omissions if omission.is_known]
        if reasons and unconfirmed and caller.choose is None and not caller.dry_run:
            first = min(unconfirmed, key=lambda one: (-one.history, one.until))
            option = search.found_in[first.item.key].option(first.until)
            raise errors.SourceUnclear(
                "no changes were made because some backups cannot be read and may contain newer values for these keys",
                why="\n".join(reasons),
                next_step=f"rerun the command once those backups can be read, or add `{option}` to accept the older values",
            )

    def _report_unread(self) -> None:
        assert self._saved is not None
        report_unread(self._saved.chosen, self._caller.reporter)
        if self._saved.chosen.omissions:
            self._sources.on_omission()


def _has_restored_keys(search: KeySearch, groups: Sequence[Sequence[KeyDeletion]]) -> bool:
    """Check whether any of the deleted keys in `groups` is back with its old value. All of these keys must currently
    exist in etcd.
    """
    return any(search.present[one.item.key].value == one.item.value for group in groups for one in group)
