"""Two short lives of an installation (`tests/support/life`). `make soak` has the long ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.life import events
from tests.support.life.plans import ACCIDENTS, ORDINARY, SEEDS, Plan, Setup, draw, fullest_plans
from tests.support.life.promises import live

pytestmark = pytest.mark.timeout(1800)

LIVES = {
    "one-host": Plan(setup=Setup(far="bucket", is_encrypted=True), events=("import", "deleted-namespace")),
    "three-hosts": Plan(setup=Setup(hosts=3, has_passwords=True), events=("destroyed-database",)),
}


@pytest.mark.parametrize("name", LIVES)
def test_backstay_keeps_its_promises_in_a_short_life(name: str, tmp_path: Path) -> None:
    live(LIVES[name], tmp_path)


def test_every_pair_that_can_meet_does_so_in_a_long_life() -> None:
    assert (tuple(events.ORDINARY), tuple(events.ACCIDENTS)) == (ORDINARY, ACCIDENTS)
    possible = set().union(*(plan.pairs for plan in fullest_plans()))
    assert set().union(*(draw(seed).pairs for seed in SEEDS)) == possible
