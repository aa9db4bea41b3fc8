"""Ensures that only one host bootstraps the recovered cluster (see decision 0071).

The hosts choose that host by voting. To cast a vote, the operator puts a host on standby with
`recover --stand-by --for HOST`. The command prints the vote, and the operator passes it to the chosen host with
`--seen`.

* `bound_to` returns the host that this host has voted for. This host must wait for the chosen host until that host
  casts a newer vote itself or is declared lost.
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
    """A host's consent for another host to bootstrap the recovered cluster. It is printed when the host goes on
    standby.

    * `founder`: the chosen host, or empty if none was specified.
    * `at`: the Unix time of the vote. A host's votes have increasing timestamps even if its clock is set back.
    * `has_founded`: true if the voting host already belongs to a recovered cluster. Its vote then does not count
      towards recovering the old cluster.
    """

    host: str
    founder: str
    at: int
    has_founded: bool = False


@dataclass(frozen=True, slots=True)
class Voter:
    """This host's own vote on which host bootstraps the recovered cluster.

    * `voted_at`: the time of its last vote or recovery.
    * `founder`: the host that it voted for, if any.
    * `is_open`: true if it has gone on standby without specifying a host. Any other host can use such an open vote.
    """

    name: str
    voted_at: int = NEVER
    founder: str = ""
    is_open: bool = False


def counted(voter: Voter, votes: Iterable[Vote], now: int) -> Iterator[Vote]:
    """Yield the other hosts' valid votes, whichever host they were cast for. A vote is valid only if it has not
    expired, is newer than this host's own last vote and does not come from a cluster that has already been recovered.
    """
    # New votes are dated after the last recovery even if the clocks have been set back. Advance `now` to match, so that
    # these votes are not rejected as being too far in the future.
    now = max(now, voter.voted_at)
    for vote in votes:
        is_valid = abs(now - vote.at) <= VALID_SECONDS
        if is_valid and vote.at > voter.voted_at and not vote.has_founded:
            yield vote


def bound_to(voter: Voter, votes: Iterable[Vote], gone: Collection[str], now: int) -> str:
    """Return the host that this host has agreed to let bootstrap the recovered cluster, or an empty string if no such
    agreement (vote) is in effect.

    While the vote is in effect, this host must not bootstrap a cluster, vote for another host or start its old etcd.
    The vote lapses if the chosen host is declared lost. It also lapses if the chosen host casts a newer vote itself,
    which shows that it has not bootstrapped a cluster.
    """
    has_answered = any(vote.host == voter.founder for vote in counted(voter, votes, now))
    return "" if has_answered or voter.founder in gone else voter.founder


def missing_votes(
    voter: Voter, members: Collection[str], votes: Iterable[Vote], gone: Collection[str], now: int
) -> tuple[str, ...]:
    """Return the hosts whose consent (vote) this host is still missing, or an empty tuple if it may bootstrap the
    recovered cluster. Not all of the returned hosts may need to vote.

    `members` lists all members of the old cluster. Normally, a majority of them is sufficient, counting this host.

    A majority is not sufficient if this host has gone on standby without specifying a host, because any other host
    could use that open vote. Every other host must then have voted for this host or been declared lost, except that one
    of them may have cast an open vote instead.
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
