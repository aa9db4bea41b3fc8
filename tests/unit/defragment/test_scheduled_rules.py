"""The decisions of a scheduled defragmentation."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.last_defragmentation import due_start
from backstay.config.parser import load
from backstay.defragment.plan import Round, Turn
from backstay.defragment.rules import (
    DiskSpace,
    Rules,
    Skip,
    reason_to_skip,
    require_safe,
    transfers_leadership,
    waits_for_leader,
)
from backstay.etcd.connection_options import Endpoint
from backstay.policy.cron_schedule import CronSchedule

MB = 1_000_000
RULES = Rules(threshold=0.3, accepts_pause=False)
MEMBER = Turn(Endpoint.parse("http://127.0.0.1:2379"), "one", is_leader=False, size=100 * MB, in_use=50 * MB)
SUNDAY = datetime(2027, 1, 10, 3, tzinfo=UTC)
CONFIGURATION = """
[repositories.near]
location = "/mnt/backups"
[tiers.nightly]
schedule = "02:00"
timezone = "Europe/Berlin"
keep = "7d"
[clusters.etcd]
endpoints = ["http://127.0.0.1:2379"]
tier = "nightly"
repositories = ["near"]
"""


@pytest.mark.parametrize("members", [1, 2, 3, 5])
@pytest.mark.parametrize("accepts_pause", [False, True])
@pytest.mark.parametrize("has_alarm", [False, True])
def test_a_round_needs_no_alarm_and_three_voters_unless_the_pause_is_accepted(
    members: int, accepts_pause: bool, has_alarm: bool
) -> None:
    planned = Round((MEMBER,) * members, 1, has_no_space=False, has_alarm=has_alarm)
    rules = RULES._replace(accepts_pause=accepts_pause)
    if has_alarm or (members < 3 and not accepts_pause):
        with pytest.raises(errors.DefragmentRefused, match="alarm" if has_alarm else "three voting"):
            require_safe(planned, rules)
    else:
        require_safe(planned, rules)


@pytest.mark.parametrize(
    ("size", "in_use", "space", "members", "expected"),
    [
        (100, 70, DiskSpace.ENOUGH, 3, None),
        (100, 71, DiskSpace.ENOUGH, 3, Skip.LITTLE_TO_RECLAIM),
        (10, 1, DiskSpace.ENOUGH, 3, Skip.LITTLE_TO_RECLAIM),
        (100, 90, DiskSpace.LACKING, 3, Skip.LITTLE_TO_RECLAIM),
        (100, 50, DiskSpace.LACKING, 3, Skip.NO_SPACE),
        (100, 50, DiskSpace.UNKNOWN, 2, None),
        (100, 50, DiskSpace.UNKNOWN, 1, Skip.UNKNOWN_DISK),
        (100, 50, DiskSpace.ENOUGH, 1, None),
    ],
)
def test_which_members_are_skipped(
    size: int, in_use: int, space: DiskSpace, members: int, expected: Skip | None
) -> None:
    turn = replace(MEMBER, size=size * MB, in_use=in_use * MB)
    assert reason_to_skip(turn, space, RULES, members=members) is expected


def test_only_a_busy_leader_with_a_known_disk_keeps_its_leadership() -> None:
    assert transfers_leadership(10, must_follow=False)
    assert transfers_leadership(1000, must_follow=True)
    assert not transfers_leadership(1000, must_follow=False)


def test_the_host_of_the_leader_has_a_head_start() -> None:
    early = timedelta(minutes=1)
    assert waits_for_leader(early, leader=DiskSpace.UNKNOWN, has_local_member=True)
    assert not waits_for_leader(timedelta(minutes=5), leader=DiskSpace.UNKNOWN, has_local_member=True)
    assert not waits_for_leader(early, leader=DiskSpace.ENOUGH, has_local_member=True)
    assert not waits_for_leader(early, leader=DiskSpace.UNKNOWN, has_local_member=False)


@pytest.mark.parametrize(("minutes", "is_due"), [(-1, False), (0, True), (59, True), (60, False), (600, False)])
def test_a_round_starts_once_and_only_within_an_hour(minutes: int, is_due: bool) -> None:
    schedule = CronSchedule.parse("0 3 * * 0")
    now = SUNDAY + timedelta(minutes=minutes)
    assert due_start(schedule, None, now) == (SUNDAY if is_due else None)
    assert due_start(schedule, SUNDAY, now) is None


def test_of_several_times_within_the_hour_the_last_one_is_due() -> None:
    now = SUNDAY + timedelta(minutes=25)
    assert due_start(CronSchedule.parse("*/10 * * * *"), SUNDAY, now) == SUNDAY + timedelta(minutes=20)


def test_the_schedule_has_the_zone_of_the_tier_and_the_other_settings_need_it(tmp_path: Path) -> None:
    file = tmp_path / "backstay.toml"
    file.write_text(CONFIGURATION + 'defragment = "0 4 * * 0"\n')
    schedule = load(file).clusters["etcd"].defragment
    assert schedule is not None
    assert schedule.after(SUNDAY - timedelta(hours=1)) == SUNDAY
    file.write_text(CONFIGURATION + "defragment_accept_pause = true\n")
    with pytest.raises(errors.ConfigurationInvalid, match="`defragment` is missing"):
        load(file)
