"""The options of `backstay restore` for restoring to a data directory.

The `@directory_options` decorator collects these options in a `DirectoryOptions` object and passes it to the command.
The object's `directory_options` method converts them to the form that `plan_restore` expects, or returns None if the
target is a file.
"""

import functools
from dataclasses import dataclass
from pathlib import Path

import click

from backstay import errors
from backstay.backups.restore.restore import DataDirOptions, is_directory_target
from backstay.cli.grammar import Option, SwitchOption
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.errors.suggest import fragment
from backstay.snapshot.restore import Changes, LeaseTreatment, members
lazy from backstay.snapshot.restore.targets import all_targets, own_target

SECTION = "Data directory"
_MOST = (1 << 63) - 1


@dataclass(frozen=True, slots=True)
class DirectoryOptions:
    """The data directory options from the command line. Omitted options are None or False."""

    name: str | None
    initial_cluster: str | None
    initial_cluster_token: str | None
    initial_advertise_peer_urls: str | None
    wal_dir: str | None
    all_members: bool
    bump_revision: int | None
    keep_revision: bool
    leases: str | None
    clear_alarms: bool

    def directory_options(self, target: str) -> DataDirOptions | None:
        """Return the data directories to create for `--to target`, or None if `target` is a file. Raise `Usage` if the
        options conflict, and `MembershipInvalid` if the member settings are invalid.
        """
        has_usual_name = (
            Path(target).name == f"{self.name or members.DEFAULT_NAME}.etcd"
        )  # NAME.etcd is etcd's default for --data-dir.
        if not (is_directory_target(target) or has_usual_name or self.all_members):
            self._refuse_any(target)
            return None
        if self.keep_revision and self.bump_revision:
            raise errors.Usage(
                "--keep-revision and --bump-revision cannot be used together",
                next_step="remove one of the two options",
            )
        cluster = members.new_cluster(
            f"{members.DEFAULT_NAME}={members.DEFAULT_PEER_URLS}"
            if self.initial_cluster is None
            else self.initial_cluster,
            members.DEFAULT_TOKEN if self.initial_cluster_token is None else self.initial_cluster_token,
        )
        changes = Changes(
            bump=self.bump_revision,
            keep_revision=self.keep_revision,
            clear_alarms=self.clear_alarms,
            leases=LeaseTreatment(self.leases or LeaseTreatment.KEEP.value),
        )
        if not self.all_members:
            target_of_one = own_target(cluster, self.name, target, self.wal_dir, self.initial_advertise_peer_urls)
            return DataDirOptions(cluster, (target_of_one,), changes)
        if any(option is not None for option in (self.name, self.wal_dir, self.initial_advertise_peer_urls)):
            raise errors.Usage(
                "--all-members cannot be used together with --name, --wal-dir or --initial-advertise-peer-urls",
                next_step="to restore a single member, omit --all-members; otherwise, omit the other options",
            )
        parent = Path(target)
        return DataDirOptions(cluster, all_targets(cluster, parent), changes, parent)

    def _refuse_any(self, target: str) -> None:
        options = [
            f"--{name.replace('_', '-')}"
            for name in self.__slots__
            if (value := getattr(self, name)) is not None and value is not False
        ]
        if options:
            raise errors.Usage(
                f"--to specifies a snapshot file, but these options apply only to a data directory: {', '.join(options)}",
                where=target,
                next_step=f"to restore to a data directory, use `{fragment('--to {}/', Path(target))}`; to restore to "
                "a file, omit these options",
            )


def directory_options(function: CommandBody) -> CommandBody:
    """Add the data directory options to a command, which receives them as its `directory` argument."""

    add = functools.partial(Option, section=SECTION)
    parameters: list[click.Parameter] = [
        add(["--name"], metavar="TEXT", help=f"The name of the restored member. Default: `{members.DEFAULT_NAME}`."),
        add(["--initial-cluster"], metavar="NAME=URL,...", help="All members of the new cluster."),
        add(["--initial-cluster-token"], metavar="TEXT", help="A unique token from which the new cluster's IDs are derived."),
        add(["--initial-advertise-peer-urls"], metavar="URL,...", help="This member's peer URLs, as listed in --initial-cluster."),
        add(["--wal-dir"], metavar="DIR", help="Store the write-ahead log in this directory instead of member/wal."),
        SwitchOption(["--all-members"], default=False, section=SECTION, help="Create a NAME.etcd directory for each member."),
        add(["--bump-revision"], type=click.IntRange(0, _MOST), metavar="NUMBER",
            help="Bump the revision by NUMBER and compact older revisions. The default is 1000000000. If the "
            "repository shows that the revision was already bumped after this backup was taken, the default is a "
            "larger multiple of 1000000000."),
        SwitchOption(["--keep-revision"], default=False, section=SECTION, help="Do not bump the revision."),
        add(["--leases", "--lease"], type=click.Choice([treatment.value for treatment in LeaseTreatment]),
            help="How to restore leases. `keep` (the default) restores them unchanged; `refresh` resets them to "
            "their full TTL; `drop` deletes them but keeps their keys; `drop-keys` deletes the leases and their keys."),
        SwitchOption(["--clear-alarms"], default=False, section=SECTION, help="Do not restore active alarms."),
    ]  # fmt: skip
    return attach(function, parameters, Family("directory", DirectoryOptions))
