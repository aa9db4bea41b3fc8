"""A blob store that repeats failed calls. The clock and the random source are parameters.

A call is repeated only after a retryable error. The pauses between the attempts are random and grow. After the last attempt, the
store raises the last error, with the history of all attempts.

Two calls are special. A `put` whose content can be read only once is not repeated. And an interrupted `put(create_only=True)` may
have succeeded: if the name exists at the next attempt, the stored content is compared with the new content, and if both are equal,
the call has succeeded. An interrupted `get` continues at the same offset.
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
    """The number of attempts and the pauses.

    The pause after attempt n is random: 50% to 100% of `min(first_pause_seconds * 2**(n-1), longest_pause_seconds)`.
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
    """One failed attempt: the error, and the seconds since the first attempt."""

    seconds: float
    code: str
    text: str


def _final_error(last: errors.BackstayError, attempts: Sequence[Attempt]) -> errors.BackstayError:
    """The last error of several attempts. Its details list all attempts, oldest first."""
    tried = f"gave up after {counted(len(attempts), 'attempt')} in {attempts[-1].seconds:.0f} s"
    others = dict.fromkeys(attempt.code for attempt in attempts[:-1] if attempt.code != last.kind.code)
    before = f"; earlier errors: {', '.join(others)}" if others else ""
    why = f"{last.why}; {tried}{before}" if last.why else f"{tried}{before}"
    history = "\n".join(f"{attempt.seconds:.3f} s: {attempt.code}: {attempt.text}" for attempt in attempts)
    return last.restated(last.what, where=last.where, why=why, next_step=last.next_step, details=history)


class _Trial:
    """The attempts of one call."""

    def __init__(self, retry_policy: RetryPolicy, clock: Clock, source: random.Random) -> None:
        self._policy, self._clock, self._random = retry_policy, clock, source
        self._begun = clock.monotonic()
        self._attempts: list[Attempt] = []

    @property
    def failed_before(self) -> bool:
        """Whether there was a failed attempt."""
        return bool(self._attempts)

    def failed(self, error: errors.BackstayError) -> None:
        """Wait before the next attempt. Raises `error` if it is not retryable, or after the last attempt."""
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
    """`inner` with retries. `random_source` varies the pauses, so that many clients do not retry at the same time."""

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
        """The size of `content` if the object `name` has the same content. Otherwise another writer created it: raises `error`."""
        size = 0
        for there, wanted in zip_longest(self._even(self.get(name)), self._even(pieces(content))):
            if there != wanted:
                raise error
            size += len(wanted)
        return size

    @staticmethod
    def _even(stream: Iterator[bytes | bytearray | memoryview]) -> Iterator[bytes]:
        """The same bytes in pieces of one size, so that two streams can be compared."""
        waiting = bytearray()
        for piece in stream:
            waiting += piece
            while len(waiting) >= CHUNK_BYTES:
                yield bytes(waiting[:CHUNK_BYTES])
                del waiting[:CHUNK_BYTES]
        if waiting:
            yield bytes(waiting)
