"""What somebody is told who waits: that work goes on, or that memory did not suffice for it."""

import json
import logging
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from backstay import errors
from backstay.cli.commands.kube import progress
from backstay.cli.commands.serve.log import still
from backstay.cli.error_handler import describe
from backstay.cli.output import reporter
from backstay.cli.output.reporter import LogFormat, Reporting

SECONDS = 20


def until(is_done: Callable[[], bool]) -> None:
    """Poll, with a deadline."""
    end = time.monotonic() + SECONDS
    while not is_done():
        assert time.monotonic() < end
        time.sleep(0.001)


def test_slow_work_without_a_known_total_shows_progress(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    said = Reporting(log_format=LogFormat.JSON)
    with said.waiting("counting"):
        pass
    assert capsys.readouterr().err == ""
    monkeypatch.setattr(reporter, "WAIT_SECONDS", 0.0)
    with said.waiting("counting"):
        until(lambda: not any(isinstance(each, threading.Timer) for each in threading.enumerate()))
    assert json.loads(capsys.readouterr().err)["phase"] == "counting"


def test_streamed_output_shows_progress_between_items(monkeypatch: pytest.MonkeyPatch) -> None:
    def found() -> Iterator[str]:
        yield "at once"
        waiting_drawn.clear()  # on a busy machine "at once" was waited for too
        until(lambda: waiting_drawn.is_set())
        yield "later"

    class Drawn:
        def begin(self, phase: str, total_bytes: int | None) -> None:
            shown.append(phase)
            waiting_drawn.set()

        def finish(self) -> None:
            shown.append("cleared")

    waiting_drawn = threading.Event()
    shown: list[str] = []
    monkeypatch.setattr(progress, "WAIT_SECONDS", 0.001)
    monkeypatch.setattr(Reporting, "watch", lambda self: Drawn())
    for each in progress.awaited(found(), Reporting(), "comparing"):
        shown.append(each)
    assert shown[-3:] == ["comparing", "cleared", "later"]


def test_a_server_says_that_it_is_still_opening(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO), still("opening", every_seconds=0.001):
        until(lambda: bool(caplog.records))
    assert caplog.records[0].getMessage() == "still opening"


def test_memory_that_does_not_suffice_is_an_error_with_figures() -> None:
    problem = describe(MemoryError())
    assert isinstance(problem, errors.MemoryExhausted)
    assert "the command was using " in problem.why
