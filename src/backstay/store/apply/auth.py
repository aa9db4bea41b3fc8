"""Applies changes to users, roles and permissions.

Every effective change increments the auth revision, except for enabling authentication. The caller's permissions have
already been checked by the `permissions` module.
"""

import base64
import binascii
from dataclasses import replace

from backstay.formats import requests
from backstay.formats.schema import Permission, PermissionType, Role, User, permission_type
from backstay.store import request_errors
from backstay.store.apply.permissions import ROOT
from backstay.store.key_ranges import FROM_KEY_ON
from backstay.store.request_errors import Refused
from backstay.store.responses import AuthStatusAnswer, NamesAnswer, PermissionsAnswer
from backstay.store.state import AccessRules

_EVERYTHING = Permission(PermissionType.READWRITE, b"", FROM_KEY_ON)


def enable(access: AccessRules, _: requests.AuthEnable) -> None:
    """Enable authentication. The `root` user must exist and have the `root` role."""
    if access.enabled:
        return
    root = access.users.get(ROOT)
    if root is None:
        raise Refused(request_errors.ROOT_USER_MISSING)
    if ROOT not in root.roles:
        raise Refused(request_errors.ROOT_ROLE_MISSING)
    access.enabled = True


def disable(access: AccessRules, _: requests.AuthDisable) -> None:
    """Disable authentication."""
    if access.enabled:
        access.enabled = False
        access.revision += 1


def status(access: AccessRules, _: requests.AuthStatus) -> AuthStatusAnswer:
    """Return whether authentication is enabled, and the current auth revision."""
    return AuthStatusAnswer(access.enabled, access.revision)


def add_user(access: AccessRules, request: requests.UserAdd) -> None:
    """Create a user."""
    if not request.name:
        raise Refused(request_errors.USER_EMPTY)
    if request.name in access.users:
        raise Refused(request_errors.USER_EXISTS)
    no_password = request.options is not None and request.options.no_password
    password = b"" if no_password else _password(access, request.name, request.password, request.hashed_password)
    access.users[request.name] = User(request.name, password, no_password=no_password)
    access.revision += 1


def delete_user(access: AccessRules, request: requests.UserDelete) -> None:
    """Delete a user. The `root` user cannot be deleted while authentication is enabled."""
    if access.enabled and request.name == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    del access.users[_user(access, request.name).name]
    access.revision += 1


def change_password(access: AccessRules, request: requests.UserChangePassword) -> None:
    """Change a user's password."""
    user = _user(access, request.name)
    password = b""
    if not user.no_password:
        password = _password(access, request.name, request.password, request.hashed_password)
    access.users[user.name] = replace(user, password=password)
    access.revision += 1


def grant_role(access: AccessRules, request: requests.UserGrantRole) -> None:
    """Grant a role to a user. This has no effect if the user already has the role."""
    user = _user(access, request.user)
    if request.role != ROOT and request.role not in access.roles:
        raise Refused(request_errors.ROLE_NOT_FOUND)
    if request.role in user.roles:
        return
    access.users[user.name] = replace(user, roles=tuple(sorted((*user.roles, request.role), key=str.encode)))
    access.revision += 1


def revoke_role(access: AccessRules, request: requests.UserRevokeRole) -> None:
    """Revoke a role from a user."""
    if access.enabled and request.name == ROOT and request.role == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    user = _user(access, request.name)
    if request.role not in user.roles:
        raise Refused(request_errors.ROLE_NOT_GRANTED)
    access.users[user.name] = _without_role(user, request.role)
    access.revision += 1


def get_user(access: AccessRules, request: requests.UserGet) -> NamesAnswer:
    """Return the roles granted to a user."""
    return NamesAnswer(_user(access, request.name).roles)


def list_users(access: AccessRules, _: requests.UserList) -> NamesAnswer:
    """Return the names of all users in sorted order."""
    return NamesAnswer(tuple(sorted(access.users, key=str.encode)))


def list_roles(access: AccessRules, _: requests.RoleList) -> NamesAnswer:
    """Return the names of all roles. The built-in `root` role is listed only if it has been created explicitly."""
    return NamesAnswer(tuple(sorted(access.roles, key=str.encode)))


def add_role(access: AccessRules, request: requests.RoleAdd) -> None:
    """Create a role."""
    if not request.name:
        raise Refused(request_errors.ROLE_EMPTY)
    if request.name in access.roles:
        raise Refused(request_errors.ROLE_EXISTS)
    access.roles[request.name] = Role(request.name)
    access.revision += 1


def delete_role(access: AccessRules, request: requests.RoleDelete) -> None:
    """Delete a role and revoke it from all users. The `root` role cannot be deleted while authentication is enabled."""
    if access.enabled and request.role == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    del access.roles[_role(access, request.role).name]
    for user in list(access.users.values()):
        if request.role in user.roles:
            access.users[user.name] = _without_role(user, request.role)
    access.revision += 1


def get_role(access: AccessRules, request: requests.RoleGet) -> PermissionsAnswer:
    """Return the permissions granted to a role."""
    role = _role(access, request.role)
    return PermissionsAnswer((_EVERYTHING,) if role.name == ROOT else role.permissions)


def grant_permission(access: AccessRules, request: requests.RoleGrantPermission) -> None:
    """Grant a permission to a role. If the role already has a permission for the same key range, its type is normally updated."""
    given = request.permission
    if given is None:
        raise Refused(request_errors.PERMISSION_NOT_GIVEN)
    backwards = given.range_end not in (b"", FROM_KEY_ON) and given.range_end <= given.key
    if not given.key or backwards:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    role = _role(access, request.name)
    permission = Permission(permission_type(given.kind), given.key, given.range_end)
    # As in etcd, check only the first existing permission that starts at this key. If that permission has a different
    # range end, add a new permission instead of updating it.
    same_key = [at for at, granted in enumerate(role.permissions) if granted.key == given.key]
    permissions = list(role.permissions)
    if same_key and permissions[same_key[0]].range_end == given.range_end:
        permissions[same_key[0]] = permission
    else:
        permissions.append(permission)
        permissions.sort(key=lambda granted: granted.key)
    access.roles[role.name] = replace(role, permissions=tuple(permissions))
    access.revision += 1


def revoke_permission(access: AccessRules, request: requests.RoleRevokePermission) -> None:
    """Revoke a role's permissions for exactly the given key range."""
    role = _role(access, request.role)
    wanted = (request.key, request.range_end)
    kept = tuple(permission for permission in role.permissions if (permission.key, permission.range_end) != wanted)
    if len(kept) == len(role.permissions):
        raise Refused(request_errors.PERMISSION_NOT_GRANTED)
    access.roles[role.name] = replace(role, permissions=kept)
    access.revision += 1


def _user(access: AccessRules, name: str) -> User:
    user = access.users.get(name)
    if user is None:
        raise Refused(request_errors.USER_NOT_FOUND)
    return user


def _role(access: AccessRules, name: str) -> Role:
    role = access.roles.get(name)
    if role is None:
        raise Refused(request_errors.ROLE_NOT_FOUND)
    return role


def _without_role(user: User, role: str) -> User:
    return replace(user, roles=tuple(granted for granted in user.roles if granted != role))


def _password(access: AccessRules, name: str, plain: str, hashed: str) -> bytes:
    """Return the bcrypt hash to store for a user.

    etcd 3.4 writes plaintext passwords to the WAL, and each member hashes them with its own salt. These passwords are
    not stored. Instead, the user is added to `access.unhashed` so that the caller can report the missing password.
    """
    if plain and not hashed:
        access.unhashed.append(name)
        return b""
    try:
        return base64.b64decode(hashed, validate=True)
    except binascii.Error, ValueError:
        raise Refused(request_errors.NO_PASSWORD_USER) from None
