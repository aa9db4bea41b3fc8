"""`backstay restore FILE`: hands a snapshot file over to the command that restores such files."""

from __future__ import annotations

import os

import click

from backstay import errors
from backstay.cli.commands.restore.data_dir import DirectoryOptions
from backstay.cli.commands.snapshot import restore, save
from backstay.cli.options.repository import RepositoryCall
from backstay.errors.suggest import OWN, suggest
from backstay.resolve.identities import held_identities


def restore_file(call: RepositoryCall, target: str, directory: DirectoryOptions, *, needs_repository: bool) -> None:
    """Run `snapshot restore` if `target` is a directory, else `snapshot save --from`, which unpacks and verifies the file."""
    if needs_repository:
        kind, options = (
            ("a folder of snapshots", "") if os.path.isdir(call.location) else ("a file", "--at, --cluster, ")
        )
        raise errors.USAGE.error(
            f"`{call.location}` is {kind}, but {options}--companions and --plan need a repository",
            next_step="leave out these options; --dry-run shows the plan for a file",
        )
    words = ["--dry-run"] if call.dry_run else []
    if directory.directory_options(target) is None:
        command = save.command
        words += [f"--from={call.location}", "--", target]
    else:
        command = restore.command
        words += [*_directory_words(target, directory), "--", call.location]
    own = click.get_current_context()
    with command.make_context(own.info_name, words, parent=own.parent) as ctx:
        ctx.params["identity"] = held_identities(call.access.identity_files, {})
        if command is restore.command:
            ctx.params["is_brief"] = not call.reporting.verbose
        try:
            command.invoke(ctx)
        except errors.TrailerMissing as problem:
            if not problem.why:  # the usual advice names an option that `restore` does not have
                way = suggest(OWN, "backstay snapshot restore {} --skip-hash-check --data-dir NEW", call.location)
                problem.next_step = (
                    "name another snapshot; or, if this one is a complete copy of `member/snap/db` of a stopped member, run "
                    f"`{way}`"
                )
            raise


def _directory_words(target: str, directory: DirectoryOptions) -> list[str]:
    values = {
        "--all-members" if directory.all_members else "--data-dir": target,
        "--name": directory.name,
        "--initial-cluster": directory.initial_cluster,
        "--initial-cluster-token": directory.initial_cluster_token,
        "--initial-advertise-peer-urls": directory.initial_advertise_peer_urls,
        "--wal-dir": directory.wal_dir,
        "--bump-revision": directory.bump_revision,
        "--mark-compacted": bool(directory.bump_revision),
        "--keep-revision": directory.keep_revision,
        "--lease": directory.leases,
        "--clear-alarms": directory.clear_alarms,
    }
    return [f"{option}={value}" for option, value in values.items() if value is not None]
