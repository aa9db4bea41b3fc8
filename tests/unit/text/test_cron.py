"""How long a schedule of cron leaves a cluster without a backup."""

from datetime import date, timedelta

import pytest

from backstay.text.cron import interval_of, longest_pause, parse_cron, read_schedule


@pytest.mark.parametrize(
    ("schedule", "pause"),
    [
        ("* * * * *", timedelta(minutes=1)),
        ("@hourly", timedelta(hours=1)),
        ("@every 1h30m", timedelta(minutes=90)),
        ("*/3 1 * * *", timedelta(hours=23, minutes=3)),
        ("0 3 * * mon-fri", timedelta(days=3)),
        ("30 6,18 * * *", timedelta(hours=12)),
        ("0 0 1,15 * sun", timedelta(days=7)),
        ("0 2 * 6 *", timedelta(days=337)),
        ("20 2 * * 0", timedelta(days=7)),
        ("5/20 * * * *", timedelta(minutes=20)),
    ],
)
def test_the_longest_pause_is_that_of_cron(schedule: str, pause: timedelta) -> None:
    assert longest_pause(schedule) == pause


@pytest.mark.parametrize(
    ("schedule", "said"),
    [
        ("H 2 * * *", "`H` is not a valid minute"),
        ("0 mon * * *", "`mon` is not a valid hour"),
        ("0 2 * * fri-mon", "`fri-mon` is not a valid weekday"),
        ("0 2 * * mon2", "`mon2` is not a valid weekday"),
        ("0 4 * * ? *", "use `0 4 * * ?`"),
        ("0 0 4 * * *", "use `0 4 * * *`"),
    ],
)
def test_schedules_that_kubernetes_refuses_are_refused_with_a_reason(schedule: str, said: str) -> None:
    with pytest.raises(ValueError, match=r".") as refused:
        read_schedule(schedule)
    assert said in str(refused.value)


@pytest.mark.parametrize(
    ("text", "interval"),
    [
        ("0 2 * * *", "1d"),
        ("0 9 * * 1-5", "1d"),
        ("*/15 8-18 * * *", "15m"),
        ("0 */6 * * *", "6h"),
        ("* * * * *", "1m"),
        ("@daily", "1d"),
        ("@every 6h", "6h"),
        ("02:00", "1d"),
        ("03:00-05:00", "1d"),
        ("3am", "1d"),
        ("*-*-* 02:00:00", "1d"),
        ("0 0 30 2 *", ""),
        ("7 Tage", ""),
        ("", ""),
    ],
)
def test_a_schedule_has_a_usual_interval(text: str, interval: str) -> None:
    assert interval_of(text) == interval


def test_a_start_before_a_backup_is_due_makes_none() -> None:
    assert longest_pause("@every 45m", timedelta(minutes=53)) == timedelta(minutes=90)
    assert longest_pause("0 5,17 * * *", timedelta(hours=23)) == timedelta(days=1)


@pytest.mark.parametrize(("typed", "weekdays"), [("7", "0"), ("5-7", "0,5,6"), ("1,7", "0,1")])
def test_sunday_is_written_as_kubernetes_needs_it(typed: str, weekdays: str) -> None:
    assert read_schedule(f"0 2 * * {typed}") == f"0 2 * * {weekdays}"


@pytest.mark.parametrize("weekdays", ["*/7", "*/2,7", "*,5-7", "7,*/2", "1-7/2", "7"])
def test_rewriting_sunday_preserves_the_days_of_a_schedule(weekdays: str) -> None:
    cron = parse_cron(f"0 0 1 * {weekdays}")
    assert cron.is_either == (not weekdays.startswith("*"))
    assert cron.matches(date(2026, 11, 8)) == cron.is_either  # a Sunday, but not the first of a month
    assert cron.matches(date(2026, 11, 1))
