"""A wait looks at least once, looks again at its deadline, and always ends."""

import pytest
from hypothesis import given, strategies

from backstay.runtime.wait import poll, wait_until
from tests.support.harness.running_clock import RunningClock


@given(timeout=strategies.integers(0, 50), interval=strategies.integers(1, 70))
def test_the_last_look_is_at_the_deadline(timeout: int, interval: int) -> None:
    looks = list(poll(RunningClock(), timeout=timeout, interval=interval))
    assert looks == [*range(0, timeout, interval), timeout]


@pytest.mark.parametrize(("ready_at", "is_met", "waited"), [(0, True, 0), (3, True, 3), (5, True, 5), (6, False, 5)])
def test_a_wait_ends_with_its_condition_or_its_deadline(ready_at: int, is_met: bool, waited: int) -> None:
    clock = RunningClock()
    assert wait_until(lambda: clock.seconds >= ready_at, clock, timeout=5, interval=1) is is_met
    assert clock.seconds == waited
