"""Compare members during the backup of a large database without pausing their writes.

Members store a hash at each compaction, and reading these hashes is cheap. A fresh hash is normally needed only if a
member's stored hashes could not be compared for almost a day. This happens if:

* the member's etcd release is too old
* compaction is not running
* the member was restarted before this host first compared it
"""

import logging
from collections.abc import Iterator, Sequence
from typing import NamedTuple
lazy from collections.abc import Mapping

from backstay.snapshot.hash_history import HashHistory, HashHistoryFile
from backstay.snapshot.save.hash_check import Comparison, HashSource, Verdict
from backstay.snapshot.save.majority import agreeing_with_snapshot, largest_other_group
from backstay.text.values import MemberId
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.messages.results import HashKV
lazy from backstay.etcd.stored_hashes import (
    Agreement,
    compare_hashes,
    hashes_of_earlier_compaction,
    hashes_of_last_compaction,
)

_log = logging.getLogger(__name__)


class StoredCheck(NamedTuple):
    """The result of comparing the hashes that members stored at their last compactions. `due` lists the members that
    must compute a fresh hash, and `comparisons` contains the results for the other members.
    """

    due: tuple[HashSource, ...]
    comparisons: tuple[Comparison, ...] = ()


def check_stored_hashes(
    sender: HashSource,
    others: Sequence[HashSource],
    revision: int,
    compact_revision: int,
    file: HashHistoryFile,
    now: float,
) -> StoredCheck:
    """Check whether the member that sent the snapshot (`sender`) agrees with the other members, by comparing the hashes
    that they stored at compaction. `revision` and `compact_revision` describe the snapshot.
    """
    confirmed: set[MemberId] = set()
    differences: dict[MemberId, Comparison] = {}

    def compare(compacted: int, hashes: Mapping[MemberId, HashKV]) -> None:
        agreement = compare_hashes(compacted, hashes)
        file.update(lambda history: history.with_stored_hashes(agreement, now, revision))
        if agreement.different:
            confirmed.clear()  # An earlier match may predate the corruption.
            differences.update((one.member_id, one) for one in _differences(sender, others, agreement, hashes))
        if sender.member_id in agreement.same | agreement.different:
            own = hashes[sender.member_id]
            confirmed.update(one for one in agreement.same | agreement.different if hashes[one].hash == own.hash)

    file.update(lambda history: history.with_compaction(compact_revision))
    earlier = file.history.compaction_before(compact_revision)
    if earlier is not None:
        compare(earlier, hashes_of_earlier_compaction(_clients((sender, *others)), earlier))

    # Some members would still have to compute a new hash. First try to avoid that by requesting the hash of their last
    # compaction, which they have almost always stored.
    due = _due(sender, others, file.history, now)
    if due and not differences and compact_revision > 0 and _is_news(compact_revision, (sender, *due), file.history):
        hashes = hashes_of_last_compaction(_clients(due), compact_revision)
        if hashes:
            compare(compact_revision, hashes | hashes_of_last_compaction(_clients([sender]), compact_revision))

    if differences:  # The members are already known to differ, so do not pause them for a fresh hash.
        return StoredCheck(
            (), tuple(differences.get(other.member_id) or _comparison(other, confirmed) for other in others)
        )
    due = _due(sender, others, file.history, now)
    _log.info(
        "verified %d members using their stored hashes; %d members must compute a new hash", len(confirmed), len(due)
    )
    return StoredCheck(due, tuple(_comparison(other, confirmed) for other in others if other not in due))


def note_fresh_hashes(
    sender: HashSource, comparisons: Sequence[Comparison], revision: int, file: HashHistoryFile, now: float
) -> None:
    """Record in the hash history which members belong to the largest matching group and which differ from it.

    Nothing is recorded unless that group has at least two members and outnumbers all differing members together.
    """
    same = agreeing_with_snapshot(sender.member_id, comparisons)
    different = frozenset(one.member_id for one in comparisons if one.verdict is Verdict.DIFFERENT)
    other_group = frozenset(one.member_id for one in largest_other_group(comparisons))
    if len(other_group) > len(same):
        different = (same | different) - other_group
        same = other_group
    if len(same) > max(len(different), 1):
        agreement = Agreement(revision, same=same, different=different)
        file.update(lambda history: history.with_fresh_hashes(agreement, now))


def _due(sender: HashSource, others: Sequence[HashSource], history: HashHistory, now: float) -> tuple[HashSource, ...]:
    """Return the members that must compute a fresh hash. Normally, these are the members that are due for a check.

    The member that sent the snapshot (`sender`) is never asked. If it is due, all other members are asked instead, so
    that their hashes can be compared with its snapshot.
    """
    if history.is_due(sender.member_id, now):
        return tuple(others)
    return tuple(other for other in others if history.is_due(other.member_id, now))


def _is_news(revision: int, members: Sequence[HashSource], history: HashHistory) -> bool:
    return any(history.is_new(member.member_id, revision) for member in members)


def _clients(members: Sequence[HashSource]) -> dict[MemberId, Client]:
    return {member.member_id: member.client for member in members if member.client is not None}


def _comparison(member: HashSource, confirmed: set[MemberId]) -> Comparison:
    if member.member_id in confirmed:
        return Comparison(member.endpoint, member.member_id, Verdict.SAME)
    why = (
        "this member has no comparable compaction hash for a quick check, and a full comparison was skipped because "
        "the member was already compared within the last day"
    )
    return Comparison(member.endpoint, member.member_id, Verdict.NOT_COMPARED, why)


def _differences(
    sender: HashSource, others: Sequence[HashSource], agreement: Agreement, hashes: Mapping[MemberId, HashKV]
) -> Iterator[Comparison]:
    """Yield the members whose stored hash differs from the hash of the member that sent the snapshot. If that member
    has no stored hash, compare with the majority's hash instead.
    """
    compared = agreement.same | agreement.different
    own = hashes[sender.member_id].hash if sender.member_id in compared else None
    for other in others:
        if other.member_id not in compared:
            continue
        stored = hashes[other.member_id]
        if other.member_id in agreement.different if own is None else stored.hash != own:
            why = f"this member's stored hash for the compaction at revision {agreement.revision} was {stored.hash}"
            why += "" if own is None else f", but the member that provided the snapshot had the hash {own}"
            yield Comparison(
                other.endpoint, other.member_id, Verdict.DIFFERENT, why, stored.hash, stored.compact_revision
            )
