"""Compare members using the hashes that etcd stores during compaction.

A member does not respond to writes while it computes HashKV. However, each compaction reads all key-value records
anyway, and the member keeps the hashes of the last ten compactions in memory. For those revisions, HashKV returns the
stored hash immediately.
"""

import logging
from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.etcd.compaction import ReadAt, is_compacted
from backstay.formats.hashkv import stores_hashes
from backstay.text.values import MemberId, hex_id
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.messages.results import HashKV

_log = logging.getLogger(__name__)

_ANY_KEY = b"\x00"


class Agreement(NamedTuple):
    """The result of comparing the members' hashes at `revision`. A member that is in neither `same` nor `different` was
    not compared.
    """

    revision: int
    same: frozenset[MemberId] = frozenset()
    different: frozenset[MemberId] = frozenset()


def compare_hashes(revision: int, hashes: Mapping[MemberId, HashKV]) -> Agreement:
    """Determine which members have the majority hash. If there is no majority, all compared members are treated as
    different.

    A hash depends on the preceding compaction, so only hashes with the most common compact revision are compared.
    """
    if not hashes:
        return Agreement(revision)
    ((compact_revision, count),) = Counter(answer.compact_revision for answer in hashes.values()).most_common(1)
    if count == 1:
        return Agreement(revision)
    comparable = {member: one.hash for member, one in hashes.items() if one.compact_revision == compact_revision}
    votes = Counter(comparable.values())
    same = frozenset(member for member, value in comparable.items() if 2 * votes[value] > count)
    return Agreement(revision, same=same, different=frozenset(comparable) - same)


def hashes_of_earlier_compaction(clients: Mapping[MemberId, Client], revision: int) -> dict[MemberId, HashKV]:
    """Return the hashes that the members stored during an earlier compaction, without making any member compute a new
    hash. `revision` must not be the latest compaction.

    A member that has not compacted `revision` yet is skipped, because it would have to compute the hash. A member that
    has restarted since the compaction has lost its stored hashes, and responds with a "compacted" error.
    """

    def ask(client: Client) -> HashKV | None:
        return client.maintenance.hash_kv(revision) if is_compacted(reader_of(client), revision) else None

    return _ask_all(clients, ask)


def hashes_of_last_compaction(clients: Mapping[MemberId, Client], revision: int) -> dict[MemberId, HashKV]:
    """Return each member's HashKV for the latest compaction. A member normally has this hash stored, but must compute
    it if the compaction is still running or the member has restarted since the compaction.
    """
    return _ask_all(clients, lambda client: client.maintenance.hash_kv(revision))


def reader_of(client: Client) -> ReadAt:
    """Return a function that performs a small read through `client` to test whether a revision has been compacted."""
    return lambda revision: client.kv.range(_ANY_KEY, revision=revision, count_only=True, serializable=True)


def _ask_all(clients: Mapping[MemberId, Client], ask: Callable[[Client], HashKV | None]) -> dict[MemberId, HashKV]:
    with ThreadPoolExecutor(max(1, len(clients)), thread_name_prefix="backstay-stored-hashes") as pool:
        answers = pool.map(partial(_ask_one, ask), clients.keys(), clients.values())
        return {member: answer for member, answer in zip(clients, answers, strict=True) if answer is not None}


def _ask_one(ask: Callable[[Client], HashKV | None], member: MemberId, client: Client) -> HashKV | None:
    """Request a hash from `member`. Return `None` if the request fails or if the member's etcd version does not store
    hashes. The responder's ID is checked because several hosts may advertise `localhost`.
    """
    try:
        status = client.maintenance.status()
        if status.header.member_id != member or not stores_hashes(status.version):
            return None
        answer = ask(client)
    except BackstayError as problem:
        _log.info("member %s did not return a stored hash: %s", hex_id(member), problem)
        return None
    return answer if answer is not None and answer.member_id == member else None
