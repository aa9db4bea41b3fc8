"""Run blocking obstore calls with a timeout while keeping the calling thread responsive to signals.

Python runs signal handlers only between bytecode instructions, so a request to a hung server on the main thread would
delay Ctrl-C and SIGTERM until the HTTP client times out. That client has a single timeout, which must be long enough
for the largest upload.
"""

import queue
import threading
from collections.abc import Callable, Iterable, Iterator


class RequestTimeoutError(TimeoutError):
    """Raised when a storage request does not complete in time. The request continues in the background until the HTTP
    client times out.
    """


def within[Result](seconds: float | None, call: Callable[[], Result]) -> Result:
    """Run `call` on another thread and return its result or re-raise its exception. Raise `RequestTimeoutError` if it
    takes longer than `seconds`.
    """
    outcomes: queue.SimpleQueue[tuple[Result] | BaseException] = queue.SimpleQueue()

    def run() -> None:
        try:
            outcomes.put((call(),))
        except BaseException as problem:  # re-raised on the calling thread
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
    """Yield the items of `stream`, raising `RequestTimeoutError` if any item takes longer than `seconds` to arrive."""
    items = iter(stream)
    while (item := within(seconds, lambda: next(items, None))) is not None:
        yield item
