"""Reading ahead: in order, no more at once than was said, errors at their turn, and nothing left running."""

import threading
from functools import partial

import pytest

from backstay.blobs.wrappers.prefetch import ahead


class ConcurrencyCounter:
    """Calls that wait for each other, so that as many run at once as there may."""

    def __init__(self, together: int) -> None:
        self.begun, self.running, self.most = 0, 0, 0
        self._lock = threading.Lock()
        self._watermark = threading.Barrier(together)

    def call(self, number: int, fails: int = -1) -> int:
        with self._lock:
            self.begun += 1
            self.running += 1
            self.most = max(self.most, self.running)
        self._watermark.wait(timeout=10)
        with self._lock:
            self.running -= 1
        if number == fails:
            raise ValueError(number)
        return number


def test_results_keep_their_order_at_the_specified_concurrency() -> None:
    counting = ConcurrencyCounter(4)
    assert [each() for each in ahead((partial(counting.call, n) for n in range(40)), 4)] == list(range(40))
    assert counting.most == 4


def test_an_error_is_raised_at_its_turn_and_those_before_it_count() -> None:
    seen = []
    with pytest.raises(ValueError, match="5"):
        for each in ahead((partial(ConcurrencyCounter(1).call, n, 5) for n in range(9)), 3):
            seen.append(each())
    assert seen == [0, 1, 2, 3, 4]


def test_stopping_early_bounds_the_prefetch_and_leaves_no_thread() -> None:
    counting = ConcurrencyCounter(1)
    reading = ahead((partial(counting.call, n) for n in range(1000)), 4)
    assert next(iter(reading))() == 0
    reading.close()  # type: ignore[attr-defined]
    threads = [each for each in threading.enumerate() if each.name.startswith("reading-ahead")]
    for thread in threads:
        thread.join(10)
    assert counting.begun <= 9
    assert not any(thread.is_alive() for thread in threads)


def test_an_abandoned_reading_does_not_wait_for_its_threads() -> None:
    begun, released, ended = threading.Event(), threading.Event(), threading.Event()

    def slow() -> None:
        begun.set()
        released.wait(10)
        ended.set()

    reading = ahead([slow], 2)
    next(reading)
    assert begun.wait(10)
    del reading
    assert not ended.is_set()
    released.set()


def test_with_one_at_once_nothing_is_read_before_its_turn() -> None:
    counting = ConcurrencyCounter(1)
    for number, each in enumerate(ahead((partial(counting.call, n) for n in range(5)), 1)):
        assert counting.begun == number
        assert each() == number
