"""Commands for etcd's Auth service: `backstay ctl auth`, `ctl user` and `ctl role`."""

import sys

import click

from backstay import errors
from backstay.cli.commands.ctl.decorator import (
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    etcd_message,
    flag,
    print_line,
    text,
)
from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.auth import (
    auth_status_answer,
    done_answer,
    names_answer,
    revoked_sentence,
    role_answer,
    user_answer,
)
from backstay.etcd.messages import methods
from backstay.etcd.messages.transactions import FROM_KEY, prefix_end
from backstay.etcd.pb import auth_pb2 as auth
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.sources import key_text

ROOT = "root"
_ROOT_ROLE_MISSING = "etcdserver: root user does not have root role"


@ctl_command(changes=True, examples="backstay ctl auth enable")
@arguments("")
def enable(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Enable authentication. The root user is granted the root role if it does not already have it."""
    if words:
        bad_arguments("auth enable command does not accept any arguments")
    with ctl.client() as client:
        if ctl.dry_run:
            ctl.plan("enable authentication")
            return
        try:
            client.exchange(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
        except errors.BackstayError as problem:
            if etcd_message(problem) != _ROOT_ROLE_MISSING:
                raise
            client.exchange(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=ROOT))
            client.exchange(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=ROOT, role=ROOT))
            client.exchange(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
    print_line("Authentication Enabled")


@ctl_command(changes=True, examples="backstay ctl --user root auth disable")
@arguments("")
def disable(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Disable authentication."""
    if words:
        bad_arguments("auth disable command does not accept any arguments")
    with ctl.client() as client:
        response = ctl.change(
            client, methods.AUTH_DISABLE, rpc.AuthDisableRequest(), "disable authentication", forms=tuple(EtcdFormat)
        )
    if response is not None:
        print_line("Authentication Disabled")


@ctl_command(examples="backstay ctl auth status")
@arguments("")
def status(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Print whether authentication is enabled, and the current auth revision."""
    if words:
        bad_arguments("auth status command does not accept any arguments")
    with ctl.client() as client:
        response = client.exchange(methods.AUTH_STATUS, rpc.AuthStatusRequest())
    ctl.show(auth_status_answer(response))


_LISTED = (EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.PROTOBUF, EtcdFormat.YAML)


@ctl_command(
    changes=True,
    examples="""
    backstay ctl user add reader
    backstay ctl user add kube-apiserver --no-password
    echo "$PASSWORD" | backstay ctl user add reader --interactive=false
    """,
)
@arguments("NAME[:PASSWORD]")
@flag(
    "--interactive",
    default=True,
    help="Prompt for the password (the default). With --interactive=false, read it from standard input.",
)
@text(
    "--new-user-password",
    help="The new user's password. If you use this option, pass only the user name as the argument.",
)
@flag("--no-password", help="Create a user without a password, for certificate authentication only.")
def add_user(*, ctl: Ctl, words: tuple[str, ...], interactive: bool, new_user_password: str, no_password: bool) -> None:
    """Add a user."""
    if len(words) != 1:
        bad_arguments("user add command requires user name as its argument")
    (name,), password = words, new_user_password
    if not no_password and not password:
        name, colon, password = name.partition(":")
        if colon and not name:
            bad_arguments("empty user name is not allowed")
        if not colon:
            password = _password(name, interactive=interactive)
    request = rpc.AuthUserAddRequest(
        name=name, password="" if no_password else password, options=auth.UserAddOptions(no_password=no_password)
    )
    with ctl.client() as client:
        response = ctl.change(client, methods.USER_ADD, request, f"add the user {name}")
    if response is not None:
        ctl.show(done_answer(f"User {name} created", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl user delete reader")
@arguments("NAME")
def delete_user(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Delete a user."""
    if len(words) != 1:
        bad_arguments("user delete command requires user name as its argument")
    (name,) = words
    with ctl.client() as client:
        request = rpc.AuthUserDeleteRequest(name=name)
        response = ctl.change(client, methods.USER_DELETE, request, f"delete the user {name}")
    if response is not None:
        ctl.show(done_answer(f"User {name} deleted", response, is_hex=ctl.is_hex))


@ctl_command(examples="backstay ctl user get reader --detail")
@arguments("NAME")
@flag("--detail", help="Also print the permissions of the user's roles.")
def get_user(*, ctl: Ctl, words: tuple[str, ...], detail: bool) -> None:
    """Print the roles of a user."""
    if len(words) != 1:
        bad_arguments("user get command requires user name as its argument")
    (name,) = words
    with ctl.client() as client:
        response = client.exchange(methods.USER_GET, rpc.AuthUserGetRequest(name=name))
        if not detail:
            ctl.show(user_answer(name, response))
            return
        print_line(f"User: {name}")
        for role in response.roles:
            click.echo()
            ctl.show(
                role_answer(
                    role, client.exchange(methods.ROLE_GET, rpc.AuthRoleGetRequest(role=role)), is_hex=ctl.is_hex
                )
            )


@ctl_command(examples="backstay ctl user list")
@arguments("")
def list_users(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """List all users."""
    if words:
        bad_arguments("user list command requires no arguments")
    ctl.require(*_LISTED)
    with ctl.client() as client:
        response = client.exchange(methods.USER_LIST, rpc.AuthUserListRequest())
    ctl.show(names_answer(response.users, response))


@ctl_command(
    changes=True,
    examples="""
    backstay ctl user passwd reader
    echo "$PASSWORD" | backstay ctl user passwd reader --interactive=false
    """,
)
@arguments("NAME")
@flag(
    "--interactive",
    default=True,
    help="Prompt for the password (the default). With --interactive=false, read it from standard input.",
)
def change_password(*, ctl: Ctl, words: tuple[str, ...], interactive: bool) -> None:
    """Change a user's password."""
    if len(words) != 1:
        bad_arguments("user passwd command requires user name as its argument")
    (name,) = words
    request = rpc.AuthUserChangePasswordRequest(name=name, password=_password(name, interactive=interactive))
    with ctl.client() as client:
        response = ctl.change(client, methods.USER_CHANGE_PASSWORD, request, f"change the password of the user {name}")
    if response is not None:
        ctl.show(done_answer("Password updated", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl user grant-role reader reading")
@arguments("NAME ROLE")
def grant_role(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Grant a role to a user."""
    if len(words) != 2:
        bad_arguments("user grant command requires user name and role name as its argument")
    name, role = words
    with ctl.client() as client:
        request = rpc.AuthUserGrantRoleRequest(user=name, role=role)
        response = ctl.change(client, methods.USER_GRANT_ROLE, request, f"grant the role {role} to the user {name}")
    if response is not None:
        ctl.show(done_answer(f"Role {role} is granted to user {name}", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl user revoke-role reader reading")
@arguments("NAME ROLE")
def revoke_role(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Revoke a role from a user."""
    if len(words) != 2:
        bad_arguments("user revoke-role requires user name and role name as its argument")
    name, role = words
    with ctl.client() as client:
        request = rpc.AuthUserRevokeRoleRequest(name=name, role=role)
        response = ctl.change(client, methods.USER_REVOKE_ROLE, request, f"revoke the role {role} from the user {name}")
    if response is not None:
        ctl.show(done_answer(f"Role {role} is revoked from user {name}", response, is_hex=ctl.is_hex))


def _password(name: str, *, interactive: bool) -> str:
    """Read a new password. Prompt twice on the terminal if `interactive` is set, otherwise read one word from standard input."""
    if not interactive:
        return (sys.stdin.readline().split() or [""])[0]
    if not sys.stdin.isatty():
        bad_arguments("empty password")
    password = click.prompt(f"Password of {name}", hide_input=True, default="", show_default=False, err=True)
    if not password:
        bad_arguments("empty password")
    again = click.prompt(f"Type password of {name} again for confirmation", hide_input=True, default="", err=True)
    if password != again:
        bad_arguments("given passwords are different")
    return str(password)


_KINDS = {"READ": auth.Permission.READ, "WRITE": auth.Permission.WRITE, "READWRITE": auth.Permission.READWRITE}
_BOTH = "--from-key and --prefix flags are mutually exclusive"


@ctl_command(changes=True, examples="backstay ctl role add reading")
@arguments("ROLE")
def add_role(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Add a role without permissions."""
    role = _role(words, "role add command requires role name as its argument")
    with ctl.client() as client:
        response = ctl.change(client, methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=role), f"add the role {role}")
    if response is not None:
        ctl.show(done_answer(f"Role {role} created", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl role delete reading")
@arguments("ROLE")
def delete_role(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Delete a role and revoke it from all users."""
    role = _role(words, "role delete command requires role name as its argument")
    with ctl.client() as client:
        request = rpc.AuthRoleDeleteRequest(role=role)
        response = ctl.change(client, methods.ROLE_DELETE, request, f"delete the role {role}")
    if response is not None:
        ctl.show(done_answer(f"Role {role} deleted", response, is_hex=ctl.is_hex))


@ctl_command(examples="backstay ctl role get reading")
@arguments("ROLE")
def get_role(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Print the permissions of a role."""
    role = _role(words, "role get command requires role name as its argument")
    with ctl.client() as client:
        response = client.exchange(methods.ROLE_GET, rpc.AuthRoleGetRequest(role=role))
    ctl.show(role_answer(role, response, is_hex=ctl.is_hex))


@ctl_command(examples="backstay ctl role list")
@arguments("")
def list_roles(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """List all roles."""
    if words:
        bad_arguments("role list command requires no arguments")
    with ctl.client() as client:
        response = client.exchange(methods.ROLE_LIST, rpc.AuthRoleListRequest())
    ctl.show(names_answer(response.roles, response, response.header, is_hex=ctl.is_hex))


@ctl_command(
    changes=True,
    examples="""
    backstay ctl role grant-permission reading read app/ --prefix
    backstay ctl role grant-permission writing readwrite app/a app/m
    """,
)
@arguments("ROLE read|write|readwrite KEY [END]")
@flag("--prefix", help="Match all keys that start with KEY.")
@flag("--from-key", help="Match all keys greater than or equal to KEY, in byte order.")
def grant_permission(*, ctl: Ctl, words: tuple[str, ...], prefix: bool, from_key: bool) -> None:
    """Grant a role read or write access to a key or a range of keys."""
    if len(words) < 3:
        bad_arguments("role grant command requires role name, permission type, and key [endkey] as its argument")
    role, kind, *range_words = words
    if kind.upper() not in _KINDS:
        bad_arguments(f"invalid permission type: {kind}")
    key, range_end = _range(range_words, prefix=prefix, from_key=from_key)
    permission = auth.Permission(permType=_KINDS[kind.upper()], key=key, range_end=range_end)
    with ctl.client() as client:
        request = rpc.AuthRoleGrantPermissionRequest(name=role, perm=permission)
        plan = f"grant the role {role} {kind.lower()} permission on {key_text(key)}"
        response = ctl.change(client, methods.ROLE_GRANT_PERMISSION, request, plan)
    if response is not None:
        ctl.show(done_answer(f"Role {role} updated", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl role revoke-permission reading app/ --prefix")
@arguments("ROLE KEY [END]")
@flag("--prefix", help="Match all keys that start with KEY.")
@flag("--from-key", help="Match all keys greater than or equal to KEY, in byte order.")
def revoke_permission(*, ctl: Ctl, words: tuple[str, ...], prefix: bool, from_key: bool) -> None:
    """Revoke a role's permission for exactly this key or range."""
    if len(words) < 2:
        bad_arguments("role revoke-permission command requires role name and key [endkey] as its argument")
    role, *range_words = words
    key, range_end = _range(range_words, prefix=prefix, from_key=from_key)
    with ctl.client() as client:
        request = rpc.AuthRoleRevokePermissionRequest(role=role, key=key, range_end=range_end)
        plan = f"revoke the permission on {key_text(key)} from the role {role}"
        response = ctl.change(client, methods.ROLE_REVOKE_PERMISSION, request, plan)
    if response is not None:
        ctl.show(done_answer(revoked_sentence(role, range_words[0], range_end), response, is_hex=ctl.is_hex))


def _role(words: tuple[str, ...], refusal: str) -> str:
    if len(words) != 1:
        bad_arguments(refusal)
    return words[0]


def _range(words: list[str], *, prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    """Return the key and range end of a permission. With `--prefix` or `--from-key`, an empty key matches all keys."""
    key = golang.bytes_of(words[0])
    if prefix and from_key and (not key or len(words) == 1):
        bad_arguments(_BOTH)
    if not key:
        return b"\x00", FROM_KEY if prefix or from_key else b""
    if len(words) == 1:
        return key, prefix_end(key) if prefix else FROM_KEY if from_key else b""
    for given, name in ((prefix, "--prefix"), (from_key, "--from-key")):
        if given:
            bad_arguments(f"unexpected endkey argument with {name} flag")
    return key, golang.bytes_of(words[1])
