"""Applies WAL entries to the MVCC state (see etcd-files section 12). This package does not access files or the clock.

    entry, type 0, no data        no-op (a new leader's first entry)
    entry, type 0                 a request, applied atomically after alarms and permissions are checked
    entry, type 1 or 2            a membership change

A request that modifies at least one key increments the revision by exactly one. A rejected request normally produces
etcd's error message. It does not change the state, except that a lease checkpoint may be partly applied. `apply_entry`
is used to replay a WAL, while the server engine calls `apply_request`.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from backstay.formats import raft, requests
from backstay.formats.mvcc import Record
from backstay.formats.raft import ConfChange, EntryType, LogEntry
from backstay.formats.requests import Message, Request, decode_request
from backstay.formats.schema import AlarmType
from backstay.store import range_request, request_errors
from backstay.store.apply import auth, cluster, leases
from backstay.store.apply.permissions import Login, check_permission
from backstay.store.apply.transactions import operations_of, run_txn
from backstay.store.read_view import ReadBudget
from backstay.store.request_errors import Refusal, Refused
from backstay.store.responses import Answer
from backstay.store.state import StoreState
from backstay.store.write_transaction import WriteBatch
from backstay.text.values import Revision

__all__ = ["Applied", "apply_entry", "apply_request", "check_alarms"]


class Applied(NamedTuple):
    """The result of applying a WAL entry: the new revision, the records written, and either the response or the reason
    for rejection.
    """

    revision: Revision
    records: tuple[Record, ...] = ()
    answer: Answer | None = None
    refused: Refusal | None = None
    sealed: Message | None = None
    """If encryption at rest is enabled, the encrypted request to write to the WAL in place of the original (see
    `WriteBatch.sealed`).
    """


def apply_entry(state: StoreState, entry: LogEntry) -> Applied:
    """Apply the next WAL entry and update the consistent index and term. Raises `FormatError` if the entry contains
    data that etcd could not apply.
    """
    if entry.kind is EntryType.NORMAL:
        applied = apply_request(state, decode_request(entry.data)) if entry.data else Applied(state.revision)
    elif entry.kind is EntryType.CONF_CHANGE:
        applied = _apply_membership(state, raft.decode_conf_change(entry.data))
    else:
        changes = raft.decode_conf_change_v2(entry.data)
        # etcd does not write ConfChangeV2 entries. They contain no details about new members, so only removals can be
        # applied.
        applied = Applied(state.revision)
        for step in changes.steps:
            if step.kind is raft.ConfChangeType.REMOVE_NODE:
                applied = _apply_membership(state, ConfChange(step.kind, step.node_id))
    state.consistent_index, state.term = entry.index, entry.term
    return applied


def apply_request(state: StoreState, request: Request, budget: ReadBudget | None = None) -> Applied:
    """Check alarms and permissions, then apply the request to `state`."""
    batch = WriteBatch(state, budget)
    body = request.body
    try:
        if body is None:
            raise Refused(request_errors.UNKNOWN_REQUEST)
        check_alarms(state, body)
        check_permission(state, Login(request.username, request.auth_revision), body)
        answer = _change(state, body, batch)
    except Refused as refused:
        return Applied(state.revision, refused=refused.refusal)
    sealed = batch.sealed(body) if state.sealing is not None else None
    return Applied(state.revision, tuple(batch.records), answer, sealed=sealed)


def _apply_membership(state: StoreState, change: ConfChange) -> Applied:
    try:
        cluster.change_membership(state.cluster, change)
    except Refused as refused:
        return Applied(state.revision, refused=refused.refusal)
    return Applied(state.revision)


_STOPPED_BY_CORRUPTION = (
    requests.Put,
    requests.Range,
    requests.DeleteRange,
    requests.Txn,
    requests.Compaction,
    requests.LeaseGrant,
    requests.LeaseRevoke,
)


def check_alarms(state: StoreState, body: Message) -> None:
    """Raise `Refused` if an active alarm blocks the request `body`."""
    if not state.alarms:
        return
    if state.has_alarm(AlarmType.CORRUPT) and isinstance(body, _STOPPED_BY_CORRUPTION):
        raise Refused(request_errors.CORRUPT)
    if state.has_alarm(AlarmType.NOSPACE) and _takes_space(body):
        raise Refused(request_errors.NO_SPACE)


def _takes_space(body: Message) -> bool:
    """Check whether a request counts against the storage quota. Any transaction that contains a put counts, even if the
    put is in the branch that is not taken.
    """
    if isinstance(body, requests.Txn):
        return any(operation.put is not None for operation in operations_of(body))
    return isinstance(body, requests.Put | requests.LeaseGrant)


def _change(state: StoreState, body: Message, batch: WriteBatch) -> Answer | None:
    answer: Answer | None = None
    if isinstance(body, requests.Put):
        answer = batch.put(body)
        batch.commit()
    elif isinstance(body, requests.DeleteRange):
        answer = batch.delete_range(body)
        batch.commit()
    elif isinstance(body, requests.Txn):
        answer = run_txn(state, body, batch)
        batch.commit()
    elif isinstance(body, requests.Range):
        answer = range_request.read_range(state, body)
    elif isinstance(body, requests.Compaction):
        _compact(state, body)
    elif isinstance(body, requests.LeaseGrant):
        answer = leases.grant(state, body)
    elif isinstance(body, requests.LeaseRevoke):
        leases.revoke(state, body, batch)
    elif isinstance(body, requests.LeaseCheckpoint):
        leases.checkpoint(state, body)
    elif isinstance(body, requests.Alarm):
        answer = cluster.change_alarm(state, body)
    elif type(body) in _ON_ACCESS:
        answer = _ON_ACCESS[type(body)](state.access, body)
    elif type(body) in _ON_CLUSTER:
        _ON_CLUSTER[type(body)](state.cluster, body)
    return answer


def _compact(state: StoreState, request: requests.Compaction) -> None:
    """Mark the history before the requested revision as compacted. It becomes unreadable immediately and is removed
    later by `StoreState.compact_in_steps`.
    """
    if request.revision <= state.compact_revision:
        raise Refused(request_errors.COMPACTED)
    if request.revision > state.revision:
        raise Refused(request_errors.FUTURE_REVISION)
    state.scheduled_compaction = Revision(request.revision)


_Handler = Callable[[Any, Any], Any]

_ON_ACCESS: dict[type[Message], _Handler] = {
    requests.AuthEnable: auth.enable,
    requests.AuthDisable: auth.disable,
    requests.AuthStatus: auth.status,
    requests.UserAdd: auth.add_user,
    requests.UserDelete: auth.delete_user,
    requests.UserGet: auth.get_user,
    requests.UserChangePassword: auth.change_password,
    requests.UserGrantRole: auth.grant_role,
    requests.UserRevokeRole: auth.revoke_role,
    requests.UserList: auth.list_users,
    requests.RoleList: auth.list_roles,
    requests.RoleAdd: auth.add_role,
    requests.RoleDelete: auth.delete_role,
    requests.RoleGet: auth.get_role,
    requests.RoleGrantPermission: auth.grant_permission,
    requests.RoleRevokePermission: auth.revoke_permission,
}
_ON_CLUSTER: dict[type[Message], _Handler] = {
    requests.ClusterVersionSet: cluster.set_version,
    requests.MemberAttributesSet: cluster.set_attributes,
    requests.DowngradeInfoSet: cluster.set_downgrade,
    requests.V2Request: cluster.apply_v2,
}
