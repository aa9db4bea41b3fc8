"""Of several hosts one founds the recovered cluster, whatever the order of events; and the search would find a rule that fails.

The search asks the same functions as `backstay recover`. See decision 0071.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any

import pytest

from backstay.recover import first_member
from backstay.recover.first_member import NEVER, Vote, Voter
from tests.model.bootstrap_orders import Search, TwoClustersError, search

STATES_OF_THREE = 2_000
"""At least so many: a search that stops early would find nothing."""

counted, missing_votes = first_member.counted, first_member.missing_votes


def test_three_hosts_bootstrap_one_cluster_in_every_order_of_events_and_are_never_stuck() -> None:
    model = Search(3)
    assert model.run() > STATES_OF_THREE
    assert not model.stuck()


@pytest.mark.soak
def test_three_hosts_bootstrap_one_cluster_regardless_of_their_clocks() -> None:
    assert search(3, wrong_clocks=True) > STATES_OF_THREE


def test_five_hosts_bootstrap_one_cluster_in_the_first_events() -> None:
    search(5, events=4)


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_five_hosts_bootstrap_one_cluster_in_every_order_of_events() -> None:
    """These 1.4 million states take a quarter of an hour of processor time."""
    search(5)


def free(voter: Voter, votes: Iterable[Vote], gone: Collection[str], now: int) -> str:
    return ""


def as_released(
    voter: Voter, members: Collection[str], votes: Iterable[Vote], gone: Collection[str], now: int
) -> tuple[str, ...]:
    """A host that stands by agrees with everybody."""
    return tuple(set(members) - {voter.name, *gone, *(vote.host for vote in votes)})


PLANTED: Mapping[str, Mapping[str, Callable[..., Any]]] = {
    "the rule of the first releases": {"missing_votes": as_released, "bound_to": free},
    "a host is free again as soon as it has voted": {"bound_to": free},
    "votes from before the own one count": {
        "counted": lambda voter, votes, now: counted(replace(voter, voted_at=NEVER), votes, now)
    },
    "a founder answers for the old cluster": {
        "counted": lambda voter, votes, now: counted(voter, [replace(vote, has_founded=False) for vote in votes], now)
    },
    "a line for nobody is forgotten": {
        "missing_votes": lambda voter, *rest: missing_votes(replace(voter, is_open=False), *rest)
    },
    "any number may stand by for nobody": {
        "missing_votes": lambda voter, members, votes, gone, now: tuple(
            name
            for name in missing_votes(voter, members, votes, gone, now)
            if name not in {vote.host for vote in votes}
        )
    },
}


@pytest.mark.parametrize("fault", PLANTED)
def test_a_rule_that_fails_is_found(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, function in PLANTED[fault].items():
        monkeypatch.setattr(first_member, name, function)
    with pytest.raises(TwoClustersError):
        search(3)
