"""Checks the permissions that are not checked when a WAL entry is applied. This covers some calls that have no WAL
entry, and requests that etcd checks only before applying them.

The rules match the latest etcd releases. `apply.permissions` checks all other requests.
"""

from backstay.formats import requests
from backstay.formats.requests import AlarmAction, Message
from backstay.store import request_errors
from backstay.store.apply.permissions import Login, check_permission, require_admin
from backstay.store.request_errors import Refused
from backstay.store.state import StoreState
from backstay.text.values import LeaseId


def check_rights(state: StoreState, identity: Login, body: Message) -> None:
    """Raise `Refused` if `identity` is not authorised to make the request `body`. This covers only checks that
    `apply.permissions` does not perform.
    """
    if not state.access.enabled:
        return
    if isinstance(body, requests.Compaction) or (isinstance(body, requests.Alarm) and body.action != AlarmAction.GET):
        require_admin(state.access, identity)
    elif isinstance(body, requests.LeaseGrant | requests.LeaseRevoke | requests.Alarm):
        require_identity(state, identity)


def require_identity(state: StoreState, identity: Login) -> None:
    """Raise `Refused` if authentication is enabled and the caller is not authenticated."""
    if state.access.enabled and not identity.username:
        raise Refused(request_errors.USER_EMPTY)


def require_administrator(state: StoreState, identity: Login) -> None:
    """Raise `Refused` if authentication is enabled and the caller does not have the `root` role."""
    if state.access.enabled:
        require_admin(state.access, identity)


def check_attached(state: StoreState, identity: Login, lease: LeaseId, *, writes: bool) -> None:
    """Raise `Refused` unless the caller has write permission for every key attached to `lease`. If `writes` is false,
    read permission is required instead.
    """
    require_identity(state, identity)
    for key in state.leases.keys(lease) if state.access.enabled else ():
        check_permission(state, identity, requests.Put(key) if writes else requests.Range(key))
