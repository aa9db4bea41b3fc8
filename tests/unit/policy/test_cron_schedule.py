"""A schedule starts once for each time that it names, in every zone and on every day of the year."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise
from zoneinfo import ZoneInfo

import pytest

from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.schedule import Run, Why, next_run

BEGIN = datetime(2026, 1, 1, tzinfo=UTC)
ZONES = ("UTC", "Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu")


def starts_of_a_year(schedule: CronSchedule) -> list[datetime]:
    starts = [schedule.after(BEGIN)]
    while (following := schedule.after(starts[-1])) < starts[0] + timedelta(days=365):
        starts.append(following)
    return starts


@pytest.mark.parametrize("zone", ZONES)
@pytest.mark.parametrize("time", ["00:00", "02:00", "02:30", "23:30"])
def test_a_daily_schedule_starts_once_a_day_and_keeps_its_rpo(time: str, zone: str) -> None:
    schedule = CronSchedule.parse(time, ZoneInfo(zone))
    starts = starts_of_a_year(schedule)
    assert len(starts) == 365
    assert (
        sum(f"{start.astimezone(schedule.zone):%H:%M}" != time for start in starts) <= 1
    )  # the time that does not exist
    assert max(later - earlier for earlier, later in pairwise(starts)) == schedule.longest_pause < schedule.rpo


@pytest.mark.parametrize("day", [datetime(2026, 3, 28, tzinfo=UTC), datetime(2026, 10, 24, tzinfo=UTC)])
def test_an_hourly_schedule_starts_every_hour_while_the_clocks_change(day: datetime) -> None:
    schedule = CronSchedule.parse("15 * * * *", ZoneInfo("Europe/Berlin"))
    hours = [day + timedelta(hours=hour) for hour in range(48)]
    assert [schedule.after(hour) - hour for hour in hours] == [timedelta(minutes=15)] * 48


@pytest.mark.parametrize(
    ("text", "shortest", "rpo"),
    [
        ("0 2 * * *", 24, 25),
        ("0 9,17 * * *", 8, 17),
        ("0 2 * * 1-5", 24, 73),
        ("0 2 * * 7", 168, 169),
        ("@hourly", 1, 1.1),
    ],
)
def test_the_rpo_follows_from_the_longest_pause(text: str, shortest: float, rpo: float) -> None:
    schedule = CronSchedule.parse(text)
    assert (schedule.shortest_pause, schedule.rpo) == (timedelta(hours=shortest), timedelta(hours=rpo))


def test_missed_runs_are_made_up_once() -> None:
    schedule, day = CronSchedule.parse("02:00"), timedelta(days=1)
    runs, back = [Run(BEGIN, BEGIN, good=True)], BEGIN + 7.5 * day
    assert next_run(day, schedule.rpo, runs, back, scheduled=schedule.after).due(back)
    following = next_run(day, schedule.rpo, [*runs, Run(back, back, good=True)], back, scheduled=schedule.after)
    assert (following.start, following.why) == (BEGIN + 8 * day + timedelta(hours=2), Why.SCHEDULE)
