"""A note names a revision that etcd had in that second, however long the read takes and however the clock jumps."""

import threading
from datetime import UTC, datetime

from hypothesis import given
from hypothesis import strategies as st

from backstay.backups.archive.revision_times import Seconds, note
from backstay.runtime.clock import SystemClock

SPANS = st.floats(0, 2.5)


class SetClock(SystemClock):
    def __init__(self, time: float) -> None:
        self.time = time

    def now(self) -> datetime:
        return datetime.fromtimestamp(self.time, UTC)


@given(st.lists(st.floats(0, 20), max_size=8), st.lists(st.tuples(SPANS, SPANS, SPANS), max_size=4))
def test_a_note_has_every_write_before_its_second_and_none_after_it(
    writes: list[float], reads: list[tuple[float, float, float]]
) -> None:
    clock, known = SetClock(0), 0

    def revision_before(time: float) -> int:
        return 1 + sum(write < time for write in writes)

    for pause, there, back in reads:

        def read(there: float = there, back: float = back) -> int:
            revision = revision_before(round(clock.time + there, 3))
            clock.time = round(clock.time + there + back, 3)
            return revision

        began = clock.time = round(clock.time + pause, 3)
        second, known = note(read, clock, known)
        if second is None:
            assert int(clock.time) > int(began)
        else:
            assert revision_before(second) <= known <= revision_before(second + 1)


def test_notes_go_on_in_the_order_of_their_reads_when_the_clock_jumps() -> None:
    times, clock, is_done = [5000, 5001, 1000, 1001, 9000], SetClock(5000), threading.Event()
    rest = times[1:]

    def read() -> int:
        if rest:
            clock.time = rest.pop(0)
        else:
            is_done.set()
        return 7

    # The first read has no note: its revision is new, and its answer comes in another second.
    with Seconds(read, clock, 0.001) as seconds:
        assert is_done.wait(30)
        assert seconds.take() == [(time, 7) for time in times[1:]]
