"""How code writes to the diagnostic log. Each module has its own `logging.getLogger(__name__)`, and the main program adds handlers.

    info     a decision with its reason, or a request that was slow or has failed
    debug    another request, a retry, or a command on the host

-vv shows both levels. Only servers use the higher ones, which Python prints even without a handler. A warning for the user goes
to a `Reporter`, and a sentence for -v to `details.py`.
Never log a value of etcd, the body of a request, or a secret.
"""

import logging
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from backstay.errors import BackstayError, Unexpected

SLOW_SECONDS = 2.0

FIELDS = "fields"
"""The attribute of a log record that holds its fields."""


def fields(**values: object) -> Mapping[str, object]:
    """The `extra` of a log call; an underscore in a name is written as a dash."""
    return {FIELDS: {name.replace("_", "-"): value for name, value in values.items()}}


class Stopwatch:
    """Measures the time since its creation."""

    def __init__(self) -> None:
        self._start = time.monotonic()

    @property
    def seconds(self) -> float:
        return time.monotonic() - self._start

    @contextmanager
    def pause(self) -> Iterator[None]:
        """Do not count the time of the block."""
        counted = self.seconds
        try:
            yield
        finally:
            self._start = time.monotonic() - counted


@contextmanager
def log_request(
    log: logging.Logger,
    request: str,
    *,
    routine: tuple[type[BaseException], ...] = (),
    quoted: tuple[type[Exception], ...] = (),
) -> Iterator[Stopwatch]:
    """Log the request that the block makes, with its duration and its error.

    `routine` exceptions are ordinary answers. The texts of `quoted` exceptions are safe to log, like those of declared errors.
    """
    stopwatch = Stopwatch()
    try:
        yield stopwatch
    except routine as answer:
        log_result(log, request, stopwatch.seconds, type(answer).__name__)
        raise
    except BaseException as problem:
        reason = str(problem) if isinstance(problem, quoted) else describe_failure(problem)
        log_result(log, request, stopwatch.seconds, reason, is_failure=True)
        raise
    log_result(log, request, stopwatch.seconds)


def log_result(
    log: logging.Logger, request: str, seconds: float, result: str = "ok", *, is_failure: bool = False
) -> None:
    """Log a request that has ended. If it was slow or has failed, it gets the level info."""
    if is_failure:
        log.info("%s failed after %.3f s: %s", request, seconds, result)
    elif seconds >= SLOW_SECONDS:
        log.info("%s was slow (%.3f s): %s", request, seconds, result)
    else:
        log.debug("%s took %.3f s: %s", request, seconds, result)


def describe_failure(problem: BaseException) -> str:
    """An exception for the log. The text of an undeclared exception is left out, because it may quote a value."""
    if isinstance(problem, Unexpected):
        return f"unexpected {type(problem.__cause__ or problem).__name__}"
    if isinstance(problem, BackstayError):
        return f"{problem.kind.code}: {problem}"
    if isinstance(problem, OSError):
        return str(problem)
    return type(problem).__name__
