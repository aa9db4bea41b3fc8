"""The answers to applied requests. The server encodes them as responses.

`revision` is for the header of the response: the store's revision when the answer was made. Inside a transaction, answers
before the first write have the old revision, and later answers have the new revision.
"""

from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.formats.schema import Alarm, Lease, Permission
from backstay.store.read_view import UnreadRows
from backstay.text.values import Revision


class PutAnswer(NamedTuple):
    """`previous` is None if the request did not ask for it, or if the key did not exist."""

    revision: Revision
    previous: KeyValue | None = None


class RangeAnswer(NamedTuple):
    """`total` counts all keys in the range, whatever the limit and the filters."""

    revision: Revision
    items: tuple[KeyValue, ...] = ()
    more: bool = False
    total: int = 0
    unread: UnreadRows | None = None
    """Stands for `items` and `more` if the request's `ReadBudget` was too small."""


class DeleteAnswer(NamedTuple):
    """`previous` is in key order, and empty if the request did not ask for it."""

    revision: Revision
    deleted: int = 0
    previous: tuple[KeyValue, ...] = ()
    unread: UnreadRows | None = None
    """Stands for `previous` if the request's `ReadBudget` was too small."""


class TxnAnswer(NamedTuple):
    """One answer for each operation of the branch that was taken; None for an empty operation."""

    succeeded: bool
    answers: tuple[PutAnswer | RangeAnswer | DeleteAnswer | TxnAnswer | None, ...] = ()


class LeaseAnswer(NamedTuple):
    """The lease as it was granted: its TTL may be longer than requested."""

    lease: Lease


class AlarmAnswer(NamedTuple):
    """The alarms that were listed, raised or lowered."""

    alarms: tuple[Alarm, ...]


class NamesAnswer(NamedTuple):
    """Names in order: of all users, of all roles, or of one user's roles."""

    names: tuple[str, ...]


class PermissionsAnswer(NamedTuple):
    """The permissions of one role."""

    permissions: tuple[Permission, ...]


class AuthStatusAnswer(NamedTuple):
    """Whether access control is on, and the auth revision, which counts changes of users, roles and permissions."""

    enabled: bool
    auth_revision: int


OperationAnswer = PutAnswer | RangeAnswer | DeleteAnswer | TxnAnswer
Answer = OperationAnswer | LeaseAnswer | AlarmAnswer | NamesAnswer | PermissionsAnswer | AuthStatusAnswer
