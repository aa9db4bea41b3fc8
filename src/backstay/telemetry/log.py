"""Helpers for writing to the diagnostic log. Each module uses its own `logging.getLogger(__name__)`, and the entry
point installs the handlers.

    info     a decision and its reason, or a slow or failed request
    debug    any other request, a retry or a command run on the host

`-vv` shows both levels. Higher levels are only used by servers, because Python prints them even without a handler. Send
user-facing warnings to a `Reporter`, and `-v` messages to `details.py`. Never log etcd values, request bodies or
secrets.
"""

import logging
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from backstay.errors import BackstayError, Unexpected

SLOW_SECONDS = 2.0

FIELDS = "fields"
"""The name of the log record attribute that holds structured fields."""


def fields(**values: object) -> Mapping[str, object]:
    """Build the `extra` argument for a logging call. Underscores in field names are converted to dashes."""
    return {FIELDS: {name.replace("_", "-"): value for name, value in values.items()}}


class Stopwatch:
    """Measures the time elapsed since the stopwatch was created."""

    def __init__(self) -> None:
        self._start = time.monotonic()

    @property
    def seconds(self) -> float:
        return time.monotonic() - self._start

    @contextmanager
    def pause(self) -> Iterator[None]:
        """Exclude the time spent in the `with` block from the measurement."""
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
    """Log the request made in the `with` block, including its duration and any error.

    Exceptions of the types in `routine` are logged as normal responses rather than failures. Exception messages can
    contain sensitive data, so they are normally omitted. They are logged for the types in `quoted`, for `OSError` and
    for backstay's expected errors.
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
    """Log a completed request, at info level if it was slow or failed and at debug level otherwise."""
    if is_failure:
        log.info("%s failed after %.3f s: %s", request, seconds, result)
    elif seconds >= SLOW_SECONDS:
        log.info("%s was slow (%.3f s): %s", request, seconds, result)
    else:
        log.debug("%s took %.3f s: %s", request, seconds, result)


def describe_failure(problem: BaseException) -> str:
    """Describe an exception for the log. The message is included only for `OSError` and backstay's expected errors,
    because other messages may contain an etcd value.
    """
    if isinstance(problem, Unexpected):
        return f"unexpected {type(problem.__cause__ or problem).__name__}"
    if isinstance(problem, BackstayError):
        return f"{problem.kind.code}: {problem}"
    if isinstance(problem, OSError):
        return str(problem)
    return type(problem).__name__
