"""Validates requests independently of the stored data, checking for empty keys, mutually exclusive options and
duplicate keys in transactions.

All branches of a transaction are validated, including branches that will not run. The error messages and the order of
the checks match etcd.
"""

from backstay.formats import requests
from backstay.formats.requests import AlarmAction, Message, Operation, SortOrder, SortTarget
from backstay.store import request_errors
from backstay.store.key_ranges import FROM_KEY_ON, RangeSet, key_range
from backstay.store.request_errors import Refused

LONGEST_NAME = 32_768
"""The maximum length of a user or role name, in bytes.

The name is used as a bbolt key. etcd crashes when it applies a WAL entry with a longer name, and crashes again on every
restart.
"""
_ORDERS = frozenset(SortOrder)
_TARGETS = frozenset(SortTarget)


def check_shape(body: Message, max_operations: int) -> None:
    """Raise `Refused` if the request is invalid regardless of the stored data."""
    if isinstance(body, requests.Txn):
        _check_txn(body, max_operations)
        for branch in (body.success, body.failure):
            if not _cannot_collide(branch):
                _written(branch)
    else:
        _check_operation(body)


def is_read_only(txn: requests.Txn) -> bool:
    """Check whether a transaction contains only range requests. As in etcd, a nested transaction is treated as a write."""
    return all(operation.range is not None for operation in (*txn.success, *txn.failure))


_READS = (requests.UserGet, requests.UserList, requests.RoleGet, requests.RoleList, requests.AuthStatus, requests.Range)


def changes_nothing(body: Message) -> bool:
    """Check whether the request is read-only and therefore does not need a WAL entry."""
    if isinstance(body, requests.Alarm):
        return body.action == AlarmAction.GET
    return isinstance(body, _READS) or (isinstance(body, requests.Txn) and is_read_only(body))


def refuse_writes(body: Message) -> None:
    """Raise `Refused` unless the request is read-only."""
    if not changes_nothing(body):
        raise Refused(request_errors.READ_ONLY)


def _check_operation(body: Message) -> None:
    if isinstance(body, requests.Range):
        if not body.key:
            raise Refused(request_errors.KEY_NOT_PROVIDED)
        if body.sort_order not in _ORDERS or body.sort_target not in _TARGETS:
            raise Refused(request_errors.INVALID_SORT)
    elif isinstance(body, requests.Put):
        if not body.key:
            raise Refused(request_errors.KEY_NOT_PROVIDED)
        if body.ignore_value and body.value:
            raise Refused(request_errors.VALUE_PROVIDED)
        if body.ignore_lease and body.lease:
            raise Refused(request_errors.LEASE_PROVIDED)
    elif isinstance(body, requests.DeleteRange):
        if not body.key:
            raise Refused(request_errors.KEY_NOT_PROVIDED)
    elif isinstance(body, requests.UserAdd | requests.RoleAdd) and len(body.name.encode()) > LONGEST_NAME:
        raise Refused(request_errors.REQUEST_TOO_LARGE)


def _check_txn(txn: requests.Txn, limit: int) -> None:
    size = max(len(txn.compare), len(txn.success), len(txn.failure))
    if size > limit:
        raise Refused(request_errors.TOO_MANY_OPERATIONS)
    if not all(compare.key for compare in txn.compare):
        raise Refused(request_errors.KEY_NOT_PROVIDED)
    for operation in (*txn.success, *txn.failure):
        if operation.txn is not None:
            _check_txn(operation.txn, limit - size)
            continue
        part = operation.range or operation.put or operation.delete_range
        if part is None:
            raise Refused(request_errors.KEY_NOT_FOUND)
        _check_operation(part)


def _cannot_collide(operations: tuple[Operation, ...]) -> bool:
    """Return True if a quick check shows that the branch cannot write the same key twice, which is the case for most
    transactions.
    """
    if len(operations) <= 1:
        return not operations or operations[0].txn is None
    puts = [operation.put.key for operation in operations if operation.put is not None]
    others = sum(operation.range is not None for operation in operations)
    return len(puts) + others == len(operations) and len(set(puts)) == len(puts)


def _written(operations: tuple[Operation, ...]) -> tuple[set[bytes], RangeSet]:
    """Return the keys that a transaction branch puts and the ranges that it deletes. Raises `Refused` if a key would be
    written twice.

    Clients may rely on etcd overlooking some duplicates, so this check deliberately overlooks the same ones:

    * a key that one nested transaction puts and a later nested transaction deletes
    * a put that overlaps a delete with no upper bound
    """
    deleted = [RangeSet(key_range(*_deleted(request)) for request in operations if _deleted(request)[0])]
    puts: set[bytes] = set()
    for operation in operations:
        if operation.txn is None:
            continue
        then_puts, then_deleted = _written(operation.txn.success)
        else_puts, else_deleted = _written(operation.txn.failure)
        nested = then_puts | else_puts
        if nested & puts or _hit(nested, deleted):
            raise Refused(request_errors.DUPLICATE_KEY)
        puts |= nested
        deleted += (then_deleted, else_deleted)
    for operation in operations:
        if operation.put is not None:
            key = operation.put.key
            if key in puts or _hit({key}, deleted):
                raise Refused(request_errors.DUPLICATE_KEY)
            puts.add(key)
    return puts, RangeSet(deleted_range for ranges in deleted for deleted_range in ranges)


def _deleted(operation: Operation) -> tuple[bytes, bytes]:
    delete = operation.delete_range
    if delete is None or delete.range_end == FROM_KEY_ON:
        return b"", b""
    return delete.key, delete.range_end


def _hit(keys: set[bytes], deleted: list[RangeSet]) -> bool:
    return any(ranges.holds(key) for ranges in deleted for key in keys)
