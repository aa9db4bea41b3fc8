"""Changes the membership of a running etcd cluster and waits for each change to take effect. Used by `local` and
`recover`.

A new member is added as a learner, replicates the data and is then promoted. Learners do not vote, so quorum is not at
risk during replication, and etcd rejects the promotion until the learner has caught up.

etcd may reject a change temporarily, and Raft may silently drop one, so each change is retried until it has taken
effect.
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
    # etcd refuses the request while the learner is still catching up, while too few members have started, or just after
    # a member has connected.
    errors.RequestRefused,
    *UNANSWERED,
)


@dataclass(frozen=True, slots=True)
class Membership:
    """Manages the membership of a cluster. `refusal` is the type of error to raise if etcd keeps rejecting a change,
    and `where` is the location shown in that error.
    """

    client: Client
    clock: Clock
    where: str
    refusal: type[errors.BackstayError] = errors.ClusterNotReady

    def ask[T](self, request: Callable[[], T]) -> T:
        """Send an idempotent request, retrying if the cluster does not respond. It can be slow during a leader election
        or while replicating to a learner.
        """
        return retry(request, self.clock, on=UNANSWERED, timeout=ANSWER_SECONDS, interval=POLL_SECONDS)

    def members(self) -> tuple[Member, ...]:
        """Return the member list, as confirmed by a majority of members."""
        return self.ask(self.client.cluster.members).members

    def at(self, peer_urls: Iterable[str]) -> Member | None:
        """Return the member that has any of these peer URLs, or None."""
        wanted = set(peer_urls)
        return next((member for member in self.members() if wanted & set(member.peer_urls)), None)

    def add_learner(self, peer_urls: tuple[str, ...], name: str) -> Member:
        """Return the member at `peer_urls`, adding it as a learner if it does not exist. Errors from `until` are propagated."""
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
        """Promote the learner at `peer_urls` to a voting member. Raise an error (of type `self.refusal`) if the
        promotion keeps failing or the learner has been removed.

        Replicating a large database can take longer than the usual timeout (`CHANGE_SECONDS`), so the attempts continue
        as long as replication makes progress. The callback `has_copied` reports that progress. The callback `check`
        runs before each attempt and can abort the promotion by raising an error.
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
        """Remove a member from the cluster permanently. Errors from `until` are propagated."""
        self.until(
            lambda: all(member.member_id != member_id for member in self.members()),
            lambda: self.client.cluster.remove(member_id),
            f"removing {name}",
        )

    def set_peer_urls(self, member_id: MemberId, peer_urls: tuple[str, ...], name: str) -> None:
        """Update a member's peer URLs. Errors from `until` are propagated."""

        def has_urls() -> bool:
            return any(
                member.member_id == member_id and {*member.peer_urls} == {*peer_urls} for member in self.members()
            )

        self.until(
            has_urls, lambda: self.client.cluster.update(member_id, peer_urls), f"changing the peer URLs of {name}"
        )

    def append_entry(self) -> bool:
        """Append a no-op entry to the Raft log. Return False if the cluster does not currently accept it.

        This unblocks a member that has just received a snapshot from the leader. Such a member keeps its old applied
        index until the next entry arrives, which never happens in an idle cluster. If that index is more than 5,000
        entries behind, the member cannot publish its attributes to the cluster and therefore does not accept clients.
        """
        try:
            # Listing alarms goes through the Raft log and works even while an alarm is active.
            self.client.maintenance.alarms()
        except BackstayError:
            return False
        return True

    def settle(self) -> None:
        """Make the members persist their commit index by appending two Raft entries that do not change any keys.

        Otherwise, a power failure could undo the last membership change on a member, and the restarted members might
        fail to elect a leader.
        """
        # If authentication is enabled, etcd rejects these lease requests. The error can be ignored because the next
        # write has the same effect.
        with contextlib.suppress(BackstayError):
            self.ask(lambda: self.client.lease.revoke(self.client.lease.grant(_LEASE_SECONDS).lease_id))

    def until(
        self,
        is_done: Callable[[], bool],
        do: Callable[[], object],
        what: str,
        moves: Callable[[], object] = lambda: None,
    ) -> None:
        """Retry a membership change until it takes effect. The callback `do` requests the change, `is_done` checks for
        it, and `moves` returns a measure of progress.

        The timeout is extended as long as there is progress. When it expires, an error of type `self.refusal` is
        raised. Errors that are not retryable are raised immediately.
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
