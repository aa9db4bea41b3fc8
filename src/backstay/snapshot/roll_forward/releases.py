"""Detect requests that some etcd releases apply and others reject.

The WAL contains requests but not their results, and neither the WAL nor a backup records the exact release.
`store.apply` follows the latest releases. If an older release would behave differently, the effect of the entry is
unknown, and so is every later revision.

* Before 3.5.28 and 3.6.9, permissions are not checked for nested transactions, or for the lease and previous value of a
  put in a transaction.
* Before 3.5.33, 3.6.14 and 3.7.1, the NOSPACE alarm does not block a put in a nested transaction.
* Before 3.6, permissions are not checked between an alarm and the next restart, and only the later of two alarms takes
  effect.

Kubernetes does not make any of these requests.
"""

from dataclasses import replace

from backstay.formats import requests
from backstay.formats.requests import AlarmAction, Message, Operation, Request
from backstay.store import request_errors
from backstay.store.apply import check_alarms
from backstay.store.apply.permissions import Login, check_permission
from backstay.store.apply.transactions import run_txn
from backstay.store.key_ranges import key_range
from backstay.store.request_errors import Refusal, Refused
from backstay.store.state import StoreState
from backstay.store.write_transaction import WriteBatch
from backstay.text.values import LeaseId

_ONLY_READS = (
    requests.Range, requests.AuthStatus, requests.UserGet, requests.UserList, requests.RoleGet, requests.RoleList
)  # fmt: skip


def depends_on_release(state: StoreState, request: Request) -> bool:
    """Check whether the effect of `request` on `state` differs between etcd releases."""
    body = request.body
    if body is None or not (state.alarms or state.access.enabled):
        return False
    is_old = not state.cluster.version.startswith(("3.6", "3.7"))
    if isinstance(body, requests.Alarm):
        return is_old and body.action == AlarmAction.ACTIVATE and any(alarm.kind != body.kind for alarm in state.alarms)
    login = Login(request.username, request.auth_revision)
    if _refusal(state, login, body) is None:
        # Older etcd releases have an additional check: to revoke a lease that has keys attached, even an administrator
        # needs an up-to-date auth token.
        is_outdated = state.access.enabled and request.auth_revision < state.access.revision
        return is_outdated and isinstance(body, requests.LeaseRevoke) and bool(state.leases.keys(LeaseId(body.id)))
    checked = _as_checked_by_old_releases(body) if isinstance(body, requests.Txn) else body
    refusal = _refusal(state, login, checked)
    is_unchecked = is_old and bool(state.alarms) and refusal not in (request_errors.NO_SPACE, request_errors.CORRUPT)
    return (refusal is None or is_unchecked) and _would_change(state, body)


def _refusal(state: StoreState, login: Login, body: Message) -> Refusal | None:
    try:
        check_alarms(state, body)
        check_permission(state, login, body)
    except Refused as refused:
        return refused.refusal
    return None


def _as_checked_by_old_releases(txn: requests.Txn) -> requests.Txn:
    def checked(operations: tuple[Operation, ...]) -> tuple[Operation, ...]:
        return tuple(
            Operation(put=requests.Put(operation.put.key)) if operation.put is not None else operation
            for operation in operations
            if operation.txn is None
        )

    return replace(txn, success=checked(txn.success), failure=checked(txn.failure))


def _would_change(state: StoreState, body: Message) -> bool:
    """Check whether the request could modify any data if it were permitted."""
    if isinstance(body, requests.DeleteRange):
        return any(True for _ in state.keys(key_range(body.key, body.range_end)))
    if not isinstance(body, requests.Txn):
        return not isinstance(body, _ONLY_READS)
    batch = WriteBatch(state)  # This batch is never committed.
    try:
        run_txn(state, body, batch)
    except Refused:
        return False
    return bool(batch.records)
