"""The values of the client: keys and values as text or bytes, changes, and the outcome of a transaction.

Text is UTF-8. If a program passes a prefix as `str`, it gets the keys as `str`; if it passes `bytes`, it gets `bytes`. A key that
is not valid UTF-8 can also be a `str` (`surrogateescape`), and the program can pass it back unchanged.
"""

from dataclasses import dataclass
from typing import Any, Self

from backstay.etcd.messages.results import DeleteResult, KeyValue, PutResult, RangeResult, TxnResult
from backstay.etcd.messages.watch import Event, EventType
from backstay.etcd.recipes.session import DEFAULT_TTL_SECONDS

Text = str | bytes


class Value(bytes):
    """The value of a key, as `bytes` with the numbers that etcd stores for the key.

    `revision` is the revision of the last change, and `created` is the revision that created the key. `version` counts the changes
    since the key was created. `lease` is 0 for a key without a lease.
    """

    revision: int
    created: int
    version: int
    lease: int

    @classmethod
    def of(cls, item: KeyValue) -> Self:
        """The value in an answer of etcd."""
        value = cls(item.value)
        value.revision, value.created = item.mod_revision, item.create_revision
        value.version, value.lease = item.version, item.lease
        return value

    @property
    def text(self) -> str:
        """The value as text. Raises `UnicodeDecodeError` if it is not UTF-8."""
        return self.decode()


@dataclass(frozen=True, slots=True)
class Change[AnyStr: (bytes, str)]:
    """One change of a key. `value` is None if the key was deleted. `previous` is None if the key did not exist before."""

    key: AnyStr
    value: Value | None
    previous: Value | None
    revision: int


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a transaction. It is true if all conditions in `when` were true.

    `answers` has one item for each operation: a value or None for `get`, a number for `delete`, None for `put`.
    """

    held: bool
    answers: tuple[Value | int | None, ...]
    revision: int

    def __bool__(self) -> bool:
        return self.held


def as_bytes(given: object, name: str) -> bytes:
    """The key or value `given` as bytes. Raises `TypeError` if `given` is neither text nor bytes; the message contains `name`."""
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
    """A key as `str` if `is_text`, else as `bytes`."""
    return key.decode("utf-8", "surrogateescape") if is_text else key


def change_of(event: Event, *, is_text: bool) -> Change[Any]:
    """The change of an event. Its key is a `str` if `is_text`, else `bytes`."""
    value = Value.of(event.item) if event.type is EventType.PUT else None
    previous = Value.of(event.previous) if event.previous is not None else None
    return Change(name_of(event.item.key, is_text=is_text), value, previous, event.item.mod_revision)


def outcome_of(result: TxnResult) -> Outcome:
    """The outcome of a transaction, in the order of its operations."""
    return Outcome(result.succeeded, tuple(map(_answer_of, result.responses)), result.header.revision)


def _answer_of(response: RangeResult | PutResult | DeleteResult | TxnResult) -> Value | int | None:
    if isinstance(response, RangeResult):
        return Value.of(response.items[0]) if response.items else None
    return response.deleted if isinstance(response, DeleteResult) else None


def lease_seconds(seconds: int | None, ttl: int | None) -> int:
    """The time to live of a lease, which a program may give under either name. Raises `TypeError`."""
    if seconds is not None and ttl is not None:
        raise TypeError("specify either ttl= or seconds=, not both")
    given = seconds if ttl is None else ttl
    return DEFAULT_TTL_SECONDS if given is None else given
