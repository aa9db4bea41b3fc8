"""etcdctl-compatible output for users, roles and authentication."""

from collections.abc import Iterator, Sequence

from google.protobuf.message import Message

from backstay.cli.output.etcdctl.golang import quoted, text_of, truth
from backstay.cli.output.etcdctl.response import Printable, header_lines, lines
from backstay.etcd.messages.transactions import FROM_KEY, prefix_end
from backstay.etcd.pb import auth_pb2 as auth
from backstay.etcd.pb import rpc_pb2 as rpc

ROOT = "root"
OPEN_END = "<open ended>"

HeaderResponse = (
    rpc.AuthUserAddResponse
    | rpc.AuthUserDeleteResponse
    | rpc.AuthUserChangePasswordResponse
    | rpc.AuthUserGrantRoleResponse
    | rpc.AuthUserRevokeRoleResponse
    | rpc.AuthRoleAddResponse
    | rpc.AuthRoleDeleteResponse
    | rpc.AuthRoleGrantPermissionResponse
    | rpc.AuthRoleRevokePermissionResponse
)


def done_answer(sentence: str, response: HeaderResponse, *, is_hex: bool) -> Printable:
    """Return the output for commands that modify users or roles: a confirmation message and the response header."""
    return Printable(lambda: sentence, response, lambda: lines(*header_lines(response.header, is_hex=is_hex)))


def names_answer(
    names: Sequence[str], response: Message, header: rpc.ResponseHeader | None = None, *, is_hex: bool = False
) -> Printable:
    """Return the output for `user list` and `role list`. The `fields` format is available only if `header` is given, as
    it is for `role list`.
    """
    if header is None:
        return Printable(lambda: lines(*names), response)
    return Printable(
        lambda: lines(*names),
        response,
        lambda: lines(*header_lines(header, is_hex=is_hex), " ".join(['"Roles" :', *(quoted(name) for name in names)])),
    )


def user_answer(name: str, response: rpc.AuthUserGetResponse) -> Printable:
    """Return the output for `user get`."""
    return Printable(lambda: lines(f"User: {name}", " ".join(["Roles:", *response.roles])), response)


def role_answer(name: str, response: rpc.AuthRoleGetResponse, *, is_hex: bool) -> Printable:
    """Return the output for `role get`, which is also used for each role in `user get --detail`."""
    return Printable(
        lambda: lines(*_role_simple(name, response.perm)),
        response,
        lambda: lines(
            *header_lines(response.header, is_hex=is_hex),
            *(row for permission in response.perm for row in _permission_lines(permission)),
        ),
    )


def auth_status_answer(response: rpc.AuthStatusResponse) -> Printable:
    """Return the output for `auth status`."""
    return Printable(
        lambda: lines(
            f"Authentication Status: {truth(response.enabled)}",
            f"AuthRevision: {response.authRevision}",
        ),
        response,
    )


def revoked_sentence(role: str, key: str, range_end: bytes) -> str:
    """Return the confirmation message for `role revoke-permission`."""
    if not range_end:
        return f"Permission of key {key} is revoked from role {role}"
    end = f"{OPEN_END}" if range_end == FROM_KEY else f"{text_of(range_end)})"
    return f"Permission of range [{key}, {end} is revoked from role {role}"


def _role_simple(name: str, permissions: Sequence[auth.Permission]) -> Iterator[str]:
    yield f"Role {name}"
    for title, kind in (("KV Read:", auth.Permission.READ), ("KV Write:", auth.Permission.WRITE)):
        yield title
        if name == ROOT and not permissions:  # The root role implicitly has access to all keys.
            yield f"\t[, {OPEN_END}"
        for permission in permissions:
            if permission.permType in (kind, auth.Permission.READWRITE):
                yield f"\t{_range_text(permission)}"


def _range_text(permission: auth.Permission) -> str:
    key, range_end = permission.key, permission.range_end
    if not range_end:
        return text_of(key)
    end = OPEN_END if range_end == FROM_KEY else f"{text_of(range_end)})"
    prefix = f" (prefix {text_of(key)})" if key and prefix_end(key) == range_end else ""
    return f"[{text_of(key)}, {end}{prefix}"


def _permission_lines(permission: auth.Permission) -> Iterator[str]:
    yield f'"PermType" :  {auth.Permission.Type.Name(permission.permType)}'
    yield f'"Key" : {quoted(permission.key)}'
    yield f'"RangeEnd" : {quoted(permission.range_end)}'
