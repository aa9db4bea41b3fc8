"""A time as people and programs write it."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.text.time_syntax import NotYetToday, Span, lacks_zone, read_relative, read_time

MOMENT = datetime(2026, 10, 1, 17, tzinfo=UTC)
SECOND = timedelta(seconds=1)


@pytest.mark.parametrize(
    ("text", "length"),
    [
        ("2026-10-01T17:00", timedelta(minutes=1)),
        ("2026-10-01 17:00:00", SECOND),
        ("2026-10-01T17:00:00Z", SECOND),
        ("2026-10-01T19:00:00+02:00", SECOND),
        ("2026-10-01T19:00:00+0200", SECOND),
        ("2026-10-01 19:00:00+02", SECOND),
        ("2026-10-01T13:30:00-03:30", SECOND),
        ("2026-10-01 19:00:00 +0200 CEST", SECOND),
        ("2026-10-01T17:00:00.000Z", timedelta(milliseconds=1)),
        ("2026-10-01T17:00:00.000000000Z", timedelta(microseconds=1)),
        ("Thu, 01 Oct 2026 19:00:00 +0200", SECOND),
        ("2026/10/01 17:00", timedelta(minutes=1)),
        ("01.10.2026 17:00", timedelta(minutes=1)),
        ("Thu Oct  1 17:00:00 UTC 2026", SECOND),
        ("Thu Oct  1 05:00:00 PM UTC 2026", SECOND),
        ("Thu Oct 1 19:00:00 2026 +0200", SECOND),
        ("Thu 2026-10-01 17:00:00 UTC", SECOND),
        ("2026-10-01 at 5pm", timedelta(minutes=1)),
        ("October 1, 2026 17:00", timedelta(minutes=1)),
        ("1 Oct 2026 5:00 pm", timedelta(minutes=1)),
    ],
)
def test_the_same_time_is_read_from_every_spelling(text: str, length: timedelta) -> None:
    assert read_time(text) == Span(MOMENT, length)


def test_a_day_and_an_hour_are_all_of_it() -> None:
    assert read_time("2026-10-01") == Span(MOMENT.replace(hour=0), timedelta(days=1))
    assert read_time("2026-10-01T17") == Span(MOMENT, timedelta(hours=1))


@pytest.mark.parametrize("text", ["", "latest", "120431", "5d1c9f3a-12", "20261001-12", "17:00", "may-1-2026", "mon"])
def test_an_invalid_time_gives_none(text: str) -> None:
    assert read_time(text) is None


@pytest.mark.parametrize("text", ["2026-13-01", "2026-10-01T25:00", "2026-02-30T10:00Z", "2026-10-01 13 pm"])
def test_a_time_that_no_calendar_has_is_said(text: str) -> None:
    with pytest.raises(ValueError):
        read_time(text)


@pytest.mark.parametrize(
    ("text", "spelling"),
    [
        ("01/10/2026", "2026-01-10 or 2026-10-01"),
        ("24/12/2026", "use 2026-12-24"),
        ("2026-10-01 17:00 CEST", "2026-10-01 17:00\\+01:00"),
    ],
)
def test_an_ambiguous_time_is_refused_with_the_right_spelling(text: str, spelling: str) -> None:
    with pytest.raises(ValueError, match=spelling):
        read_time(text)
    assert read_time("10/31/2026") == Span(MOMENT.replace(day=31, hour=0), timedelta(days=1))


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("now", "2026-10-01T17:00"),
        ("1h ago", "2026-10-01T16:00"),
        ("4 pm", "2026-10-01T16:00"),
        ("18:30+02:00", "2026-10-01T16:30"),
        ("16:30:05Z", "2026-10-01T16:30"),
        ("0:30 +0800", "2026-10-01T16:30"),
        ("yesterday 6 pm -05:00", "2026-09-30T23:00"),
        ("yesterday 23:00+08:00", "2026-10-01T15:00"),
        ("before 18:30+02:00", "2026-10-01T16:30"),
        ("before 2026-10-01 18:30+02:00", "2026-10-01T16:29"),
        ("29 Sep 02:00+01:00", "2026-09-29T01:00"),
        ("29 Sep 02:00 UTC", "2026-09-29T02:00"),
        ("16:30", "2026-10-01T16:30"),
        ("last thursday", "2026-09-24T00:00"),
        ("wed", "2026-09-30T00:00"),
        ("Monday at 6pm", "2026-09-28T18:00"),
        ("on 2026-09-28", "2026-09-28T00:00"),
        ("before 2026-10-01", "2026-09-30T23:59"),
        ("before Oct 1, 2026", "2026-09-30T23:59"),
        ("before yesterday", "2026-09-29T23:59"),
        ("before 1h", "2026-10-01T16:00"),
    ],
)
def test_a_moment_is_read_as_people_say_it(text: str, time: str) -> None:
    found = read_relative(text, MOMENT)
    assert found is not None
    assert f"{found.begin:%Y-%m-%dT%H:%M}" == time


def test_the_weekday_of_today_is_refused_because_it_can_be_a_week_ago() -> None:
    with pytest.raises(ValueError, match="use `today` or `last thursday`"):
        read_relative("thursday", MOMENT)


@pytest.mark.parametrize("text", ["6 pm", "17:01", "before 17:01", "16:30-01:00"])
def test_a_time_that_has_not_come_yet_today_is_not_taken_for_yesterday(text: str) -> None:
    with pytest.raises(NotYetToday, match=f"use `yesterday {text.removeprefix('before ')}`"):
        read_relative(text, MOMENT)


def test_only_a_time_of_day_without_an_offset_may_be_meant_in_another_zone() -> None:
    for text in (
        "2026-10-01T17",
        "2026-10-01 17:00",
        "01.10.2026 17",
        "01.10.2026 17:00:05",
        "Thu Oct 1 17:00:00 2026",
        "1 Oct 2026 5:00 pm",
    ):
        plain, zoned = read_time(text), read_time(f"{text}+02:00")
        assert lacks_zone(text) and not lacks_zone(f"{text}+02:00")
        assert plain is not None and zoned == plain._replace(begin=plain.begin - timedelta(hours=2))
    for text in (
        "2026-10-01",
        "2026-10-01T17:00Z",
        "2026-10-01 17:00 UTC",
        "2026-10-01 17:00+02",
        "2026-10-01 19:00:00 +0200 CEST",
        "Thu Oct 1 17:00:00 UTC 2026",
        "01/10/2026",
        "yesterday",
        "2h",
    ):
        assert not lacks_zone(text)
