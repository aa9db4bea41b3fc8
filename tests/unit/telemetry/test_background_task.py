"""Work that begins before anybody waits for it."""

import threading
from concurrent.futures import CancelledError

import pytest

from backstay.telemetry import Progress, SilentProgress
from backstay.telemetry.background_task import BackgroundTask


def test_whoever_waits_sees_the_progress_so_far_and_gets_the_result() -> None:
    has_begun, is_shown, seen = threading.Event(), threading.Event(), []

    class Shown(SilentProgress):
        def begin(self, phase: str, total_bytes: int | None) -> None:
            seen.append((phase, total_bytes))

        def advance(self, done_bytes: int) -> None:
            seen.append(done_bytes)
            is_shown.set()

    def work(progress: Progress) -> str:
        progress.begin("hidden", 1)
        progress.begin("reading", 10)
        progress.advance(3)
        progress.advance(4)
        has_begun.set()
        assert is_shown.wait(60)
        progress.advance(3)
        return "done"

    with BackgroundTask(work) as task:
        assert has_begun.wait(60)
        assert task.wait(Shown()) == "done"
    assert seen == [("reading", 10), 7, 3]


def test_work_that_nobody_waits_for_has_ended_after_the_block() -> None:
    endings = []

    def work(progress: Progress) -> None:
        try:
            while True:
                progress.advance(1)
        except CancelledError:
            endings.append("cancelled")
            raise

    with BackgroundTask(work):
        pass
    assert endings == ["cancelled"]


def test_an_error_of_the_work_reaches_whoever_waits() -> None:
    with BackgroundTask(lambda _: 1 / 0) as task, pytest.raises(ZeroDivisionError):
        task.wait(SilentProgress())
