"""Changes of users, roles and permissions.

Every change that has an effect increments the auth revision, except for switching access control on. The caller's permission
has already been checked (`permissions`).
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
    """Switch access control on; needs the user root with the role root."""
    if access.enabled:
        return
    root = access.users.get(ROOT)
    if root is None:
        raise Refused(request_errors.ROOT_USER_MISSING)
    if ROOT not in root.roles:
        raise Refused(request_errors.ROOT_ROLE_MISSING)
    access.enabled = True


def disable(access: AccessRules, _: requests.AuthDisable) -> None:
    """Switch access control off."""
    if access.enabled:
        access.enabled = False
        access.revision += 1


def status(access: AccessRules, _: requests.AuthStatus) -> AuthStatusAnswer:
    """Whether access control is on."""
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
    """Delete a user. While access control is on, root cannot be deleted."""
    if access.enabled and request.name == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    del access.users[_user(access, request.name).name]
    access.revision += 1


def change_password(access: AccessRules, request: requests.UserChangePassword) -> None:
    """Give a user another password."""
    user = _user(access, request.name)
    password = b""
    if not user.no_password:
        password = _password(access, request.name, request.password, request.hashed_password)
    access.users[user.name] = replace(user, password=password)
    access.revision += 1


def grant_role(access: AccessRules, request: requests.UserGrantRole) -> None:
    """Give a role to a user. Nothing changes if the user already has it."""
    user = _user(access, request.user)
    if request.role != ROOT and request.role not in access.roles:
        raise Refused(request_errors.ROLE_NOT_FOUND)
    if request.role in user.roles:
        return
    access.users[user.name] = replace(user, roles=tuple(sorted((*user.roles, request.role), key=str.encode)))
    access.revision += 1


def revoke_role(access: AccessRules, request: requests.UserRevokeRole) -> None:
    """Take a role from a user."""
    if access.enabled and request.name == ROOT and request.role == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    user = _user(access, request.name)
    if request.role not in user.roles:
        raise Refused(request_errors.ROLE_NOT_GRANTED)
    access.users[user.name] = _without_role(user, request.role)
    access.revision += 1


def get_user(access: AccessRules, request: requests.UserGet) -> NamesAnswer:
    """The roles of one user."""
    return NamesAnswer(_user(access, request.name).roles)


def list_users(access: AccessRules, _: requests.UserList) -> NamesAnswer:
    """All users."""
    return NamesAnswer(tuple(sorted(access.users, key=str.encode)))


def list_roles(access: AccessRules, _: requests.RoleList) -> NamesAnswer:
    """All roles that were created. The built-in role root is listed only if somebody has created it too."""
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
    """Delete a role and take it from every user. While access control is on, the role root cannot be deleted."""
    if access.enabled and request.role == ROOT:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    del access.roles[_role(access, request.role).name]
    for user in list(access.users.values()):
        if request.role in user.roles:
            access.users[user.name] = _without_role(user, request.role)
    access.revision += 1


def get_role(access: AccessRules, request: requests.RoleGet) -> PermissionsAnswer:
    """The permissions of one role."""
    role = _role(access, request.role)
    return PermissionsAnswer((_EVERYTHING,) if role.name == ROOT else role.permissions)


def grant_permission(access: AccessRules, request: requests.RoleGrantPermission) -> None:
    """Add a permission to a role, or change the type of the permission for the same range."""
    given = request.permission
    if given is None:
        raise Refused(request_errors.PERMISSION_NOT_GIVEN)
    backwards = given.range_end not in (b"", FROM_KEY_ON) and given.range_end <= given.key
    if not given.key or backwards:
        raise Refused(request_errors.INVALID_AUTH_MANAGEMENT)
    role = _role(access, request.name)
    permission = Permission(permission_type(given.kind), given.key, given.range_end)
    # As in etcd, only the first permission with this key is compared. If it has another range, a second permission is added.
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
    """Remove the permissions over exactly this range from a role."""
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
    """The bcrypt text to store.

    Logs of etcd 3.4 contain the plain password, which each member hashed with its own salt. Such a password is not stored.
    The user is added to `access.unhashed`, so that the caller can report it.
    """
    if plain and not hashed:
        access.unhashed.append(name)
        return b""
    try:
        return base64.b64decode(hashed, validate=True)
    except binascii.Error, ValueError:
        raise Refused(request_errors.NO_PASSWORD_USER) from None
