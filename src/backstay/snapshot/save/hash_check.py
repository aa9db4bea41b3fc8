"""Compares the HashKV of members with the HashKV of a file, at the revision of the file.

Two hashes can be compared only at the same revision *and* the same compact revision (etcd-files section 4). So:

* If a member has compacted since, the hash of the file is computed for the member's compact revision.
* If a member lags behind, it is asked again for a few seconds.
* For the revision of its last compaction, etcd 3.5.5 or newer returns a stored hash, which belongs to the previous compact
  revision. Then the member is asked for the hash of its newest revision, which is usually the same revision.
* If a key was deleted at exactly the compact revision, the hash depends on the release of etcd. The file may match either hash.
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
"""How long to wait for a member that lags behind."""

_PAUSE_SECONDS = 0.1
_PARALLEL = 8
_NEWEST = Revision(0)
_RULES = (
    hashkv.CURRENT_RULE,
    HashRule(skips_tombstone_at_compaction=False, answers_at_compact_revision=True),
)


class Verdict(Enum):
    """The result of a comparison."""

    SAME = "same"
    DIFFERENT = "different"
    NOT_COMPARED = "not compared"


@dataclass(frozen=True, slots=True)
class HashSource:
    """A member that can be asked for HashKV at a revision (0: its newest); `ask` raises `BackstayError`."""

    endpoint: str
    member_id: MemberId
    ask: Callable[[Revision], HashKV]
    client: Client | None = None
    """The connection over which a backup asks for the hashes that the member has stored."""

    def __str__(self) -> str:
        return f"{self.endpoint} (member {hex_id(self.member_id)})"


def answers_only_of(member_id: MemberId, ask: Callable[[Revision], HashKV]) -> Callable[[Revision], HashKV]:
    """Wrap `ask` to refuse answers of other members, because several hosts may publish `localhost` as their address."""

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
    """The answer of a member: a hash, or the error."""

    member: HashSource
    hash_kv: HashKV | None = None
    problem: BackstayError | None = None


@dataclass(frozen=True, slots=True)
class Comparison:
    """The comparison of one member with the file. `why` is a sentence if the hashes differ or could not be compared."""

    endpoint: str
    member_id: MemberId
    verdict: Verdict
    why: str = ""
    hash: int | None = None
    compact_revision: Revision | None = None


FileHash = Callable[[Revision, Revision, HashRule], int]
"""Computes HashKV of the file for a revision, a compact revision and a rule."""


@contextmanager
def asking(
    members: Sequence[HashSource], revision: Revision, compact_revision: Revision, clock: Clock
) -> Iterator[list[Future[MemberHash]]]:
    """Ask all members in the background. The futures are in the order of `members`."""
    if not members:
        yield []
        return
    pool = ThreadPoolExecutor(min(_PARALLEL, len(members)), thread_name_prefix="backstay-hashkv")
    try:
        yield [pool.submit(ask, member, revision, compact_revision, clock) for member in members]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # an interrupted save must not wait for slow members


def ask(member: HashSource, revision: Revision, compact_revision: Revision, clock: Clock) -> MemberHash:
    """The member's hash at `revision`, if possible with a compact revision of at least `compact_revision`."""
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
        # Releases before 3.4.27 and 3.5.10 refuse to return the hash at exactly the compact revision.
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
    """The hash of the newest revision; None if the newest revision is not `revision`.

    Before 3.6, etcd reads the revision for its answer after it has computed the hash, so the hash may belong to an older revision.
    If two answers in a row have the same revision, the second hash belongs to this revision.
    """
    answers = [member.ask(_NEWEST), member.ask(_NEWEST)]
    return answers[1] if all(answer.revision == revision for answer in answers) else None


def compare(answer: MemberHash, revision: Revision, compact_revision: Revision, file_hash: FileHash) -> Comparison:
    """Compare one answer with the file, whose compact revision is `compact_revision`."""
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
    """The error that refuses the snapshot of `sender`; None if no member differs from it."""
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
