"""Counts such as `keep_daily = 7` keep what a calendar says, whenever backups pause, and whatever another lineage claims."""

import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from backstay.config.parser import read
from backstay.policy import plain_retention
from backstay.policy.retention.decide import decide
from backstay.policy.retention.expiry import kept_until
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import Policy

BEGIN, DAY, ZONE = datetime(2026, 1, 10, 23, 30, tzinfo=UTC), timedelta(days=1), ZoneInfo("Europe/Berlin")


def policy_of(lines: str) -> Policy:
    return (
        read(f'[tiers.own]\nlike = "production"\ntimezone = "{ZONE}"\n{lines}'.encode())
        .require("")
        .tiers["own"]
        .retention
    )


USUAL = policy_of("keep_daily = 7\nkeep_weekly = 4\nkeep_monthly = 6")


def by_calendar(times: list[datetime]) -> set[datetime]:
    kept = set[datetime]()
    for form, number in (("%Y-%m-%d", 7), ("%G-%V", 4), ("%Y-%m", 6)):
        last = {f"{time.astimezone(ZONE):{form}}": time for time in times}
        kept |= set(list(last.values())[-number:])
    return kept if len({time.astimezone(ZONE).month for time in times}) >= 6 else kept | {times[0]}


@pytest.mark.extended(after=2)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_pruning_each_night_keeps_what_the_calendar_says_and_for_as_long_as_predicted(seed: int) -> None:
    chance, made, points = random.Random(seed), list[datetime](), list[Point]()
    promised: dict[str, datetime] = {}
    for night in range(300):
        if chance.random() < seed / 5:
            continue
        made.append(now := BEGIN + night * DAY + timedelta(seconds=chance.uniform(0, 60)))
        decision = decide([*points, Point("a", night, "prod", now)], now, USUAL)
        assert all(now >= promised.get(point.id, now) for point in decision.drop)
        promised |= {name: max(end, promised.get(name, end)) for name, end in kept_until(decision, USUAL).items()}
        points = list(decision.keep)
        assert {point.signed for point in points} == by_calendar(made)


def test_a_lineage_with_false_backups_displaces_no_true_one() -> None:
    true = [Point("a", night, "prod", BEGIN + night * DAY) for night in range(200)]
    now = true[-1].signed + timedelta(minutes=5)
    false = [Point("b", number, "prod", now - number * timedelta(hours=5), parent="a") for number in range(1000)]
    false = [replace(point, sequence=1000 - point.sequence) for point in false]
    assert set(decide(true, now, USUAL).keep) <= set(decide([*true, *false], now, USUAL).keep)


@pytest.mark.parametrize(
    ("lines", "hours", "count"),
    [("keep_last = 5", 24, 5), ('keep = ["1h:2d", "1d:10d"]', 1, 58), ('keep = "3d"\nkeep_weekly = 4', 24, 8)],
)
def test_the_other_forms_keep_about_what_they_name(lines: str, hours: int, count: int) -> None:
    points = [Point("a", number, "prod", BEGIN + timedelta(hours=number * hours)) for number in range(60 * 24 // hours)]
    assert len(decide(points, points[-1].signed, policy_of(lines)).keep) == pytest.approx(
        count, abs=hours == 1 or count == 8
    )


def test_plain_files_have_the_same_policy() -> None:
    times = [BEGIN + night * DAY for night in range(200)]
    files = [plain_retention.BackupFile(time.isoformat(), time, good=True) for time in times]
    retention = plain_retention.Retention(USUAL.all_within, USUAL.minimum_points, policy=USUAL)
    assert set(plain_retention.decide(files, times[-1], retention).keep) == {
        time.isoformat() for time in by_calendar(times)
    }
