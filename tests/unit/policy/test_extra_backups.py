"""An extra backup stays for seven days, and takes the place of no other backup."""

import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from backstay.policy import plain_retention
from backstay.policy.deletions import is_within_allowance
from backstay.policy.retention.decide import Kept, decide, fading_points
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import DAY, DEFAULT, EXTRA_KEPT, Count, Policy

BEGIN = datetime(2026, 3, 1, 2, tzinfo=UTC)
NOW = BEGIN + 40 * DAY
POINTS = [
    Point("a" * 16, number + 1, "etcd", BEGIN + number * timedelta(hours=8), is_extra=number % 3 > 0)
    for number in range(121)
]
NIGHTLY = [point for point in POINTS if not point.is_extra]
YOUNG_EXTRA = [point for point in POINTS if point.is_extra and NOW - point.signed <= EXTRA_KEPT]
POLICIES = pytest.mark.parametrize(
    "policy",
    [Policy((), DAY, counts=(Count("daily", 3), Count("monthly", 2))), Policy((), DAY, minimum_points=5)],
    ids=["counts", "last"],
)


@POLICIES
def test_the_nightly_backups_stay_as_before_and_the_extra_ones_for_seven_days(policy: Policy) -> None:
    decision = decide(POINTS, NOW, policy)
    assert set(decision.keep) == {*decide(NIGHTLY, NOW, policy).keep, *YOUNG_EXTRA}
    assert not set(fading_points(decision)) & set(YOUNG_EXTRA)


def test_a_policy_that_keeps_every_backup_for_longer_keeps_the_extra_ones_too() -> None:
    assert not decide(POINTS, NOW, replace(DEFAULT, all_within=60 * DAY)).drop


def test_the_last_nightly_backup_before_the_recent_ones_stays_although_an_extra_one_follows_it() -> None:
    decision = decide(POINTS, NOW, Policy((), 7 * DAY, counts=(Count("daily", 3),)))
    older = [NOW - point.signed for point in decision.keep if NOW - point.signed > 7 * DAY]
    assert older == [8 * DAY, 7 * DAY + timedelta(hours=8)]


@POLICIES
def test_a_tag_keeps_the_same_backups_and_a_forged_one_costs_none(policy: Policy) -> None:
    unsigned = [replace(point, is_extra=False) for point in POINTS]

    def kept(tagged: list[Point]) -> set[str]:
        return {point.id for point in decide(unsigned, NOW, policy, Kept(extra={one.id for one in tagged})).keep}

    assert kept([point for point in POINTS if point.is_extra]) >= {one.id for one in decide(POINTS, NOW, policy).keep}
    for count in (1, 30, 100, len(POINTS)):
        assert kept(random.Random(count).sample(POINTS, count)) >= kept([])


@pytest.mark.parametrize("days", [2, 30])
def test_plain_files_follow_the_same_rule(days: int) -> None:
    def kept(points: list[Point]) -> set[str]:
        files = (plain_retention.BackupFile(one.id, one.signed, good=True, is_extra=one.is_extra) for one in points)
        return set(plain_retention.decide(files, NOW, plain_retention.Retention(days * DAY)).keep)

    assert kept(POINTS) == kept(NIGHTLY) | {point.id for point in YOUNG_EXTRA}


def test_in_a_week_of_deletions_the_young_never_use_up_the_allowance_of_the_old() -> None:
    made: list[datetime] = []
    for number in range(7 * 200):
        now = BEGIN + number * DAY / 200
        if is_within_allowance(2 * DAY if number % 5 == 0 else DAY / 24, made, now):
            made.append(now)
        assert is_within_allowance(8 * DAY, made, now)
    assert 7 * 12 < len(made) <= 7 * 24
