"""Lengths of time as people type them."""

import pytest

from backstay.text.durations import read_length


@pytest.mark.parametrize(
    ("canonical", "spellings"),
    [
        ("15m", ("15m", "15min", "15 Min", " 15m ")),
        ("90m", ("1h30m", "1.5h", "1,5h", "90m")),
        ("30d", ("30d", "30D")),
        ("1mo", ("1mo",)),
        ("1y", ("1y",)),
        ("12h", ("0.5d", "12h")),
        ("900s", ("900s",)),
    ],
)
def test_every_spelling_means_the_same_length(canonical: str, spellings: tuple[str, ...]) -> None:
    assert {str(read_length(each)) for each in spellings} == {canonical}


@pytest.mark.parametrize(
    "text", ["", "m", "0m", "-1d", "1x", "7 Tage", "PT15M", "30 days", "monthly", "999999h", "1h 30", "1.5mo"]
)
def test_an_invalid_duration_is_refused_with_the_right_spelling(text: str) -> None:
    with pytest.raises(ValueError, match="use a duration such as 15m"):
        read_length(text)


def test_a_capital_m_is_refused_because_it_can_be_minutes_or_months() -> None:
    with pytest.raises(ValueError, match="use 3min or 3mo"):
        read_length("3M")


def test_a_number_alone_has_no_unit() -> None:
    with pytest.raises(ValueError, match="is missing a unit"):
        read_length("7")
