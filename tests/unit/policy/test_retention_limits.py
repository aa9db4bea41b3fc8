"""The limits of retention: what is exactly as old, as many or as small as a rule says."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from backstay.policy.retention import decide as reasons
from backstay.policy.retention.decide import Decision, decide
from backstay.policy.retention.guards import YOUNG, Guard, Reach, guards_of
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import Policy, Rule

NOW = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)
DAY, HOUR, SECOND = timedelta(days=1), timedelta(hours=1), timedelta(seconds=1)
POLICY = Policy((Rule.parse("1h:7d"),), 2 * DAY, 1, 3 * DAY, 4 * DAY)


def points(*ages: timedelta, lineage: str = "a") -> list[Point]:
    """Points of one lineage that are so old, oldest first."""
    return [Point(lineage, number, "prod", NOW - age, verified=3) for number, age in enumerate(ages, 1)]


@pytest.mark.parametrize(
    ("reason", "limit", "holds"),
    [
        (reasons.WITHIN, 2 * DAY, (True, True, False)),
        (reasons.MINIMUM_SPAN, 3 * DAY, (False, True, True)),
        (reasons.OLDEST, 7 * DAY, (True, False, False)),
        ("every 1h for 7d", 7 * DAY, (True, False, False)),
    ],
)
def test_a_reason_holds_for_a_point_younger_than_its_limit_as_old_or_older(
    reason: str, limit: timedelta, holds: tuple[bool, ...]
) -> None:
    ages = (limit - SECOND, limit, limit + SECOND)
    found = (decide(points(age, timedelta(0)), NOW, POLICY).reasons["a-1"] for age in ages)
    assert tuple(reason in each for each in found) == holds


def test_the_newest_backup_before_a_limit_is_kept() -> None:
    decision = decide(points(30 * DAY, 20 * DAY, 10 * DAY, 2 * DAY, timedelta(0)), NOW, POLICY)
    assert [each.sequence for each in decision.drop] == [1, 2]
    assert set(decision.reasons["a-3"]) == {reasons.BEFORE_WINDOW, reasons.MINIMUM_SPAN}


@pytest.mark.parametrize(("age", "is_kept"), [(4 * DAY - SECOND, True), (4 * DAY, False)])
def test_the_newest_point_of_a_lineage_that_ended_is_kept_for_its_grace(age: timedelta, is_kept: bool) -> None:
    ended = points(age + HOUR, age, lineage="old")
    found = decide([*ended, *points(timedelta(0))], NOW, POLICY).reasons
    assert (reasons.LINEAGE in found["old-2"], reasons.LINEAGE in found["old-1"]) == (is_kept, False)


def test_a_point_of_this_moment_is_not_from_the_future() -> None:
    found = decide(points(DAY, timedelta(0)), NOW, POLICY).reasons["a-2"]
    assert reasons.FUTURE not in found and reasons.MINIMUM_POINTS in found


def test_the_lowest_level_of_verification_is_better_than_none() -> None:
    old, *others = (replace(each, verified=-1) for each in points(900 * DAY, 899 * DAY, 30 * DAY, timedelta(0)))
    decision = decide([replace(old, verified=0), *others], NOW, POLICY)
    assert decision.reasons["a-1"] == (reasons.VERIFIED,)
    assert [each.sequence for each in decision.drop] == [2]


def kept(*keys: int | None, verified: int = 3, oldest: timedelta = 30 * DAY) -> Decision:
    """An old point, and points of the last hours with so many keys, the last of them of this moment."""
    first, *others, head = points(oldest, *(number * HOUR for number in reversed(range(len(keys)))))
    *counts, last = keys
    others = [replace(each, keys=count) for each, count in zip(others, counts, strict=True)]
    return decide([first, *others, replace(head, keys=last, verified=verified)], NOW, POLICY)


def guards_of_fading(decision: Decision, before: Reach | None = None) -> tuple[Guard, ...]:
    """The guards, if the oldest point loses its history."""
    assert not decision.drop
    promise = Reach(7 * DAY, DAY)
    return guards_of(decision, NOW, promise=promise, before=before, verified_enough=3, fading=decision.points[:1])


@pytest.mark.parametrize(
    ("keys", "has_shrunk"),
    [
        ((100, 50), False),
        ((100, 49), True),
        ((49,), False),
        ((1, 100, 49), True),
        ((1, 100, 60), False),
        ((1000, 10, 9), False),
        ((100, None, 49), True),
    ],
)
def test_a_head_with_less_than_half_of_the_keys_before_it_has_shrunk(
    keys: tuple[int | None, ...], has_shrunk: bool
) -> None:
    assert guards_of_fading(kept(*keys)) == ((Guard.HEAD_SHRANK,) if has_shrunk else ())


def test_the_head_must_be_verified_even_if_it_is_of_this_moment() -> None:
    assert guards_of_fading(kept(1, 1, verified=2)) == (Guard.HEAD_UNVERIFIED,)


def test_a_point_is_young_for_a_day() -> None:
    assert YOUNG == DAY
    assert guards_of_fading(kept(1, 1, oldest=DAY)) == ()
    assert guards_of_fading(kept(1, 1, oldest=DAY - SECOND)) == (Guard.YOUNG_POINTS,)


def test_a_history_that_is_promised_for_as_long_as_before_is_not_reduced() -> None:
    assert guards_of_fading(kept(1, 1), Reach(7 * DAY, DAY)) == ()
    assert guards_of_fading(kept(1, 1), Reach(7 * DAY, DAY + SECOND)) == (Guard.HISTORY_REDUCED,)
