"""A blob store wrapper that retries calls after retryable errors, using exponential backoff with jitter.

After the final attempt, the last error is raised with the history of all attempts. The clock and random source are
injected.

A `put` is not retried if its content can be read only once. An interrupted `put(create_only=True)` may have succeeded,
so if the name exists on the next attempt, the call succeeds provided that the stored content matches. An interrupted
`get` resumes at the offset it had reached.
"""

import logging
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import zip_longest
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import CHUNK_BYTES, Blob, BlobStore, Chunks, Content, can_repeat, list_after, pieces
from backstay.blobs.wrappers.base import ForwardingStore
from backstay.runtime.clock import Clock
from backstay.text.plural import counted

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry limits and backoff settings.

    The delay after attempt n is a random value between 50% and 100% of
    `min(first_pause_seconds * 2**(n-1), longest_pause_seconds)`.
    """

    attempts: int = 5
    first_pause_seconds: float = 0.5
    longest_pause_seconds: float = 30.0
    total_seconds: float = 300.0

    def __post_init__(self) -> None:
        if self.attempts < 1 or min(self.first_pause_seconds, self.longest_pause_seconds, self.total_seconds) < 0:
            raise ValueError(
                "the number of attempts must be at least 1, and the retry delays and timeout must not be negative"
            )


class Attempt(NamedTuple):
    """A failed attempt, with its error and the number of seconds since the first attempt."""

    seconds: float
    code: str
    text: str


def _final_error(last: errors.BackstayError, attempts: Sequence[Attempt]) -> errors.BackstayError:
    """Build the error to raise after the final attempt. Its details list all attempts in order."""
    tried = f"gave up after {counted(len(attempts), 'attempt')} in {attempts[-1].seconds:.0f} s"
    others = dict.fromkeys(attempt.code for attempt in attempts[:-1] if attempt.code != last.kind.code)
    before = f"; earlier errors: {', '.join(others)}" if others else ""
    why = f"{last.why}; {tried}{before}" if last.why else f"{tried}{before}"
    history = "\n".join(f"{attempt.seconds:.3f} s: {attempt.code}: {attempt.text}" for attempt in attempts)
    return last.restated(last.what, where=last.where, why=why, next_step=last.next_step, details=history)


class _Trial:
    """Tracks the retry attempts of a single call."""

    def __init__(self, retry_policy: RetryPolicy, clock: Clock, source: random.Random) -> None:
        self._policy, self._clock, self._random = retry_policy, clock, source
        self._begun = clock.monotonic()
        self._attempts: list[Attempt] = []

    @property
    def failed_before(self) -> bool:
        """Whether any attempt has failed so far."""
        return bool(self._attempts)

    def failed(self, error: errors.BackstayError) -> None:
        """Record a failure and wait before the next attempt. Raise `error` if it is not retryable or the retry limit
        has been reached.
        """
        if not error.kind.retryable:
            raise error
        elapsed = self._clock.monotonic() - self._begun
        self._attempts.append(Attempt(elapsed, error.kind.code, str(error)))
        ceiling = self._policy.first_pause_seconds * 2.0 ** min(len(self._attempts) - 1, 60)
        pause = min(ceiling, self._policy.longest_pause_seconds) * (0.5 + self._random.random() / 2)
        if len(self._attempts) >= self._policy.attempts or elapsed + pause > self._policy.total_seconds:
            raise _final_error(error, self._attempts) from error
        _log.debug("attempt %d failed, retrying in %.1f s: %s", len(self._attempts), pause, error)
        self._clock.sleep(pause)


class RetryingStore(ForwardingStore):
    """A blob store wrapper that retries failed calls. `random_source` adds jitter so that clients do not all retry at
    the same time.
    """

    def __init__(
        self,
        inner: BlobStore,
        clock: Clock,
        random_source: random.Random,
        retry_policy: RetryPolicy | None = None,
    ) -> None:
        super().__init__(inner)
        self._clock = clock
        self._random = random_source
        self._policy = retry_policy or RetryPolicy()

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        trial = self._trial()
        while True:
            try:
                return self._inner.put(name, content, create_only=create_only)
            except errors.BackstayError as error:
                if isinstance(error, errors.BlobExists) and trial.failed_before:
                    return self._ours(name, content, error)
                if not can_repeat(content):
                    raise
                trial.failed(error)

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        trial = self._trial()
        end = None if length is None else offset + length
        while True:
            try:
                for chunk in self._inner.get(name, offset=offset, length=None if end is None else end - offset):
                    offset += len(chunk)
                    yield chunk
                return
            except errors.BackstayError as error:
                trial.failed(error)

    def stat(self, name: str) -> Blob:
        return self._with_retries(lambda: self._inner.stat(name))

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return self._with_retries(lambda: self._inner.list(prefix))

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        return self._with_retries(lambda: list_after(self._inner, prefix, after))

    def delete(self, name: str) -> None:
        self._with_retries(lambda: self._inner.delete(name))

    def lock(self, name: str, until: datetime) -> None:
        self._with_retries(lambda: self._inner.lock(name, until))

    def locked_until(self, name: str) -> datetime | None:
        return self._with_retries(lambda: self._inner.locked_until(name))

    def _trial(self) -> _Trial:
        return _Trial(self._policy, self._clock, self._random)

    def _with_retries[T](self, call: Callable[[], T]) -> T:
        trial = self._trial()
        while True:
            try:
                return call()
            except errors.BackstayError as error:
                trial.failed(error)

    def _ours(self, name: str, content: Content, error: errors.BackstayError) -> int:
        """Return the size of `content` if the existing object `name` is identical to it. Otherwise, another writer
        created the object, so raise `error`.
        """
        size = 0
        for there, wanted in zip_longest(self._even(self.get(name)), self._even(pieces(content))):
            if there != wanted:
                raise error
            size += len(wanted)
        return size

    @staticmethod
    def _even(stream: Iterator[bytes | bytearray | memoryview]) -> Iterator[bytes]:
        """Split a stream into fixed-size chunks so that two streams can be compared."""
        waiting = bytearray()
        for piece in stream:
            waiting += piece
            while len(waiting) >= CHUNK_BYTES:
                yield bytes(waiting[:CHUNK_BYTES])
                del waiting[:CHUNK_BYTES]
        if waiting:
            yield bytes(waiting)
