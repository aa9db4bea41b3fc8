"""Checks whether a user is authorised to make a request when authentication is enabled.

The check runs when an entry is applied, because permissions may have changed since the request was proposed. It uses
the user name and auth revision from the request header, and follows the rules of the latest etcd releases. Up to 3.5.27
and 3.6.8, etcd did not check nested transactions, so backstay may reject an entry in an old WAL that etcd applied.
"""

from collections.abc import Iterable
from typing import NamedTuple

from backstay.formats import requests
from backstay.formats.requests import Message
from backstay.formats.schema import PermissionType, User
from backstay.store import request_errors
from backstay.store.key_ranges import KeyRange, RangeSet, key_range
from backstay.store.request_errors import Refused
from backstay.store.state import AccessRules, StoreState
from backstay.text.values import LeaseId

ROOT = "root"
"""The name of the administrator user and of the role that has all permissions. The role can be granted even if it has
not been created.
"""


class Login(NamedTuple):
    """The user who made a request and the auth revision of their token. The revision is 0 if the caller is not authenticated."""

    username: str
    auth_revision: int


_ADMIN_ONLY = (
    requests.AuthEnable,
    requests.AuthDisable,
    requests.UserAdd,
    requests.UserDelete,
    requests.UserChangePassword,
    requests.UserGrantRole,
    requests.UserRevokeRole,
    requests.UserList,
    requests.RoleAdd,
    requests.RoleDelete,
    requests.RoleGrantPermission,
    requests.RoleRevokePermission,
    requests.RoleList,
)


def check_permission(state: StoreState, identity: Login, body: Message) -> None:
    """Raise `Refused` if `identity` is not authorised to make the request `body`."""
    access = state.access
    if not access.enabled:
        return
    if isinstance(body, _ADMIN_ONLY):
        require_admin(access, identity)
    elif isinstance(body, requests.Put):
        _check_put(state, identity, body)
    elif isinstance(body, requests.Range):
        _require_read(access, identity, key_range(body.key, body.range_end))
    elif isinstance(body, requests.DeleteRange):
        _check_delete(access, identity, body)
    elif isinstance(body, requests.Txn):
        _check_txn(state, identity, body)
    elif isinstance(body, requests.LeaseRevoke):
        _check_lease(state, identity, body.id)
    elif isinstance(body, requests.UserGet):
        if body.name != identity.username:
            require_admin(access, identity)
    elif isinstance(body, requests.RoleGet):
        user = access.users.get(identity.username)
        if user is None or body.role not in user.roles:
            require_admin(access, identity)


def is_admin(access: AccessRules, identity: Login) -> bool:
    """Check whether the user has the `root` role."""
    user = access.users.get(identity.username)
    return user is not None and ROOT in user.roles


def require_admin(access: AccessRules, identity: Login) -> None:
    """Raise `Refused` if the user does not have the `root` role."""
    if not identity.username:
        raise Refused(request_errors.USER_EMPTY)
    if identity.username not in access.users:
        raise Refused(request_errors.USER_NOT_FOUND)
    if not is_admin(access, identity):
        raise Refused(request_errors.PERMISSION_DENIED)


def _check_put(state: StoreState, identity: Login, put: requests.Put) -> None:
    point = key_range(put.key, b"")
    _require_write(state.access, identity, point)
    _check_lease(state, identity, put.lease)
    if put.prev_kv:
        _require_read(state.access, identity, point)


def _check_delete(access: AccessRules, identity: Login, delete: requests.DeleteRange) -> None:
    within = key_range(delete.key, delete.range_end)
    _require_write(access, identity, within)
    if delete.prev_kv:
        _require_read(access, identity, within)


def _check_txn(state: StoreState, identity: Login, txn: requests.Txn) -> None:
    for compare in txn.compare:
        _require_read(state.access, identity, key_range(compare.key, compare.range_end))
    for operation in (*txn.success, *txn.failure):
        for part in (operation.range, operation.put, operation.delete_range, operation.txn):
            if part is not None:
                check_permission(state, identity, part)


def _check_lease(state: StoreState, identity: Login, lease: int) -> None:
    """Raise `Refused` unless `identity` may write every key of the lease, because revoking the lease deletes these keys."""
    if is_admin(state.access, identity):
        return
    for key in state.leases.keys(LeaseId(lease)):
        _require_write(state.access, identity, key_range(key, b""))


def _require_read(access: AccessRules, identity: Login, wanted: KeyRange) -> None:
    _require(access, identity, wanted, (PermissionType.READ, PermissionType.READWRITE))


def _require_write(access: AccessRules, identity: Login, wanted: KeyRange) -> None:
    _require(access, identity, wanted, (PermissionType.WRITE, PermissionType.READWRITE))


def _require(access: AccessRules, identity: Login, wanted: KeyRange, kinds: Iterable[PermissionType]) -> None:
    if identity.auth_revision == 0:
        raise Refused(request_errors.USER_EMPTY)
    if identity.auth_revision < access.revision:
        raise Refused(request_errors.OLD_AUTH_REVISION)
    user = access.users.get(identity.username)
    if user is None:
        raise Refused(request_errors.PERMISSION_DENIED)
    if ROOT not in user.roles and not _granted(access, user, kinds).covers(wanted):
        raise Refused(request_errors.PERMISSION_DENIED)


def _granted(access: AccessRules, user: User, kinds: Iterable[PermissionType]) -> RangeSet:
    """Return the key ranges for which the user's roles grant one of the given permission types."""
    wanted = tuple(kinds)
    return RangeSet(
        key_range(permission.key, permission.range_end)
        for name in user.roles
        if name in access.roles
        for permission in access.roles[name].permissions
        if permission.kind in wanted
    )
