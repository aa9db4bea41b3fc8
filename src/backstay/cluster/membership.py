"""Changes the members of a running cluster, and waits until the cluster has agreed.

    add_learner -> its etcd starts and copies -> promote

A learner has no vote, so the quorum is never at risk while it copies. Only the promotion changes the quorum, and etcd refuses the
promotion until the learner has caught up. etcd may refuse a change that it accepts a moment later, and raft may silently drop a
change. So each change is repeated until it has taken effect. `local` and recover use this module.
"""

import contextlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from backstay import errors
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.messages.results import Member
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll, retry
from backstay.text.values import MemberId

CHANGE_SECONDS = 90.0
ANSWER_SECONDS = 30.0
POLL_SECONDS = 0.2
_LEASE_SECONDS = 60

UNANSWERED = (errors.ClusterUnavailable, errors.DeadlineExceeded, errors.EndpointUnreachable, errors.NoHealthyEndpoint)
_WORTH_ANOTHER_TRY = (
    errors.RequestRefused,  # the learner is not in sync yet, too few members have started, or a member has just connected
    *UNANSWERED,
)


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of one cluster. `where` and `refusal` are the place and the kind of the error if etcd keeps refusing a change."""

    client: Client
    clock: Clock
    where: str
    refusal: type[errors.BackstayError] = errors.ClusterNotReady

    def ask[T](self, request: Callable[[], T]) -> T:
        """The answer to a request that is safe to repeat. A cluster is slow while it elects a leader or copies to a learner."""
        return retry(request, self.clock, on=UNANSWERED, timeout=ANSWER_SECONDS, interval=POLL_SECONDS)

    def members(self) -> tuple[Member, ...]:
        """All members, confirmed by a majority."""
        return self.ask(self.client.cluster.members).members

    def at(self, peer_urls: Iterable[str]) -> Member | None:
        """The member with any of these peer URLs."""
        wanted = set(peer_urls)
        return next((member for member in self.members() if wanted & set(member.peer_urls)), None)

    def add_learner(self, peer_urls: tuple[str, ...], name: str) -> Member:
        """The member at `peer_urls`, which is added as a learner if it does not exist. Raises the errors of `until`."""
        self.until(
            lambda: self.at(peer_urls) is not None,
            lambda: self.client.cluster.add(peer_urls, is_learner=True),
            f"adding {name}",
        )
        added = self.at(peer_urls)
        assert added is not None
        return added

    def promote(
        self,
        peer_urls: tuple[str, ...],
        name: str,
        check: Callable[[], object] = lambda: None,
        has_copied: Callable[[], object] = lambda: None,
    ) -> None:
        """Make the learner at `peer_urls` a voter.

        `look` is called before each attempt, and may raise an error. Raises `refusal`, also if the learner was removed meanwhile.
        A large store takes longer to copy than `CHANGE_SECONDS`: the attempts continue as long as `has_copied` returns new
        values.
        """

        def try_it() -> None:
            check()
            learner = self.at(peer_urls)
            if learner is None:
                raise self.refusal(f"{name} has been removed from the cluster", where=self.where)
            if learner.is_learner:
                self.client.cluster.promote(learner.member_id)

        def is_voter() -> bool:
            member = self.at(peer_urls)
            return member is not None and not member.is_learner

        self.until(is_voter, try_it, f"promoting {name} to a voting member", has_copied)

    def remove(self, member_id: MemberId, name: str) -> None:
        """Remove a member permanently. Raises the errors of `until`."""
        self.until(
            lambda: all(member.member_id != member_id for member in self.members()),
            lambda: self.client.cluster.remove(member_id),
            f"removing {name}",
        )

    def set_peer_urls(self, member_id: MemberId, peer_urls: tuple[str, ...], name: str) -> None:
        """Change the addresses of a member. Raises the errors of `until`."""

        def has_urls() -> bool:
            return any(
                member.member_id == member_id and {*member.peer_urls} == {*peer_urls} for member in self.members()
            )

        self.until(
            has_urls, lambda: self.client.cluster.update(member_id, peer_urls), f"changing the peer URLs of {name}"
        )

    def append_entry(self) -> bool:
        """Add an entry that changes nothing to the log. Returns False if the cluster does not take it now.

        A member that has got the leader's snapshot keeps its old applied index until the next entry. If that index is more than
        5,000 behind, the member refuses its own announcement, and so takes no clients. In an idle cluster, no entry comes.
        """
        try:
            self.client.maintenance.alarms()  # this list goes through the log, also during an alarm
        except BackstayError:
            return False
        return True

    def settle(self) -> None:
        """Write two entries to the log, but no key. With each entry, a member stores that all earlier entries are committed.

        Without these entries, a power failure could undo the last change on a member, and restarted members might elect no leader.
        """
        # A store with users refuses these requests. In such a store, the next write has the same effect.
        with contextlib.suppress(BackstayError):
            self.ask(lambda: self.client.lease.revoke(self.client.lease.grant(_LEASE_SECONDS).lease_id))

    def until(
        self,
        is_done: Callable[[], bool],
        do: Callable[[], object],
        what: str,
        moves: Callable[[], object] = lambda: None,
    ) -> None:
        """Repeat `do` until `is_done` returns True.

        Raises `refusal` if etcd keeps refusing while `moves` returns the same value. An error that another attempt would not
        change is raised immediately.
        """
        why = "etcd accepted the change, but its member list does not reflect it"
        while True:
            position = moves()
            for _ in poll(self.clock, timeout=CHANGE_SECONDS, interval=POLL_SECONDS):
                try:
                    if is_done():
                        return
                    do()
                    if is_done():
                        return
                except _WORTH_ANOTHER_TRY as problem:
                    why = problem.why or problem.what
            if moves() == position:
                raise self.refusal(f"{what} failed", where=self.where, why=why)
