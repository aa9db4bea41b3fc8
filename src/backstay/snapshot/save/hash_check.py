"""Compare the HashKV of a snapshot file with the members' HashKV at the same revision.

Hashes are comparable only if both the revision *and* the compact revision match (see etcd-files, section 4). This has
several consequences:

* If a member has compacted since the snapshot, the file's hash is recomputed for the member's compact revision.
* If a member is lagging, the request is retried for a few seconds.
* For the revision of its last compaction, etcd 3.5.5 and later return a stored hash that is based on the previous
  compact revision. The hash of the member's latest revision, which is usually the same revision, is then requested
  instead.
* If a key was deleted at exactly the compact revision, the hash depends on the etcd release, and either variant is
  accepted.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats import hashkv
from backstay.formats.hashkv import HashRule
from backstay.runtime.clock import Clock
from backstay.text.values import MemberId, Revision, hex_id
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.messages.results import HashKV
lazy from backstay.runtime.wait import poll

WAIT_SECONDS = 3.0
"""How long to wait for a lagging member to catch up."""

_PAUSE_SECONDS = 0.1
_PARALLEL = 8
_NEWEST = Revision(0)
_RULES = (
    hashkv.CURRENT_RULE,
    HashRule(skips_tombstone_at_compaction=False, answers_at_compact_revision=True),
)


class Verdict(Enum):
    """The result of comparing a member's hash with the snapshot."""

    SAME = "same"
    DIFFERENT = "different"
    NOT_COMPARED = "not compared"


@dataclass(frozen=True, slots=True)
class HashSource:
    """A member that can be queried for its HashKV at a revision (0 for the latest). `ask` raises `BackstayError` on failure."""

    endpoint: str
    member_id: MemberId
    ask: Callable[[Revision], HashKV]
    client: Client | None = None
    """The client used to fetch the member's stored compaction hashes."""

    def __str__(self) -> str:
        return f"{self.endpoint} (member {hex_id(self.member_id)})"


def answers_only_of(member_id: MemberId, ask: Callable[[Revision], HashKV]) -> Callable[[Revision], HashKV]:
    """Wrap `ask` to reject responses from any other member, because several hosts may advertise `localhost` as their address."""

    def asked(revision: Revision) -> HashKV:
        answer = ask(revision)
        if answer.member_id not in (None, 0, member_id):
            why = (
                f"expected member {hex_id(member_id)} at this address, but member {hex_id(answer.member_id)} responded"
            )
            raise errors.RequestRefused(
                f"cannot compare the snapshot with member {hex_id(member_id)} because its address points to a different member",
                why=why,
                next_step=f"add a working address for member {hex_id(member_id)} to --endpoints",
            )
        return answer

    return asked


@dataclass(frozen=True, slots=True)
class MemberHash:
    """A member's response to a HashKV request, which is either a hash or an error."""

    member: HashSource
    hash_kv: HashKV | None = None
    problem: BackstayError | None = None


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of comparing one member with the snapshot file. `why` gives the reason if the hashes differ or could
    not be compared.
    """

    endpoint: str
    member_id: MemberId
    verdict: Verdict
    why: str = ""
    hash: int | None = None
    compact_revision: Revision | None = None


FileHash = Callable[[Revision, Revision, HashRule], int]
"""A function that computes the file's HashKV for a given revision, compact revision and hash rule."""


@contextmanager
def asking(
    members: Sequence[HashSource], revision: Revision, compact_revision: Revision, clock: Clock
) -> Iterator[list[Future[MemberHash]]]:
    """Request HashKV from all members in the background, and yield the futures in the order of `members`."""
    if not members:
        yield []
        return
    pool = ThreadPoolExecutor(min(_PARALLEL, len(members)), thread_name_prefix="backstay-hashkv")
    try:
        yield [pool.submit(ask, member, revision, compact_revision, clock) for member in members]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # An interrupted save must not wait for slow members.


def ask(member: HashSource, revision: Revision, compact_revision: Revision, clock: Clock) -> MemberHash:
    """Fetch the member's HashKV at `revision`, retrying briefly until the member has reached that revision and
    `compact_revision`.
    """
    for _ in poll(clock, timeout=WAIT_SECONDS, interval=_PAUSE_SECONDS):
        try:
            answer = _ask_once(member, revision, compact_revision)
        except errors.RevisionFuture as problem:
            result = MemberHash(member, problem=problem)
        except BackstayError as problem:
            return MemberHash(member, problem=problem)
        else:
            result = MemberHash(member, answer)
            if answer.compact_revision >= compact_revision:
                break
    return result


def _ask_once(member: HashSource, revision: Revision, compact_revision: Revision) -> HashKV:
    try:
        answer = member.ask(revision)
    except errors.RevisionCompacted:
        # etcd releases before 3.4.27 and 3.5.10 reject a hash request at exactly the compact revision.
        if revision != compact_revision:
            raise
        newest = _newest_at(member, revision)
        if newest is None:
            raise
        return newest
    if answer.compact_revision < compact_revision:
        return _newest_at(member, revision) or answer
    return answer


def _newest_at(member: HashSource, revision: Revision) -> HashKV | None:
    """Return the hash at the member's latest revision, or None if that revision is not `revision`.

    The member is asked twice. Before 3.6, etcd computes the hash first and reads the revision afterwards, so a
    concurrent write can make the two inconsistent. If both responses report the same revision, the second hash must
    belong to that revision.
    """
    answers = [member.ask(_NEWEST), member.ask(_NEWEST)]
    return answers[1] if all(answer.revision == revision for answer in answers) else None


def compare(answer: MemberHash, revision: Revision, compact_revision: Revision, file_hash: FileHash) -> Comparison:
    """Compare a member's hash with the snapshot file, whose compact revision is `compact_revision`."""
    member, got = answer.member, answer.hash_kv
    if got is None:
        problem = answer.problem
        why = (problem.why or problem.what) if problem is not None else "no response"
        return Comparison(member.endpoint, member.member_id, Verdict.NOT_COMPARED, why)
    verdict, why = Verdict.DIFFERENT, ""
    if got.compact_revision < compact_revision:
        verdict = Verdict.NOT_COMPARED
        why = f"the compact revision is {got.compact_revision} on the member but {compact_revision} in the file"
    elif any(file_hash(revision, got.compact_revision, rule) == got.hash for rule in _RULES):
        verdict = Verdict.SAME
    else:
        expected = file_hash(revision, got.compact_revision, _RULES[0])
        why = (
            f"at revision {revision} (compact revision {got.compact_revision}), the hash is {got.hash} on the member "
            f"but {expected} in the file"
        )
    return Comparison(member.endpoint, member.member_id, verdict, why, got.hash, got.compact_revision)


def refusal_of(sender: HashSource, comparisons: Sequence[Comparison]) -> BackstayError | None:
    """Return the error that rejects a snapshot because a member's hash differs from the snapshot's hash, or None if no
    hash differs. `sender` is the member that sent the snapshot.
    """
    different = [comparison for comparison in comparisons if comparison.verdict is Verdict.DIFFERENT]
    if not different:
        return None
    return errors.MembersDisagree(
        f"some members have different keys than {sender}",
        where=", ".join(comparison.endpoint for comparison in different),
        why="\n".join(f"{comparison.endpoint}: {comparison.why}" for comparison in different),
        next_step="do not compact or restart any member; save a snapshot of each member with `backstay snapshot save "
        "FILE --endpoints MEMBER --skip-other-members`, then compare the snapshots to find the member that differs",
    )
