"""Ninety days of every tier with every kind of outage, many times over."""

import pytest

from backstay.policy.tiers import BUILT_IN
from tests.support.backups.automation_promises import check_life, outages_of
from tests.support.backups.days import DAY, SimulatedClock

END = 90 * DAY


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("tier", list(BUILT_IN))
def test_ninety_days_with_outages_keep_the_promises(tier: str, seed: int) -> None:
    check_life(SimulatedClock(outages_of(BUILT_IN[tier], END, seed=seed), seed=seed), BUILT_IN[tier], END)
