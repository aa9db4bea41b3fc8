"""The rule that lets only one host found the recovered cluster. Decision 0071 explains it.

It is an election in which people carry the votes: a host that stands by for another host votes for that host, and prints its vote.

    bound_to        the host for which this host has voted, until that host answers or is gone
    missing_votes   the hosts whose votes this host still needs before it founds the cluster

Pure, and the only place that decides: `recover` and the model in `tests/model/bootstrap_orders.py` call the same functions.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

VALID_SECONDS = 15 * 60
"""How long a vote is valid."""

NEVER = -1


@dataclass(frozen=True, slots=True)
class Vote:
    """The line that a host prints when it stands by. `founder` is empty if the host named none.

    `at` is in seconds. Each vote of a host has a later time than its previous vote, even if its clock was set back. `has_founded`
    marks a host whose data belongs to a recovered cluster: its vote does not count for the old cluster.
    """

    host: str
    founder: str
    at: int
    has_founded: bool = False


@dataclass(frozen=True, slots=True)
class Voter:
    """This host: when it voted last, and for whom. `founder` is empty if this host is bound to nobody.

    `is_open` is true if this host has also printed a vote without a founder: any other host may use that vote.
    """

    name: str
    voted_at: int = NEVER
    founder: str = ""
    is_open: bool = False


def counted(voter: Voter, votes: Iterable[Vote], now: int) -> Iterator[Vote]:
    """The votes that this host may use. By voting, a host gives up all votes that it received before."""
    now = max(now, voter.voted_at)  # after the clocks were set back, new votes are dated after the last recovery
    for vote in votes:
        is_valid = abs(now - vote.at) <= VALID_SECONDS
        if is_valid and vote.at > voter.voted_at and not vote.has_founded:
            yield vote


def bound_to(voter: Voter, votes: Iterable[Vote], gone: Collection[str], now: int) -> str:
    """The host that must answer before this host may found a cluster, vote for another host or start its old etcd; "" for none.

    That host answers with a newer vote. By voting, it shows that it has founded nothing, and gives up the vote of this host.
    """
    has_answered = any(vote.host == voter.founder for vote in counted(voter, votes, now))
    return "" if has_answered or voter.founder in gone else voter.founder


def missing_votes(
    voter: Voter, members: Collection[str], votes: Iterable[Vote], gone: Collection[str], now: int
) -> tuple[str, ...]:
    """The hosts whose votes are missing: before this host may found the cluster, at least one of them must vote for it.

    The result is empty if this host may found the cluster. `members` are all members of the old cluster. The votes of more than
    half of them, this host included, are enough. With fewer votes, every other host must vote for this host or be gone; the
    vote of one host may be without a founder.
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
