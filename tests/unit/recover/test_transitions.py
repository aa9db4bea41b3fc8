"""No state of a recovery is a dead end, and a rollback never turns back into a recovery."""

import pytest

from backstay.recover.states import IN_ROLLBACK, TRANSITIONS, State


def reachable(start: State) -> set[State]:
    following = {target for (state, _), target in TRANSITIONS.items() if state is start}
    return {start}.union(*map(reachable, following))


def test_every_state_can_be_reached() -> None:
    assert reachable(State.RUNNING) | reachable(State.STOPPING) == set(State)


@pytest.mark.parametrize("state", [state for state in State if state is not State.STARTED_AGAIN])
def test_a_rollback_is_always_possible(state: State) -> None:
    assert State.ROLLED_BACK in reachable(state)


def test_a_rollback_only_leads_to_its_end() -> None:
    assert set().union(*map(reachable, IN_ROLLBACK)) == {*IN_ROLLBACK, State.ROLLED_BACK, State.STARTED_AGAIN}
