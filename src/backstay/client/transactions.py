"""The parts of a transaction:

etcd.transact(
    when=[key("color").equals("blue"), key("lock").is_missing()],
    then=[put("color", "green")],
    otherwise=[get("color")],
)
"""

import inspect
import warnings
from collections.abc import Awaitable, Callable, Generator
from dataclasses import dataclass
from typing import Any, Protocol

from backstay.client.values import Text, Value, as_bytes
from backstay.etcd.messages.transactions import Compare, Operation, prefix_end


class Condition(Compare):
    """A condition for `when`. etcd checks it inside the transaction, so a program cannot read its result."""

    __slots__ = ()

    def __bool__(self) -> bool:
        warnings.warn(
            "a transaction condition can be evaluated only by etcd, so it would always be false in an `if` "
            "statement. Pass it to `transact(when=[...])` instead. To test whether a variable holds a condition, use "
            "`is not None`",
            RuntimeWarning,
            stacklevel=2,
        )
        return False


@dataclass(frozen=True, slots=True)
class Held(Compare):
    """The condition that a lock is held. Unlike other conditions, it also has an answer in an `if`.

    The synchronous client asks etcd for it. An `if` cannot await, so the asynchronous client answers with what etcd has reported
    so far; `await` asks etcd.
    """

    _ask: Callable[[], bool | Awaitable[bool]]
    _is_gone: Callable[[], bool]

    def __bool__(self) -> bool:
        return not self._is_gone() and (inspect.iscoroutinefunction(self._ask) or bool(self._ask()))

    def __await__(self) -> Generator[Any, None, bool]:
        answer = self._ask()
        return answer if isinstance(answer, bool) else (yield from answer.__await__())


@dataclass(frozen=True, slots=True)
class PickledLock:
    """A lock as another process gets it. It has no connection, but can still guard a transaction."""

    key: bytes
    revision: int
    lease_id: int

    def is_held(self) -> Condition:  # used by: programs
        """The condition that the lock is still held."""
        return Condition.create_revision(self.key, "=", self.revision)


class Leased(Protocol):
    """A lease: when the lease ends, etcd deletes its keys."""

    @property
    def lease_id(self) -> int:
        """The id that etcd gave the lease."""
        ...


class key:  # in lower case, because a condition reads like a sentence: key("color").equals("blue")
    """A key in a condition."""

    def __init__(self, name: Text) -> None:
        self._key = as_bytes(name, "key")

    def equals(self, value: Text) -> Condition:
        """The key exists and has this value."""
        return Condition.value(self._key, "=", as_bytes(value, "value"))

    def exists(self) -> Condition:
        """The key exists, with any value."""
        return Condition.version(self._key, ">", 0)

    def is_missing(self) -> Condition:
        """The key does not exist."""
        return Condition.version(self._key, "=", 0)

    def is_still(self, value: Value | None) -> Condition:  # used by: programs
        """Nobody has written the key since `value` was read, not even with the same value.

        If `value` is None, the key did not exist then, and does not exist now.
        """
        return self.is_missing() if value is None else Condition.mod_revision(self._key, "=", value.revision)


def put(name: Text, value: Text, *, lease: Leased | None = None) -> Operation:
    """Write a key."""
    return Operation.put(
        as_bytes(name, "key"), as_bytes(value, "value"), lease=lease.lease_id if lease is not None else 0
    )


def get(name: Text) -> Operation:
    """Read a key. The answer is the value, or None if the key is missing."""
    return Operation.range(as_bytes(name, "key"))


def delete(name: Text | None = None, *, prefix: Text | None = None) -> Operation:
    """Delete a key, or all keys that begin with `prefix`. The answer is the number of deleted keys."""
    first, end = bounds(name, prefix)
    return Operation.delete_range(first, range_end=end)


def bounds(name: Text | None, prefix: Text | None) -> tuple[bytes, bytes]:
    """The range of a key or a prefix, as (first, end). Raises `TypeError` unless exactly one of them is given."""
    if (name is None) == (prefix is None):
        raise TypeError("specify either a key or prefix=, not both")
    if prefix is None:
        return as_bytes(name, "key"), b""
    first = as_bytes(prefix, "prefix")
    return first or b"\0", prefix_end(first)
