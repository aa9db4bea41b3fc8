"""Compares the sources of all hosts, by the same rule as on one host (`history.heads`). Pure.

The hosts send fingerprints, so no key and no value of etcd reaches the administrator's machine.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from io import BytesIO

from backstay.history.fingerprint import Fingerprint
from backstay.history.fingerprint_file import read_fingerprint
from backstay.history.heads import KnownState, contained_in, find_heads
from backstay.history.relation import Relation, compare, unique_keys
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.sources.choice import OtherHostSources, SourceRow
from backstay.recover.sources.source_options import SourceOptions
from backstay.repository.points.source import RecordIndex


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """One source on a host. The flags mean the same as in `Candidate` and `KnownState`.

    Only the member's own data has a `last_entry`. Its log has this many `uncommitted` entries.
    """

    row: SourceRow
    options: SourceOptions
    fingerprint: bytes = field(repr=False)
    shared_name: str = ""
    last_entry: tuple[int, int] | None = None
    uncommitted: int = 0
    is_head: bool = True
    is_complete: bool = False
    is_locked: bool = False
    is_last_resort: bool = False
    is_set_aside: bool = False
    is_backup: bool = False
    is_before_loss: bool = False
    is_partial: bool = False
    is_doubtful: bool = False


@dataclass(frozen=True, slots=True)
class LockedSource:
    """A source of which a host knows nothing, because it lacks the key."""

    name: str
    shared_name: str
    is_archive: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """The sources of one host. It has compared those that are `known`, and found that the `dismissed` ones add nothing."""

    offers: tuple[Offer, ...] = ()
    known: tuple[str, ...] = ()
    dismissed: tuple[str, ...] = ()
    locked: tuple[LockedSource, ...] = ()
    lacks_key: bool = False
    compared: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()


class HostSource:
    """An offer, and the host that has it."""

    def __init__(self, host: str, offer: Offer) -> None:
        self.host = host
        self.offer = offer
        self.fingerprint = read_fingerprint(BytesIO(offer.fingerprint))
        self.state = KnownState(
            fingerprint=self.fingerprint,
            is_backup=offer.is_backup,
            is_before_loss=offer.is_before_loss,
            is_partial=offer.is_partial,
            is_doubtful=offer.is_doubtful,
        )

    def __str__(self) -> str:
        return f"{self.offer.row.name} on {self.host}"

    @property
    def is_own(self) -> bool:
        """Whether this is the data of the host's member."""
        return self.offer.last_entry is not None


class ClusterSources:
    """The sources of all hosts. Of equal ones, those of the `serving` hosts are preferred, and then the longest log."""

    def __init__(self, inventories: Mapping[str, Inventory], serving: Collection[str] = ()) -> None:
        self.inventories = inventories
        sources = [HostSource(host, offer) for host, inventory in inventories.items() for offer in inventory.offers]
        self.own = {source.host: source for source in sources if source.is_own}
        usable = [source for source in sources if source.offer.is_head and not self._is_given_up(source)]
        usable.sort(
            key=lambda source: (source.is_own and source.host in serving, *_preference(source.offer)), reverse=True
        )
        self._usable = [source for source in usable if not source.offer.is_last_resort] or usable

    def heads(self, *, only_of_cluster: bool = False) -> list[HostSource]:
        """The sources that no other one replaces. `only_of_cluster` leaves out the files that merely lie on a host."""
        wanted = {
            source.state: source
            for source in self._usable
            if not only_of_cluster or source.is_own or source.offer.is_backup or source.offer.is_before_loss
        }
        return [wanted[state] for state in dict.fromkeys(find_heads(list(wanted), MAX_KEY_LOSS))]

    def unknown(self, best: HostSource | None) -> list[tuple[str, LockedSource]]:
        """The sources that no host can read, each with a host that has it. A whole log has all that an archive has."""
        known = {name for inventory in self.inventories.values() for name in inventory.known}
        return [
            (host, locked)
            for host in sorted(self.inventories, key=lambda host: best is None or host != best.host)
            for locked in self.inventories[host].locked
            if locked.shared_name not in known and not (locked.is_archive and best and best.offer.is_complete)
        ]

    def seen_from(self, founder: str) -> OtherHostSources:
        """What the `founder` must know about the other hosts, to say what is lost and to record what is given up."""
        others = {host: inventory for host, inventory in self.inventories.items() if host != founder}
        result = OtherHostSources(
            compared=tuple(sorted({name for inventory in others.values() for name in inventory.compared})),
            highest_revision=max((source.fingerprint.revision for source in self.own.values()), default=0),
        )
        if founder not in self.own:
            return result
        contained = contained_in(self.own[founder].state, [source.state for source in self._usable])
        lacking = [source for source in self._usable if source.host != founder and source.state not in contained]
        if lacking:
            return replace(result, why_not_newest=f"{lacking[0]} has data that the result lacks")
        unread = {locked.shared_name for locked in self.inventories[founder].locked}
        return replace(
            result, contained=tuple(sorted({name for other in others.values() for name in other.known} & unread))
        )

    def _is_given_up(self, source: HostSource) -> bool:
        offer, revision = source.offer, source.fingerprint.revision
        if source.is_own:
            return any(_has_overruled(other, source) for other in self.own.values())
        if offer.is_set_aside:
            recoveries = (
                recovery for own in self.own.values() for recovery in own.fingerprint.recoveries if own.offer.is_head
            )
            return any(revision < recovery.raised_to for recovery in recoveries)
        is_dismissed = any(offer.shared_name in inventory.dismissed for inventory in self.inventories.values())
        return is_dismissed and not offer.is_before_loss


def describe(source: HostSource, among: Collection[HostSource]) -> str:
    """One line for a person who has to choose."""
    row = source.offer.row
    only = unique_keys(source.fingerprint, (other.fingerprint for other in among))
    time = row.time.replace("+00:00", "Z") or "time unknown"
    return f"{source}: {time}, revision {row.revision}, keys: {row.keys}, only here, or with another value: {only}"


def _preference(offer: Offer) -> tuple[bool, bool, tuple[int, int]]:
    return not offer.is_locked, offer.is_complete, offer.last_entry or (-1, -1)


def _has_overruled(later: HostSource, cut_off: HostSource) -> bool:
    """Whether `cut_off` differs only by entries that it wrote as a leader without a majority. raft has discarded those."""
    assert later.offer.last_entry is not None and cut_off.offer.last_entry is not None
    if later.offer.last_entry[0] <= cut_off.offer.last_entry[0] or not cut_off.offer.uncommitted:
        return False
    if later.fingerprint.recoveries != cut_off.fingerprint.recoveries or later.fingerprint.is_empty:
        return False
    if later.state.relation_to(cut_off.state) not in (Relation.DIVERGED, Relation.BEHIND):
        return False
    # An entry makes at most one revision.
    committed = _up_to(cut_off.fingerprint, cut_off.fingerprint.revision - cut_off.offer.uncommitted)
    return compare(later.fingerprint, committed).contains


def _up_to(state: Fingerprint, revision: int) -> Fingerprint:
    old = state.records
    assert old is not None
    end = bisect_right(old.mains, revision)
    records = RecordIndex(mains=old.mains[:end], marks=old.marks[:end], digests=old.digests[:end], keys=old.keys[:end])
    return replace(state, revision=revision, records=records, keys=None, raft_index=None)
