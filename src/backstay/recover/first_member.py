"""Ensures that only one host bootstraps the recovered cluster (see decision 0071).

The hosts elect that host. A host votes by going on standby for another host. It prints its vote, and the operator
passes the vote on.

* `bound_to` returns the host that this host has voted for. The vote is binding until the chosen host responds or is
  declared lost.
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
    """A host's choice of the host that will bootstrap the recovered cluster. A host prints its vote when it goes on
    standby. `founder` is the chosen host, or empty if none was specified.

    `at` is the Unix time of the vote. A host's votes have increasing timestamps even if its clock is set back.
    `has_founded` is true if the host's data belongs to a cluster that has already been recovered. Such a vote does not
    count towards recovering the old cluster.
    """

    host: str
    founder: str
    at: int
    has_founded: bool = False


@dataclass(frozen=True, slots=True)
class Voter:
    """This host's part in the vote on which host bootstraps the recovered cluster.

    `voted_at` is the time of its last vote. `founder` is the host to which it has committed that vote, or empty if
    there is none. `is_open` is true if it has also printed an open vote, which does not name a host and can be used by
    any other host.
    """

    name: str
    voted_at: int = NEVER
    founder: str = ""
    is_open: bool = False


def counted(voter: Voter, votes: Iterable[Vote], now: int) -> Iterator[Vote]:
    """Yield the valid votes that this host may count in the election of the host that bootstraps the cluster. When a
    host casts its own vote, it can no longer count any votes that it received earlier.
    """
    # The clocks may have been set back, but new votes are still dated after the last recovery. Advance `now` so that
    # they remain valid.
    now = max(now, voter.voted_at)
    for vote in votes:
        is_valid = abs(now - vote.at) <= VALID_SECONDS
        if is_valid and vote.at > voter.voted_at and not vote.has_founded:
            yield vote


def bound_to(voter: Voter, votes: Iterable[Vote], gone: Collection[str], now: int) -> str:
    """Return the host that this host has chosen (voted for) to bootstrap the recovered cluster, if that vote is still
    binding. Otherwise, return an empty string.

    While the vote is binding, this host must not bootstrap a cluster, vote for another host or start its old etcd. The
    vote stops being binding when the chosen host is declared lost or casts a newer vote itself. A newer vote shows that
    the chosen host has not bootstrapped a cluster.
    """
    has_answered = any(vote.host == voter.founder for vote in counted(voter, votes, now))
    return "" if has_answered or voter.founder in gone else voter.founder


def missing_votes(
    voter: Voter, members: Collection[str], votes: Iterable[Vote], gone: Collection[str], now: int
) -> tuple[str, ...]:
    """Check whether this host has enough votes to bootstrap the recovered cluster. Return an empty tuple if it does.
    Otherwise, return the hosts whose votes are missing; at least one of them must vote for this host first.

    `members` lists all members of the old cluster. Normally, a majority of them is sufficient, counting this host.

    A stricter rule applies if this host has cast an open vote, which does not name a host and can be used by any other
    host. Every other host must then have voted for this host or been declared lost. At most one of them may have cast
    an open vote instead.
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
