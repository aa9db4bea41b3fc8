"""Conditions and operations for building transactions.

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
    """A transaction condition for the `when` argument. etcd evaluates it inside the transaction, so it cannot be tested
    in Python.
    """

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
    """A transaction condition that checks whether a lock is held. Unlike other conditions, it can also be tested in an
    `if` statement.

    With the synchronous client, the test queries etcd. With the asynchronous client, it uses the last known state
    because `if` cannot await; await the condition to query etcd.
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
    """A lock that has been pickled and passed to another process. It has no connection to etcd, but a transaction can
    still use it as a condition that the lock is held.
    """

    key: bytes
    revision: int
    lease_id: int

    def is_held(self) -> Condition:  # used by: programs
        """Return a transaction condition that is true if the lock is still held."""
        return Condition.create_revision(self.key, "=", self.revision)


class Leased(Protocol):
    """An object that has an etcd lease. Keys attached to the lease are deleted when it expires or is revoked."""

    @property
    def lease_id(self) -> int:
        """The lease ID assigned by etcd."""
        ...


class key:  # The name is lower case so that conditions read naturally: key("color").equals("blue").
    """A builder for transaction conditions on a key."""

    def __init__(self, name: Text) -> None:
        self._key = as_bytes(name, "key")

    def equals(self, value: Text) -> Condition:
        """Return a condition that is true if the key exists and has the given value."""
        return Condition.value(self._key, "=", as_bytes(value, "value"))

    def exists(self) -> Condition:
        """Return a condition that is true if the key exists."""
        return Condition.version(self._key, ">", 0)

    def is_missing(self) -> Condition:
        """Return a condition that is true if the key does not exist."""
        return Condition.version(self._key, "=", 0)

    def is_still(self, value: Value | None) -> Condition:  # used by: programs
        """Return a condition that is true if the key has not been written since `value` was read, even with identical
        content.

        If `value` is None, the condition is true if the key still does not exist.
        """
        return self.is_missing() if value is None else Condition.mod_revision(self._key, "=", value.revision)


def put(name: Text, value: Text, *, lease: Leased | None = None) -> Operation:
    """Return a transaction operation that writes a key."""
    return Operation.put(
        as_bytes(name, "key"), as_bytes(value, "value"), lease=lease.lease_id if lease is not None else 0
    )


def get(name: Text) -> Operation:
    """Return a transaction operation that reads a key. Its result is the value, or None if the key does not exist."""
    return Operation.range(as_bytes(name, "key"))


def delete(name: Text | None = None, *, prefix: Text | None = None) -> Operation:
    """Return a transaction operation that deletes a key, or all keys that start with `prefix`. Its result is the number
    of deleted keys.
    """
    first, end = bounds(name, prefix)
    return Operation.delete_range(first, range_end=end)


def bounds(name: Text | None, prefix: Text | None) -> tuple[bytes, bytes]:
    """Return the etcd range (key, range end) for a single key or a prefix. Raise `TypeError` unless exactly one of them
    is given.
    """
    if (name is None) == (prefix is None):
        raise TypeError("specify either a key or prefix=, not both")
    if prefix is None:
        return as_bytes(name, "key"), b""
    first = as_bytes(prefix, "prefix")
    return first or b"\0", prefix_end(first)
