"""The game day: generated accidents on real etcd, an administrator who trusts backstay, and a ledger of acknowledged writes.

    make soak PYTEST_ARGS='tests/game_day -k case-017'       one case; a failure prints its transcript
    GAME_DAY_SOURCE=OTHER/src make soak ...                  judges the backstay of another checkout

`cases.py` draws a case, `game.py` plays it, and `referee.py` has the checks. They know backstay only by its command line.
"""

import sys
from pathlib import Path

import pytest

from tests.game_day.cases import Accident, Case, draw, draw_replacement
from tests.game_day.game import play
from tests.game_day.program import Program, loaded
from tests.support.harness.sampling import few
from tests.support.samples.released_program import source_of

pytestmark = pytest.mark.timeout(1800)

CASES, REPLACEMENTS = 300, 8
STORIES = {
    "empty-backups": Case(accidents=(Accident(kind="empty-disk", is_noticed=False),)),
    "reinstalled-host": Case(near="absent", accidents=(Accident(kind="lost-host", writes=2, timers_fire=True),)),
    "missing-key": Case(
        installation="pod",
        has_kubernetes=True,
        first_writes=40,
        accidents=(Accident(kind="empty-disk", writes=25, is_noticed=False), Accident(kind="destroyed-database")),
    ),
    "stray-member": Case(
        installation="pod",
        members=3,
        has_kubernetes=True,
        has_keys=True,
        is_hourly=True,
        names_only_itself=True,
        accidents=(Accident(kind="empty-disk", writes=2, timers_fire=True),),
    ),
    "three-empty-disks": Case(
        members=3,
        names_only_itself=True,
        accidents=(Accident(kind="empty-disk", victims=3, writes=2, timers_fire=True),),
    ),
    "reverted-host": Case(near="absent", accidents=(Accident(kind="reverted-host", writes=25, is_noticed=False),)),
    "hosts-after-a-deletion": Case(
        members=3,
        types_hosts=True,
        near="absent",
        accidents=(Accident(kind="mass-deletion", timers_fire=True, is_noticed=False), Accident(kind="lost-host")),
    ),
    "hosts-with-damaged-values": Case(
        members=3,
        installation="pod",
        types_hosts=True,
        has_kubernetes=True,
        has_backups=False,
        first_writes=8,
        accidents=(Accident(kind="zeroed-page", victims=3),),
    ),
    "finished-queue": Case(keys="finished-queue", near="absent", accidents=(Accident(kind="destroyed-database"),)),
    "finished-queue-on-a-lost-host": Case(
        keys="finished-queue", near="absent", accidents=(Accident(kind="lost-host"),)
    ),
    "finished-queue-after-a-recovery": Case(
        keys="finished-queue",
        near="absent",
        accidents=(Accident(kind="destroyed-database"), Accident(kind="empty-disk")),
    ),
    "queue-finished-on-another-host": Case(
        members=3,
        keys="finished-queue",
        near="absent",
        has_keys=True,
        accidents=(Accident(kind="torn-pages", victims=2),),
    ),
    "leased-keys": Case(members=3, keys="leased", has_backups=False, accidents=(Accident(kind="empty-disk"),)),
    "two-empty-disks": Case(members=3, has_backups=False, accidents=(Accident(kind="two-empty-disks", victims=3),)),
    "hosts-beside-two-new-clusters": Case(
        members=3,
        types_hosts=True,
        names_only_itself=True,
        near="absent",
        accidents=(Accident(kind="two-empty-disks", victims=3),),
    ),
    "newest-data-beside-two-new-clusters": Case(
        members=3,
        names_only_itself=True,
        near="absent",
        has_passwords=True,
        accidents=(Accident(kind="two-empty-disks", victims=3, timers_fire=True),),
    ),
    "locked-archive-before-an-empty-disk": Case(
        near="absent", has_archive=True, accidents=(Accident(kind="empty-disk", writes=25),)
    ),
    "hosts-choose-a-backup": Case(
        members=3,
        types_hosts=True,
        near="absent",
        accidents=(Accident(kind="etcdutl-restore", victims=3, writes=2, timers_fire=True),),
    ),
    "hosts-choose-while-a-copy-is-away": Case(
        members=3,
        types_hosts=True,
        near="silent",
        accidents=(Accident(kind="etcdutl-restore", victims=3, writes=2, timers_fire=True),),
    ),
    "installed-second-etcd": Case(
        has_second_etcd=True, is_second_installed=True, near="absent", accidents=(Accident(kind="empty-disk"),)
    ),
    "firewall": Case(members=3, has_backups=False, firewall="rejects"),
    "firewall-and-passwords": Case(members=3, has_passwords=True, near="absent", firewall="drops"),
    "hosts-behind-a-firewall": Case(
        members=3,
        installation="pod",
        types_hosts=True,
        has_backups=False,
        firewall="drops",
        accidents=(Accident(kind="empty-disk"),),
    ),
    "join-after-lost-logs": Case(
        release="3.5.35",
        members=3,
        has_backups=False,
        accidents=(Accident(kind="lost-log", victims=3, writes=2), Accident(kind="destroyed-database")),
    ),
}
FAULTS_OF_RELEASE = {
    "empty-backups": ["the last backup before a break is gone", "there was no alert"],
    "missing-key": ["nothing is reported as lost", "neither serving nor was offered"],
    "stray-member": ["the running history has no backup", "has stopped a majority"],
}


def faults_of(case: Case, program: Program, directory: Path) -> str:
    try:
        return "\n".join(play(case, program, directory))
    finally:
        sys.stdout.writelines(path.read_text() for path in directory.glob("transcript.txt"))


@pytest.mark.parametrize("number", few(range(CASES), 2), ids="case-{:03}".format)
def test_a_generated_case_has_no_fault(number: int, program: Program, tmp_path: Path) -> None:
    faults = faults_of(draw(number), program, tmp_path)
    assert not faults, faults


@pytest.mark.parametrize("number", few(range(REPLACEMENTS), 1), ids="replacement-{}".format)
def test_a_failed_replacement_of_a_member_has_no_fault(number: int, program: Program, tmp_path: Path) -> None:
    faults = faults_of(draw_replacement(number), program, tmp_path)
    assert not faults, faults


@pytest.mark.parametrize("story", list(STORIES))
def test_a_known_story_has_no_fault(story: str, program: Program, tmp_path: Path) -> None:
    faults = faults_of(STORIES[story], program, tmp_path)
    assert not faults, faults


@pytest.mark.parametrize("story", FAULTS_OF_RELEASE)
def test_the_faults_of_an_earlier_release_are_found(story: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    with loaded(source_of("994594d4", tmp_path_factory.mktemp("released"))) as released:
        faults = faults_of(STORIES[story], released, tmp_path_factory.mktemp(story))
    assert [expected for expected in FAULTS_OF_RELEASE[story] if expected not in faults] == [], faults
