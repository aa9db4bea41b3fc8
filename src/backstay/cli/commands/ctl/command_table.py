"""The command table, click group and shared options of `backstay ctl`.

Command names match etcdctl. As in `cli/command_table.py`, a command's module is imported on demand, so that listing the
commands does not load gRPC.
"""

from typing import Any

import click

from backstay.cli.command_groups import LazyGroup
from backstay.cli.command_table import CommandRow, Section
from backstay.cli.grammar import SwitchOption
from backstay.cli.options.shared import OUTPUT, collecting, shared_parameters
from backstay.cli.output.etcdctl import golang
lazy from backstay.cli.error_handler import EtcdctlFailure

FORMATS = "simple|json|table|fields|protobuf|yaml"


class Integer(click.ParamType[int]):
    """A click parameter type for 64-bit integers in the syntax of Go's flag parser."""

    name = "int"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        try:
            return golang.integer(value, base=0)
        except ValueError as problem:
            self.fail(str(problem), param, ctx)


class CtlGroup(LazyGroup):
    """The `ctl` command group. As in etcdctl, a command can be abbreviated to any unique prefix."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        found = super().get_command(ctx, cmd_name)
        if found is not None or not cmd_name:
            return found
        fitting = [name for name in self.list_commands(ctx) if name.startswith(cmd_name)]
        return super().get_command(ctx, fitting[0]) if len(fitting) == 1 else None

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if not ctx.resilient_parsing and self.get_command(ctx, args[0]) is None:
            path = ctx.command_path
            raise EtcdctlFailure(
                f"unknown command {golang.quoted(args[0])} for {golang.quoted(path)}\nRun '{path} --help' for usage.", 1
            )
        return super().resolve_command(ctx, args)  # fmt: skip


def ctl_parameters(*, hidden: bool = False) -> list[click.Parameter]:
    """Return etcdctl's global options, excluding the connection options."""
    form = collecting(
        ["--write-out", "-w", "output"], "output", section=OUTPUT, hidden=hidden, metavar=FORMATS,
        help="The output format. Default: simple.",
    )  # fmt: skip
    synonym = collecting(["--output", "-o", "output_synonym"], "output", hidden=True)
    hexadecimal = collecting(
        ["--hex"],
        "hex",
        kind=SwitchOption,
        section=OUTPUT,
        hidden=hidden,
        help="Print keys, values and IDs in hexadecimal, in the output formats for which etcdctl supports --hex.",
    )
    # These options are accepted for compatibility with existing scripts. They have no effect because backstay's client
    # has no such limits.
    limits = [
        collecting([f"--{name}"], name, hidden=True, type=Integer()) for name in ("max-request-bytes", "max-recv-bytes")
    ]
    return [form, synonym, hexadecimal, *limits]  # fmt: skip


def shared_ctl_parameters() -> list[click.Parameter]:
    """Return the hidden options that every `ctl` group accepts."""
    names = {name for parameter in shared_parameters() for name in parameter.opts}
    return [
        *shared_parameters(),
        *(parameter for parameter in ctl_parameters(hidden=True) if not names.intersection(parameter.opts)),
    ]


PATH = "ctl"

GROUPS = {
    "ctl lease": "Manage leases",
    "ctl endpoint": "Show the health, status or hash of each endpoint",
    "ctl member": "Manage cluster membership",
    "ctl alarm": "List and clear alarms",
    "ctl downgrade": "Manage a downgrade to the previous release",
    "ctl check": "Test cluster performance",
    "ctl snapshot": "Save, check and restore snapshots",
    "ctl auth": "Enable or disable authentication",
    "ctl user": "Manage etcd users",
    "ctl role": "Manage roles and their permissions",
}


def _entry(path: str, section: Section, summary: str, target: str) -> CommandRow:
    return CommandRow(f"{PATH} {path}", section, summary, f"backstay.cli.commands.{target}")


TABLE: tuple[CommandRow, ...] = (
    _entry("get", Section.KEY_VALUE, "Print a key or a range of keys", "ctl.kv:get"),
    _entry("put", Section.KEY_VALUE, "Write a key", "ctl.kv:put"),
    _entry("del", Section.KEY_VALUE, "Delete a key or a range of keys", "ctl.kv:delete"),
    _entry("txn", Section.KEY_VALUE, "Apply several requests as one transaction", "ctl.txn"),
    _entry("watch", Section.KEY_VALUE, "Watch keys for changes", "ctl.watch"),
    _entry("compaction", Section.KEY_VALUE, "Compact the history up to a revision", "ctl.kv:compaction"),
    _entry("lease grant", Section.KEY_VALUE, "Create a lease", "ctl.lease:grant"),
    _entry("lease revoke", Section.KEY_VALUE, "Revoke a lease and delete its keys", "ctl.lease:revoke"),
    _entry("lease timetolive", Section.KEY_VALUE, "Print the remaining TTL of a lease", "ctl.lease:time_to_live"),
    _entry("lease list", Section.KEY_VALUE, "List all leases", "ctl.lease:list_leases"),
    _entry("lease keep-alive", Section.KEY_VALUE, "Renew a lease", "ctl.lease:keep_alive"),
    _entry("endpoint health", Section.CLUSTER, "Check whether each endpoint is healthy", "ctl.maintenance:health"),
    _entry("endpoint status", Section.CLUSTER, "Print the status of each endpoint", "ctl.maintenance:status"),
    _entry("endpoint hashkv", Section.CLUSTER, "Print the hash of each endpoint's keys", "ctl.maintenance:hashkv"),
    _entry("member list", Section.CLUSTER, "List the members", "ctl.member:list_members"),
    _entry("member add", Section.CLUSTER, "Add a member", "ctl.member:add"),
    _entry("member remove", Section.CLUSTER, "Remove a member", "ctl.member:remove"),
    _entry("member update", Section.CLUSTER, "Update a member's peer URLs", "ctl.member:update"),
    _entry("member promote", Section.CLUSTER, "Promote a learner to a voting member", "ctl.member:promote"),
    _entry("alarm list", Section.CLUSTER, "List all alarms", "ctl.maintenance:list_alarms"),
    _entry("alarm disarm", Section.CLUSTER, "Clear all alarms", "ctl.maintenance:disarm"),
    _entry("defrag", Section.CLUSTER, "Defragment each endpoint's database", "ctl.maintenance:defrag"),
    _entry("move-leader", Section.CLUSTER, "Transfer leadership to another member", "ctl.member:move_leader"),
    _entry(
        "downgrade validate",
        Section.CLUSTER,
        "Check whether a downgrade is possible",
        "ctl.maintenance:validate_downgrade",
    ),
    _entry("downgrade enable", Section.CLUSTER, "Prepare a downgrade", "ctl.maintenance:enable_downgrade"),
    _entry("downgrade cancel", Section.CLUSTER, "Cancel a downgrade", "ctl.maintenance:cancel_downgrade"),
    _entry("snapshot save", Section.CLUSTER, "Save a verified snapshot of a running etcd", "snapshot.save"),
    _entry(
        "snapshot status",
        Section.CLUSTER,
        "Print a snapshot's hash, revision, key count and size",
        "snapshot.status:status",
    ),
    _entry(
        "snapshot restore",
        Section.CLUSTER,
        "Restore a snapshot to data directories for a new cluster",
        "snapshot.restore",
    ),
    _entry("check perf", Section.CLUSTER, "Test the cluster's write performance", "ctl.check:performance"),
    _entry(
        "check datascale", Section.CLUSTER, "Measure memory usage for a large number of keys", "ctl.check:data_scale"
    ),
    _entry("lock", Section.CONCURRENCY, "Acquire a named lock", "ctl.lease:lock"),
    _entry("elect", Section.CONCURRENCY, "Participate in or observe a leader election", "ctl.lease:elect"),
    _entry("auth enable", Section.AUTHENTICATION, "Enable authentication", "ctl.auth:enable"),
    _entry("auth disable", Section.AUTHENTICATION, "Disable authentication", "ctl.auth:disable"),
    _entry("auth status", Section.AUTHENTICATION, "Print whether authentication is enabled", "ctl.auth:status"),
    _entry("user add", Section.AUTHENTICATION, "Add a user", "ctl.auth:add_user"),
    _entry("user delete", Section.AUTHENTICATION, "Delete a user", "ctl.auth:delete_user"),
    _entry("user get", Section.AUTHENTICATION, "Print the roles of a user", "ctl.auth:get_user"),
    _entry("user list", Section.AUTHENTICATION, "List all users", "ctl.auth:list_users"),
    _entry("user passwd", Section.AUTHENTICATION, "Change a user's password", "ctl.auth:change_password"),
    _entry("user grant-role", Section.AUTHENTICATION, "Grant a role to a user", "ctl.auth:grant_role"),
    _entry("user revoke-role", Section.AUTHENTICATION, "Revoke a role from a user", "ctl.auth:revoke_role"),
    _entry("role add", Section.AUTHENTICATION, "Add a role", "ctl.auth:add_role"),
    _entry("role delete", Section.AUTHENTICATION, "Delete a role", "ctl.auth:delete_role"),
    _entry("role get", Section.AUTHENTICATION, "Print the permissions of a role", "ctl.auth:get_role"),
    _entry("role list", Section.AUTHENTICATION, "List all roles", "ctl.auth:list_roles"),
    _entry(
        "role grant-permission",
        Section.AUTHENTICATION,
        "Grant a role access to a range of keys",
        "ctl.auth:grant_permission",
    ),
    _entry(
        "role revoke-permission",
        Section.AUTHENTICATION,
        "Revoke a permission from a role",
        "ctl.auth:revoke_permission",
    ),
    _entry("make-mirror", Section.UTILITY, "Mirror keys to another etcd cluster", "ctl.make_mirror"),
    _entry("version", Section.UTILITY, "Print the equivalent etcdctl version", "ctl.maintenance:version"),
)

command = CtlGroup(
    TABLE,
    GROUPS,
    PATH,
    name=PATH,
    help="""Run etcdctl 3.7 commands with backstay's built-in client. Most have the same flags, output and exit statuses.

    Commands such as put and del support --dry-run. Without --endpoints, the etcd on this host is detected automatically.
    """,
    params=shared_ctl_parameters(),
)
