"""Ensures that only one host bootstraps the recovered cluster (see decision 0071).

The hosts hold an election in which the operator relays the votes: a host that goes on standby for another host votes
for it and prints the vote.

* `bound_to` returns the host that this host has voted for, until that host responds or is declared lost.
* `missing_votes` returns the hosts whose votes this host still needs before it can bootstrap the cluster.

These pure functions are the only implementation of the rule. Both `recover` and the model in
`tests/model/bootstrap_orders.py` call them.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

VALID_SECONDS = 15 * 60
"""The time after which a host's vote for the founding member expires."""

NEVER = -1


@dataclass(frozen=True, slots=True)
class Vote:
    """The vote that a host prints when it goes on standby. `founder` is the host that it votes for, or empty if it did
    not specify one.

    `at` is the Unix time of the vote. A host's votes have increasing timestamps even if its clock is set back.
    `has_founded` is true if the host's data belongs to an already recovered cluster, in which case its vote does not
    count for the old cluster.
    """

    host: str
    founder: str
    at: int
    has_founded: bool = False


@dataclass(frozen=True, slots=True)
class Voter:
    """This host's voting state: when it last voted and for which host. `founder` is empty if it has not committed its
    vote to a host.

    `is_open` is true if this host has also printed a vote that does not name a host, which any other host may use.
    """

    name: str
    voted_at: int = NEVER
    founder: str = ""
    is_open: bool = False


def counted(voter: Voter, votes: Iterable[Vote], now: int) -> Iterator[Vote]:
    """Yield the valid votes that this host may count. When a host votes, it forfeits all votes that it received earlier."""
    # If the clocks have been set back, new votes are still dated after the last recovery.
    now = max(now, voter.voted_at)
    for vote in votes:
        is_valid = abs(now - vote.at) <= VALID_SECONDS
        if is_valid and vote.at > voter.voted_at and not vote.has_founded:
            yield vote


def bound_to(voter: Voter, votes: Iterable[Vote], gone: Collection[str], now: int) -> str:
    """Return the host that this host has voted for and is still waiting on, or an empty string if there is none.

    Until that host responds or is declared lost, this host must not bootstrap a cluster, vote for another host or start
    its old etcd. The other host responds by casting a newer vote. This shows that it has not bootstrapped a cluster,
    and releases this host from its vote.
    """
    has_answered = any(vote.host == voter.founder for vote in counted(voter, votes, now))
    return "" if has_answered or voter.founder in gone else voter.founder


def missing_votes(
    voter: Voter, members: Collection[str], votes: Iterable[Vote], gone: Collection[str], now: int
) -> tuple[str, ...]:
    """Return the hosts whose votes are missing, or an empty tuple if this host may bootstrap the cluster. At least one
    of the returned hosts must vote for this host first.

    `members` lists all members of the old cluster. A majority of them, including this host, is sufficient unless this
    host has itself cast an open vote (one that does not name a host). Otherwise, every other host must either vote for
    this host or be declared lost, except that one host may cast an open vote.
    """
    usable = list(counted(voter, votes, now))
    others = [name for name in members if name != voter.name]
    supporters = {vote.host for vote in usable if vote.founder == voter.name}
    if not voter.is_open and 2 * (1 + len(supporters.intersection(others))) > len(members):
        return ()
    undecided = {vote.host for vote in usable if not vote.founder} - supporters - set(gone)
    unknown = tuple(name for name in others if name not in supporters | undecided | set(gone))
    if unknown:
        return unknown
    return tuple(name for name in others if name in undecided) if len(undecided) > 1 else ()
