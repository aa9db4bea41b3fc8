"""Short lives of an installation (`tests/support/life`). `make soak` has the long ones."""

from pathlib import Path

import pytest

from tests.support.life import events
from tests.support.life.footprint import MARK, faults_of_files
from tests.support.life.plans import ACCIDENTS, ORDINARY, SEEDS, Plan, Setup, draw, fullest_plans
from tests.support.life.promises import live

pytestmark = pytest.mark.timeout(3600)

LIVES = {
    "one-host": Plan(
        setup=Setup(far="bucket", is_encrypted=True), events=("import", "deleted-namespace", "filling-disk")
    ),
    "three-hosts": Plan(setup=Setup(hosts=3, has_passwords=True), events=("destroyed-database",)),
    "upgraded": Plan(setup=Setup(hosts=3, far="bucket"), events=("upgrade",)),
    "maintenance": Plan(setup=Setup(), events=tuple(events.MAINTENANCE)),
    "rolling-maintenance": Plan(setup=Setup(hosts=3), events=tuple(events.MAINTENANCE)),
    "archive-service": Plan(setup=Setup(has_archive=True), events=("lost-spools", "deliberate-recovery")),
}


@pytest.mark.parametrize("name", LIVES)
def test_backstay_keeps_its_promises_in_a_short_life(name: str, tmp_path: Path) -> None:
    live(LIVES[name], tmp_path)


def test_the_fourth_promise_finds_unlisted_files_and_plain_secrets(tmp_path: Path) -> None:
    wrong = ("var/lib/backstay/new", "var/lib/backstay/log/run.log", "var/tmp/.part-1/restored.db", "mnt/nas/file")
    for name in (*wrong, "var/lib/etcd.before-recover-1/member/snap/db"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(MARK)
    faults = list(faults_of_files(tmp_path, is_after_kill=True))
    assert len(faults) == len(wrong) and all(name in str(faults) for name in wrong)


def test_every_pair_that_can_meet_does_so_in_a_long_life() -> None:
    assert (tuple(events.ORDINARY), tuple(events.ACCIDENTS)) == (ORDINARY, ACCIDENTS)
    possible = set().union(*(plan.pairs for plan in fullest_plans()))
    assert set().union(*(draw(seed).pairs for seed in SEEDS)) == possible
