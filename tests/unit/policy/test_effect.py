"""What `config init` and `config explain` say of a tier is what its schedule and its retention do."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.config.parser import read
from backstay.policy.effect import backups_a_day, burst_warning, describe_kept, describe_starts, kept_backups
from backstay.policy.retention.decide import decide
from backstay.policy.retention.points import Point
from backstay.policy.tiers import Tier

NOW = datetime(2030, 1, 1, 14, 30, tzinfo=UTC)


def tier_of(schedule: str, kept: str = "keep_daily = 7") -> Tier:
    text = f'[tiers.own]\nschedule = "{schedule}"\nrto = "1h"\n{kept}\n'
    return read(text.encode()).require("backstay.toml").tiers["own"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("schedule", "kept", "days"),
    [
        ("*/10 * * * *", "keep_last = 5", 3),
        ("02:00", "keep_daily = 7\nkeep_weekly = 4\nkeep_monthly = 6", 400),
        ("0 */6 * * *", 'keep = "30d"', 60),
        ("0 * * * *", 'keep = ["1h:2d", "1d:30d"]', 40),
        ("0 3 * * 0", "keep_daily = 7", 200),
    ],
)
def test_the_number_of_kept_backups_is_about_what_retention_keeps(schedule: str, kept: str, days: int) -> None:
    tier, times = tier_of(schedule, kept), [NOW]
    while times[-1] < NOW + timedelta(days=days):
        times.append(tier.schedule.after(times[-1]))
    points = [Point("a", number, "prod", time) for number, time in enumerate(times[1:], 1)]
    staying = len(points) - len(decide(points, times[-1], tier.retention).drop)
    assert kept_backups(tier.retention, backups_a_day(tier)) == pytest.approx(staying, rel=0.05, abs=2)


def test_the_last_five_of_a_short_schedule_are_a_whole_day() -> None:
    assert (
        describe_kept(tier_of("*/2 * * * *", "keep_last = 5"))
        == "the last 5, plus all from the last 24 h (about 720 backups)"
    )


def test_a_schedule_that_runs_in_bursts_shows_that() -> None:
    slip = tier_of("* */5 * * *")
    assert describe_starts(slip, NOW) == "300 a day; next: 15:00, 15:01, 15:02 UTC"
    assert "`0 */5 * * *`" in burst_warning(slip)
    assert [burst_warning(tier_of(schedule)) for schedule in ("0 */5 * * *", "* * * * *", "02:00")] == ["", "", ""]
