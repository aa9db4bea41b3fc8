"""The client's result types: values, watch changes and transaction outcomes.

Strings are encoded as UTF-8. Keys are returned as `str` if the caller passed a `str` prefix, and as `bytes` if it
passed `bytes`. A key that is not valid UTF-8 is decoded with `surrogateescape`, so it can be passed back unchanged.
"""

from dataclasses import dataclass
from typing import Any, Self

from backstay.etcd.messages.results import DeleteResult, KeyValue, PutResult, RangeResult, TxnResult
from backstay.etcd.messages.watch import Event, EventType
from backstay.etcd.recipes.session import DEFAULT_TTL_SECONDS

Text = str | bytes


class Value(bytes):
    """The value of a key, as a `bytes` subclass that also carries etcd's metadata.

    `revision` is the revision of the last change, and `created` is the revision at which the key was created. `version`
    counts the writes since the key was created. `lease` is 0 if the key has no lease.
    """

    revision: int
    created: int
    version: int
    lease: int

    @classmethod
    def of(cls, item: KeyValue) -> Self:
        """Create a `Value` from a key-value pair in an etcd response."""
        value = cls(item.value)
        value.revision, value.created = item.mod_revision, item.create_revision
        value.version, value.lease = item.version, item.lease
        return value

    @property
    def text(self) -> str:
        """The value decoded as UTF-8. Raises `UnicodeDecodeError` if it is not valid UTF-8."""
        return self.decode()


@dataclass(frozen=True, slots=True)
class Change[AnyStr: (bytes, str)]:
    """A change to a key. `value` is None if the key was deleted, and `previous` is None if the key did not exist before."""

    key: AnyStr
    value: Value | None
    previous: Value | None
    revision: int


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a transaction, which is truthy if all conditions in `when` held.

    `answers` has one result per operation: a value or None for `get`, the number of deleted keys for `delete`, and None
    for `put`.
    """

    held: bool
    answers: tuple[Value | int | None, ...]
    revision: int

    def __bool__(self) -> bool:
        return self.held


def as_bytes(given: object, name: str) -> bytes:
    """Convert a key or value to bytes. Raise `TypeError` if it is neither a string nor bytes-like; `name` identifies
    the argument in the error message.
    """
    if isinstance(given, bytes):
        return given
    if isinstance(given, str):
        return given.encode("utf-8", "surrogateescape")
    if isinstance(given, bytearray | memoryview):
        return bytes(given)
    raise TypeError(
        f"{name} must be str or bytes, got {given!r:.60} of type {type(given).__name__}; convert it, for example with "
        f"str({name})"
    )


def name_of(key: bytes, *, is_text: bool) -> Any:
    """Return a key as `str` if `is_text` is set, or as `bytes` otherwise."""
    return key.decode("utf-8", "surrogateescape") if is_text else key


def change_of(event: Event, *, is_text: bool) -> Change[Any]:
    """Convert a watch event to a `Change`. The key is a `str` if `is_text` is set, or `bytes` otherwise."""
    value = Value.of(event.item) if event.type is EventType.PUT else None
    previous = Value.of(event.previous) if event.previous is not None else None
    return Change(name_of(event.item.key, is_text=is_text), value, previous, event.item.mod_revision)


def outcome_of(result: TxnResult) -> Outcome:
    """Convert a transaction result to an `Outcome`, with the results in the order of the operations."""
    return Outcome(result.succeeded, tuple(map(_answer_of, result.responses)), result.header.revision)


def _answer_of(response: RangeResult | PutResult | DeleteResult | TxnResult) -> Value | int | None:
    if isinstance(response, RangeResult):
        return Value.of(response.items[0]) if response.items else None
    return response.deleted if isinstance(response, DeleteResult) else None


def lease_seconds(seconds: int | None, ttl: int | None) -> int:
    """Return a lease's TTL, which the caller may pass as either `seconds` or `ttl`. Return the default if neither is
    given, and raise `TypeError` if both are.
    """
    if seconds is not None and ttl is not None:
        raise TypeError("specify either ttl= or seconds=, not both")
    given = seconds if ttl is None else ttl
    return DEFAULT_TTL_SECONDS if given is None else given
