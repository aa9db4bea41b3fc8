"""When a timer restarts its archive, and which room it leaves."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.policy.archive import is_abandoned, may_restart
from backstay.policy.backup_room import days_kept, room_for_backups, room_for_plain_backups
from backstay.policy.retention.policy import DAY, Count, Policy


def test_a_lasting_fault_costs_at_most_eight_snapshots_in_any_day_and_never_ends_them() -> None:
    made: list[datetime] = []
    for minute in range(0, 5 * 24 * 60, 2):
        now = datetime(2026, 11, 25, tzinfo=UTC) + timedelta(minutes=minute)
        if may_restart(made, now):
            made.append(now)
    assert all(ninth - first >= DAY for first, ninth in zip(made, made[8:], strict=False))
    assert len(made) >= 5 * 5


@pytest.mark.parametrize(
    ("archived", "revisions", "abandoned"),
    [
        (361, [1, 2, 3, 4], False),
        (241, [1, 2, 3, 4], False),
        (230, [1, 2, 3, 4], False),
        (121, [1, 2, 3, 4], True),
        (-9000, [1, 1, 1, 1], False),
        (-9000, [1, 1, 1, 2], False),
        (-9000, [1, 1, 2, 2], True),
        (30, [1, 2, 2, 2], False),
        (-9000, [1], False),
    ],
    ids=[
        "just-now",
        "last-run",
        "early-clock",
        "missed-a-run",
        "quiet",
        "new-change",
        "old-change",
        "other-phase",
        "first",
    ],
)
def test_only_a_change_that_has_waited_for_a_run_shows_a_stopped_host(
    archived: int, revisions: list[int], abandoned: bool
) -> None:
    assert is_abandoned(archived, [(120 * number, revision) for number, revision in enumerate(revisions)]) is abandoned


@pytest.mark.parametrize(("stored", "more"), [(0, 0), (1, 10), (9, 5), (13, 3)])
def test_the_room_for_backups_shrinks_as_the_rules_fill_up(stored: int, more: int) -> None:
    policy = Policy((), counts=(Count("daily", 7), Count("weekly", 4)))
    assert room_for_backups(days_kept(policy), [100] * stored, 7 * DAY) == 100 * more


@pytest.mark.parametrize(
    ("hours_apart", "stored", "more"), [(24, 0, 0), (24, 1, 10), (24, 9, 5), (24, 11, 3), (12, 2, 17), (12, 22, 3)]
)
def test_plain_files_need_room_for_every_backup_of_a_day(hours_apart: int, stored: int, more: int) -> None:
    first = datetime(2027, 1, 1, tzinfo=UTC)
    files = [(first + timedelta(hours=hours_apart * number), 100) for number in range(stored)]
    assert room_for_plain_backups(11, files, 7 * DAY) == 100 * more
