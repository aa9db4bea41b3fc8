"""Which problems a silence defers, and the limits of a silence note."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay import errors
from backstay.backups.agent.deferred_alerts import CONSEQUENCES, UNAVAILABILITY, during_silence
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.findings.catalogue import catalogue
from backstay.repository.notes.silence import Silence, newest_silence

NOW = datetime(2027, 1, 10, tzinfo=UTC)
HOUR = timedelta(hours=1)
DOWN = "member-unreachable"
FULL = "disk-full"


def trouble(*codes: str) -> ProblemSet:
    return ProblemSet.of(Problem(code=code, evidence="") for code in codes)


def test_the_deferred_codes_exist() -> None:
    assert {*catalogue(), *errors.catalogue()} >= UNAVAILABILITY | CONSEQUENCES


@pytest.mark.parametrize(
    "code",
    ["rpo-breached", "history-break", "changes-unsaved", "archive-gap", "storage-unreachable", "hashes-differ", FULL],
)
def test_data_loss_and_other_problems_are_never_deferred(code: str) -> None:
    assert code in {*catalogue(), *errors.catalogue()}
    assert during_silence(trouble(code, DOWN), (), has_outage=True, repeats=False) == trouble(code)


@pytest.mark.parametrize(
    ("present", "sent", "repeats", "expected"),
    [
        ((DOWN,), (), False, None),
        ((DOWN,), (), True, None),
        ((DOWN,), (DOWN,), False, None),
        ((DOWN,), (DOWN,), True, (DOWN,)),
        ((DOWN, FULL), (DOWN,), False, (DOWN, FULL)),
        ((DOWN,), (FULL,), False, None),
        ((), (DOWN,), False, ()),
    ],
)
def test_a_silence_neither_sends_nor_resolves_an_availability_alert(
    present: tuple[str, ...], sent: tuple[str, ...], repeats: bool, expected: tuple[str, ...] | None
) -> None:
    alerted = during_silence(trouble(*present), sent, has_outage=True, repeats=repeats)
    assert alerted == (None if expected is None else trouble(*expected))


def test_a_stalled_archive_is_deferred_only_during_an_outage() -> None:
    stalled = trouble("archive-behind")
    assert during_silence(stalled, (), has_outage=True, repeats=False) is None
    assert during_silence(stalled, (), has_outage=False, repeats=False) == stalled


@pytest.mark.parametrize(
    ("begin", "end", "is_active"),
    [(-1, 1, True), (0, 24, True), (-1, 0, False), (0, 0, False), (-1, 24, False), (1, 2, False)],
)
def test_a_note_applies_for_at_most_24_hours(begin: int, end: int, is_active: bool) -> None:
    assert Silence(NOW + begin * HOUR, NOW + end * HOUR).is_active(NOW) == is_active


def test_the_note_that_was_set_last_applies() -> None:
    begun = Silence(NOW - 2 * HOUR, NOW + HOUR)
    ended = Silence(NOW - HOUR, NOW - HOUR)
    future = Silence(NOW + HOUR, NOW + 2 * HOUR)
    assert newest_silence([begun, None, ended, future], NOW) == ended
