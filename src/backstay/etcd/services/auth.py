"""etcd's Auth service: enable or disable authentication, and manage users, roles and permissions.

Available as `client.auth`. The client's own authentication is handled in `transport/calls.py`.
"""

from dataclasses import dataclass

from backstay.etcd.messages import methods, results
from backstay.etcd.messages.results import Header, Permission, PermissionType, header_of
from backstay.etcd.pb import auth_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller

_TYPES = {
    PermissionType.READ: auth_pb2.Permission.READ,
    PermissionType.WRITE: auth_pb2.Permission.WRITE,
    PermissionType.READWRITE: auth_pb2.Permission.READWRITE,
}


@dataclass(frozen=True, slots=True)
class AuthStatus:
    """Whether authentication is enabled, and the revision of the auth store."""

    header: Header
    is_enabled: bool
    revision: int


class Auth:
    """A client for etcd's Auth service. While authentication is enabled, changes require the `root` role."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def enable(self) -> Header:
        """Enable authentication. This requires a `root` user with the `root` role."""
        return header_of(self._caller.unary(methods.AUTH_ENABLE, rpc.AuthEnableRequest()).header)

    def disable(self) -> Header:
        """Disable authentication."""
        return header_of(self._caller.unary(methods.AUTH_DISABLE, rpc.AuthDisableRequest()).header)

    def status(self) -> AuthStatus:
        """Return the authentication status. Raises `RequestRefused` on etcd 3.4, which does not support this call."""
        response = self._caller.unary(methods.AUTH_STATUS, rpc.AuthStatusRequest())
        return AuthStatus(header_of(response.header), response.enabled, response.authRevision)

    def authenticate(self, name: str, password: str) -> str:
        """Return an auth token for the user. Raises `AuthenticationFailed` if the credentials are invalid."""
        return self._caller.unary(methods.AUTHENTICATE, rpc.AuthenticateRequest(name=name, password=password)).token

    def add_user(self, name: str, password: str = "", *, has_no_password: bool = False) -> Header:
        """Add a user. With `has_no_password`, only a client certificate can authenticate it."""
        options = auth_pb2.UserAddOptions(no_password=has_no_password)
        request = rpc.AuthUserAddRequest(name=name, password=password, options=options)
        return header_of(self._caller.unary(methods.USER_ADD, request).header)

    def user_roles(self, name: str) -> tuple[str, ...]:  # used by: programs
        """Return the roles granted to a user."""
        return tuple(self._caller.unary(methods.USER_GET, rpc.AuthUserGetRequest(name=name)).roles)

    def users(self) -> tuple[str, ...]:
        """Return the names of all users."""
        return tuple(self._caller.unary(methods.USER_LIST, rpc.AuthUserListRequest()).users)

    def delete_user(self, name: str) -> Header:
        """Delete a user and invalidate the user's tokens."""
        return header_of(self._caller.unary(methods.USER_DELETE, rpc.AuthUserDeleteRequest(name=name)).header)

    def change_password(self, name: str, password: str) -> Header:
        """Change a user's password, which invalidates the user's tokens."""
        request = rpc.AuthUserChangePasswordRequest(name=name, password=password)
        return header_of(self._caller.unary(methods.USER_CHANGE_PASSWORD, request).header)

    def grant_role(self, user: str, role: str) -> Header:
        """Grant a role to a user."""
        request = rpc.AuthUserGrantRoleRequest(user=user, role=role)
        return header_of(self._caller.unary(methods.USER_GRANT_ROLE, request).header)

    def revoke_role(self, user: str, role: str) -> Header:
        """Revoke a role from a user."""
        request = rpc.AuthUserRevokeRoleRequest(name=user, role=role)
        return header_of(self._caller.unary(methods.USER_REVOKE_ROLE, request).header)

    def add_role(self, name: str) -> Header:
        """Add a role without permissions."""
        return header_of(self._caller.unary(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=name)).header)

    def role_permissions(self, name: str) -> tuple[Permission, ...]:  # used by: programs
        """Return the permissions of a role."""
        response = self._caller.unary(methods.ROLE_GET, rpc.AuthRoleGetRequest(role=name))
        return tuple(results.permission_of(permission) for permission in response.perm)

    def roles(self) -> tuple[str, ...]:
        """Return the names of all roles."""
        return tuple(self._caller.unary(methods.ROLE_LIST, rpc.AuthRoleListRequest()).roles)

    def delete_role(self, name: str) -> Header:
        """Delete a role and revoke it from all users."""
        return header_of(self._caller.unary(methods.ROLE_DELETE, rpc.AuthRoleDeleteRequest(role=name)).header)

    def grant_permission(self, role: str, permission: Permission) -> Header:
        """Add a permission to a role. If the role already has a permission for the same range, change its type."""
        message = auth_pb2.Permission(
            permType=_TYPES[permission.kind], key=permission.key, range_end=permission.range_end
        )
        request = rpc.AuthRoleGrantPermissionRequest(name=role, perm=message)
        return header_of(self._caller.unary(methods.ROLE_GRANT_PERMISSION, request).header)

    def revoke_permission(self, role: str, key: bytes, range_end: bytes = b"") -> Header:
        """Revoke the role's permission for exactly this key range."""
        request = rpc.AuthRoleRevokePermissionRequest(role=role, key=key, range_end=range_end)
        return header_of(self._caller.unary(methods.ROLE_REVOKE_PERMISSION, request).header)
