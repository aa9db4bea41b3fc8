"""Polling helpers that enforce a deadline and a pause between attempts."""

from collections.abc import Callable, Iterator

from backstay.runtime.clock import Clock

INTERVAL_SECONDS = 0.1


def poll(clock: Clock, *, timeout: float, interval: float = INTERVAL_SECONDS) -> Iterator[float]:
    """Yield the elapsed seconds immediately and then after each pause, until `timeout` seconds have passed.

        for _ in poll(clock, timeout=30):
            if member.is_ready():
                return
        raise errors.ClusterNotReady("the member was not ready within 30 s")

    The loop body runs at least once and after every pause. Pauses do not extend beyond the deadline.
    """
    start = clock.monotonic()
    yield 0.0
    while (remaining := start + timeout - clock.monotonic()) > 0:
        clock.sleep(min(interval, remaining))
        yield clock.monotonic() - start
        if remaining <= interval:
            return


def wait_until(
    condition: Callable[[], bool], clock: Clock, *, timeout: float, interval: float = INTERVAL_SECONDS
) -> bool:
    """Wait until `condition` is true. Returns False if it is still false after `timeout` seconds."""
    return any(condition() for _ in poll(clock, timeout=timeout, interval=interval))


def retry[T](
    call: Callable[[], T],
    clock: Clock,
    *,
    on: tuple[type[Exception], ...],
    timeout: float,
    interval: float = INTERVAL_SECONDS,
) -> T:
    """Return the result of `call`, retrying if it raises one of the exceptions in `on`. After `timeout` seconds, the
    last exception is re-raised.
    """
    for _ in poll(clock, timeout=timeout, interval=interval):
        try:
            return call()
        except on as problem:
            last = problem
    raise last
