"""Executes transactions, including nested transactions, in three steps.

1. All comparisons, at every nesting level, are evaluated against the state *before* the transaction to select the
   branches.
2. Every operation in the selected branches is validated so that the transaction is applied atomically.
3. The operations are executed in order.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import CompareResult, CompareTarget
from backstay.store import range_request, request_errors
from backstay.store.key_ranges import key_range
from backstay.store.request_errors import Refused
from backstay.store.responses import OperationAnswer, TxnAnswer
from backstay.store.state import StoreState
from backstay.store.write_transaction import WriteBatch
from backstay.text.values import LeaseId

_ABSENT = KeyValue(b"")


@dataclass(frozen=True, slots=True)
class _Path:
    """The selected branch of a transaction. `nested` contains the selected branch of each nested transaction in `operations`."""

    succeeded: bool
    operations: tuple[requests.Operation, ...]
    nested: tuple[_Path, ...]


def run_txn(state: StoreState, txn: requests.Txn, batch: WriteBatch) -> TxnAnswer:
    """Execute `txn` in `batch`. If `Refused` is raised, the caller must discard the batch."""
    path = _choose(state, txn)
    _check(state, path)
    return _run(batch, path)


def operations_of(txn: requests.Txn) -> Iterator[requests.Operation]:
    """Yield every operation in both branches of the transaction, including nested transactions."""
    pending = [*txn.success, *txn.failure]
    while pending:
        operation = pending.pop()
        yield operation
        if operation.txn is not None:
            pending += (*operation.txn.success, *operation.txn.failure)


def _choose(state: StoreState, txn: requests.Txn) -> _Path:
    succeeded = all(_holds(state, compare) for compare in txn.compare)
    operations = txn.success if succeeded else txn.failure
    return _Path(
        succeeded,
        operations,
        tuple(_choose(state, operation.txn) for operation in operations if operation.txn is not None),
    )


def _holds(state: StoreState, compare: requests.Compare) -> bool:
    """Check whether a transaction comparison is true for every key in its range."""
    found = False
    for key in state.keys(key_range(compare.key, compare.range_end)):
        found = True
        item = state.read(key)
        if item is not None and compare.target == CompareTarget.VALUE:
            item = state.opened(item)
        if item is not None and not _compare(compare, item):
            return False
    if found:
        return True
    # If the key does not exist, a value comparison is always false, and the version and revisions are treated as 0.
    return compare.target != CompareTarget.VALUE and _compare(compare, _ABSENT)


def _compare(compare: requests.Compare, item: KeyValue) -> bool:
    if compare.target == CompareTarget.VALUE:
        given_value = compare.value or b""
        order = (item.value > given_value) - (item.value < given_value)
    else:
        numbers: dict[int, tuple[int, int | None]] = {
            CompareTarget.VERSION: (item.version, compare.version),
            CompareTarget.CREATE: (item.create_revision, compare.create_revision),
            CompareTarget.MOD: (item.mod_revision, compare.mod_revision),
            CompareTarget.LEASE: (item.lease, compare.lease),
        }
        stored, given = numbers.get(compare.target, (0, 0))  # An unknown comparison target compares as equal.
        order = (stored > (given or 0)) - (stored < (given or 0))
    verdicts: dict[int, bool] = {
        CompareResult.EQUAL: order == 0,
        CompareResult.NOT_EQUAL: order != 0,
        CompareResult.GREATER: order > 0,
        CompareResult.LESS: order < 0,
    }
    return verdicts.get(compare.result, True)  # An unknown comparison operator evaluates to true.


def _check(state: StoreState, path: _Path) -> None:
    """Raise `Refused` if any operation in the selected branches is invalid for the state before the transaction."""
    nested = iter(path.nested)
    for operation in path.operations:
        if operation.range is not None:
            if operation.range.revision:
                range_request.check_revision(state, operation.range.revision)
        elif operation.put is not None:
            put = operation.put
            if put.lease and LeaseId(put.lease) not in state.leases.granted:
                raise Refused(request_errors.LEASE_NOT_FOUND)
            if (put.ignore_value or put.ignore_lease) and state.read(put.key) is None:
                raise Refused(request_errors.KEY_NOT_FOUND)
        elif operation.txn is not None:
            _check(state, next(nested))


def _run(batch: WriteBatch, path: _Path) -> TxnAnswer:
    nested = iter(path.nested)
    answers: list[OperationAnswer | None] = []
    for operation in path.operations:
        if operation.range is not None:
            answers.append(batch.read_range(operation.range))
        elif operation.put is not None:
            answers.append(batch.put(operation.put))
        elif operation.delete_range is not None:
            answers.append(batch.delete_range(operation.delete_range))
        elif operation.txn is not None:
            answers.append(_run(batch, next(nested)))
        else:
            answers.append(None)
    return TxnAnswer(path.succeeded, tuple(answers))
