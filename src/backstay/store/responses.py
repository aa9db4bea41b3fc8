"""Result types for applied requests, which the server encodes as responses.

`revision` is the revision at the time the result was produced, and is used for the response header. Within a
transaction, results before the first write have the old revision and later results have the new one.
"""

from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.formats.schema import Alarm, Lease, Permission
from backstay.store.read_view import UnreadRows
from backstay.text.values import Revision


class PutAnswer(NamedTuple):
    """The result of a put. `previous` is None if the previous value was not requested or the key did not exist."""

    revision: Revision
    previous: KeyValue | None = None


class RangeAnswer(NamedTuple):
    """The result of a range request. `total` normally counts all keys in the range, ignoring the limit and filters."""

    revision: Revision
    items: tuple[KeyValue, ...] = ()
    more: bool = False
    total: int = 0
    unread: UnreadRows | None = None
    """The rows that still have to be read, if the range had more keys than the request may read immediately
    (`ReadBudget`). If this is set, it takes the place of `items` and `more`.
    """


class DeleteAnswer(NamedTuple):
    """The result of a delete request. `previous` lists the deleted records in key order, and is empty if they were not
    requested.
    """

    revision: Revision
    deleted: int = 0
    previous: tuple[KeyValue, ...] = ()
    unread: UnreadRows | None = None
    """The previous key-value pairs, to be read later. This is set instead of `previous` if the range has more keys than
    the request may read immediately (see `ReadBudget`).
    """


class TxnAnswer(NamedTuple):
    """The result of a transaction. `answers` has one result for each operation in the executed branch, with None for an
    empty operation.
    """

    succeeded: bool
    answers: tuple[PutAnswer | RangeAnswer | DeleteAnswer | TxnAnswer | None, ...] = ()


class LeaseAnswer(NamedTuple):
    """The result of a lease grant. The granted TTL may be longer than the requested TTL."""

    lease: Lease


class AlarmAnswer(NamedTuple):
    """The alarms that a request listed, activated or deactivated."""

    alarms: tuple[Alarm, ...]


class NamesAnswer(NamedTuple):
    """A sorted list of names: all users, all roles or the roles of one user."""

    names: tuple[str, ...]


class PermissionsAnswer(NamedTuple):
    """The permissions granted to a role."""

    permissions: tuple[Permission, ...]


class AuthStatusAnswer(NamedTuple):
    """Whether authentication is enabled, and the auth revision, which is incremented by changes to users, roles and
    permissions.
    """

    enabled: bool
    auth_revision: int


OperationAnswer = PutAnswer | RangeAnswer | DeleteAnswer | TxnAnswer
Answer = OperationAnswer | LeaseAnswer | AlarmAnswer | NamesAnswer | PermissionsAnswer | AuthStatusAnswer
