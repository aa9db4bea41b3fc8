"""Runs a blocking call of obstore with a deadline, and keeps the calling thread responsive to signals.

Python runs signal handlers only between bytecodes, so a request to a frozen server on the main thread would delay Ctrl-C and
SIGTERM until the HTTP client gives up. That client has a single timeout, which must allow for the largest upload.
"""

import queue
import threading
from collections.abc import Callable, Iterable, Iterator


class RequestTimeoutError(TimeoutError):
    """The storage did not complete a request in time. The request itself ends with the timeout of the HTTP client."""


def within[Result](seconds: float | None, call: Callable[[], Result]) -> Result:
    """Return the result of `call`, which runs on another thread. Raises its exception, or `RequestTimeoutError`."""
    outcomes: queue.SimpleQueue[tuple[Result] | BaseException] = queue.SimpleQueue()

    def run() -> None:
        try:
            outcomes.put((call(),))
        except BaseException as problem:  # raised again on the calling thread
            outcomes.put(problem)

    threading.Thread(target=run, name="backstay-request", daemon=True).start()
    try:
        outcome = outcomes.get(timeout=seconds)
    except queue.Empty:
        raise RequestTimeoutError(f"the request timed out after {seconds:.0f} s") from None
    if isinstance(outcome, BaseException):
        raise outcome
    return outcome[0]


def each_within[Item](seconds: float, stream: Iterable[Item]) -> Iterator[Item]:
    """Yield the items of `stream`, waiting at most `seconds` for each. Raises as `within` does."""
    items = iter(stream)
    while (item := within(seconds, lambda: next(items, None))) is not None:
        yield item
