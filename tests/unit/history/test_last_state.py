"""Which revision is the last one before a mass deletion."""

import pytest

from backstay.history.mass_deletion import last_state

TIMER = {120 * run: 10 * run for run in range(1, 100)}
SERVICE = {second: 10 * second for second in range(1, 100)}


@pytest.mark.parametrize(
    ("deletions", "seconds", "revision"),
    [
        pytest.param([15, *range(500, 540)], TIMER, 499, id="an everyday deletion before it"),
        pytest.param([*range(500, 540), 900], TIMER, 499, id="an everyday deletion after it"),
        pytest.param([15, *range(500, 540)], SERVICE, 14, id="a short pause"),
        pytest.param([15, *range(500, 540)], {}, 14, id="unknown times"),
        pytest.param([*range(15, 25), *range(500, 540)], TIMER, 14, id="two large steps"),
        pytest.param([*range(15, 900, 30)], TIMER, 14, id="one key after the other"),
    ],
)
def test_only_a_few_deletions_before_a_pause_are_no_part_of_it(
    deletions: list[int], seconds: dict[int, int], revision: int
) -> None:
    assert last_state([(2, deleted) for deleted in deletions], seconds) == (revision, len(deletions))
