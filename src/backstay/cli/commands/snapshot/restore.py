"""The `backstay snapshot restore` command, which accepts etcdutl's flags and performs additional checks.

This module parses the arguments and prints the plan or report. The restore itself is implemented in
`jobs.restore.snapshot`.
"""

from pathlib import Path

import click

from backstay import errors
from backstay.cli.command_groups import etcd_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import (
    EtcdFormat,
    Format,
    dry_run_option,
    etcd_output_option,
    reporting_options,
    switch_option,
)
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.restore import report_text
from backstay.cli.output.result import show
from backstay.jobs.restore.snapshot import restore_directories
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import Changes, LeaseTreatment, members
from backstay.snapshot.restore.targets import all_targets, own_target

_FORMATS = {EtcdFormat.JSON: Format.JSON, EtcdFormat.YAML: Format.YAML}


@etcd_command(
    examples="\n    backstay snapshot restore backup.db --data-dir /var/lib/etcd-new --dry-run\n    backstay snapshot "
    "restore backup.db --data-dir /var/lib/etcd-new\n    # create a data directory for each member, to be copied to "
    "its host\n    backstay snapshot restore backup.db --all-members new --initial-cluster "
    "a=http://h1:2380,b=http://h2:2380\n    # restore from a directory on which etcd no longer starts, including "
    "writes that are only in its WAL\n    sudo backstay snapshot restore /var/lib/etcd --data-dir /var/lib/etcd-new\n  "
    "  # if the database is destroyed, replay the WAL on top of a backup\n    sudo backstay snapshot restore "
    "backup.db --roll-forward /var/lib/etcd --data-dir /var/lib/etcd-new\n    ",
    failure=1,
)
@reporting_options
@etcd_output_option(default=EtcdFormat.SIMPLE, unsupported=())
@click.option("--name", metavar="TEXT", help=f"The name of the restored member. Default: `{members.DEFAULT_NAME}`.")
@click.option("--data-dir", metavar="DIR", help="The new data directory. Default: NAME.etcd.")
@click.option(
    "--wal-dir", metavar="DIR", help="A separate directory for the write-ahead log. Default: DATA-DIR/member/wal."
)
@click.option(
    "--initial-cluster",
    metavar="NAME=URL,...",
    default=f"{members.DEFAULT_NAME}={members.DEFAULT_PEER_URLS}",
    help=f"All members of the new cluster. Default: a single member named `{members.DEFAULT_NAME}` at "
    f"{members.DEFAULT_PEER_URLS}.",
)
@click.option(
    "--initial-cluster-token",
    metavar="TEXT",
    default=members.DEFAULT_TOKEN,
    help="A unique token for this cluster, which prevents its members from joining a different cluster by accident. "
    f"Default: {members.DEFAULT_TOKEN}.",
)
@click.option(
    "--initial-advertise-peer-urls",
    metavar="URL,...",
    help=f"The peer URLs of the restored member, as in --initial-cluster. Default: {members.DEFAULT_PEER_URLS}.",
)
@click.option(
    "--all-members",
    metavar="DIR",
    help="Restore all members at once. Creates DIR with one data directory (NAME.etcd) per member.",
)
@switch_option(
    "--skip-hash-check", help="Skip the SHA-256 check. Required for a copy of `member/snap/db`, which has no checksum."
)
@click.option(
    "--bump-revision",
    type=click.IntRange(0, (1 << 63) - 1),
    metavar="NUMBER",
    help="Bump the revision by NUMBER and compact older revisions. Default: 1000000000 for Kubernetes data, otherwise 0.",
)
@switch_option(
    "--mark-compacted",
    help="Mark older revisions as compacted after a revision bump. As with etcdutl, this option is required if "
    "--bump-revision is greater than 0.",
)
@switch_option("--keep-revision", help="Do not bump the revision, even for Kubernetes data.")
@click.option(
    "--lease",
    type=click.Choice([treatment.value for treatment in LeaseTreatment]),
    default=LeaseTreatment.KEEP.value,
    help="How to restore leases. `keep` (the default) restores them unchanged; `refresh` resets them to their full "
    "TTL; `drop` deletes them but keeps their keys; `drop-keys` deletes the leases and their keys.",
)
@switch_option("--clear-alarms", help="Do not restore active alarms.")
@click.option(
    "--roll-forward",
    "log_of",
    type=click.Path(path_type=Path, readable=False),
    metavar="DIR",
    help="Replay writes made after the backup from the WAL in data directory DIR. The WAL is first verified against "
    "the backup.",
)
@click.option("--initial-memory-map-size", type=click.IntRange(0), hidden=True)
@dry_run_option
@unpacking_options
@click.argument("source")
@downloading("source", chooses=True)
def command(
    *,
    source: Path,
    name: str | None,
    data_dir: str | None,
    wal_dir: str | None,
    initial_cluster: str,
    initial_cluster_token: str,
    initial_advertise_peer_urls: str | None,
    all_members: str | None,
    skip_hash_check: bool,
    bump_revision: int | None,
    mark_compacted: bool,
    keep_revision: bool,
    lease: str,
    clear_alarms: bool,
    log_of: Path | None,
    initial_memory_map_size: int | None,
    dry_run: bool,
    unpacking: Unpacking,
    output: EtcdFormat,
    reporting: Reporting,
) -> None:
    """Create data directories for a new cluster from SOURCE: a snapshot (optionally compressed), a bare db file or a data
    directory.

    The database is rebuilt from the records in SOURCE. The new directory is moved into place only after its data has been
    verified. Existing files are never overwritten. The result works with every etcd version from 3.4 to 3.7. Restore all members
    from the same source; only their names, peer URLs and directories may differ.

    To restore a backup from a repository, use `backstay restore`. To recover a control plane, use `backstay recover`.
    """
    if mark_compacted != bool(bump_revision):
        raise errors.Usage(
            "--bump-revision and --mark-compacted must be used together",
            why='etcdutl has the same requirement ("--mark-compacted required if --revision-bump > 0")',
            next_step="specify both options or neither",
        )
    if keep_revision and bump_revision:
        raise errors.Usage(
            "--keep-revision cannot be combined with --bump-revision", next_step="specify only one of the two options"
        )
    if all_members is not None and any(
        option is not None for option in (name, data_dir, wal_dir, initial_advertise_peer_urls)
    ):
        raise errors.Usage(
            "--all-members cannot be combined with --name, --data-dir, --wal-dir or --initial-advertise-peer-urls",
            next_step="specify the names and URLs of all members with --initial-cluster, and omit the other options",
        )
    cluster = members.new_cluster(initial_cluster, initial_cluster_token)
    parent = None if all_members is None else Path(all_members)
    if parent is not None:
        targets = all_targets(cluster, parent)
    else:
        targets = (own_target(cluster, name, data_dir or "", wal_dir, initial_advertise_peer_urls),)
    changes = Changes(
        bump=bump_revision,
        keep_revision=keep_revision,
        clear_alarms=clear_alarms,
        leases=LeaseTreatment(lease),
    )
    progress = reporting.watch()
    try:
        shown = restore_directories(
            source,
            cluster,
            targets,
            changes,
            parent=parent,
            unpacking=unpacking,
            dry_run=dry_run,
            progress=progress,
            skip_hash_check=skip_hash_check,
            log_of=log_of,
        )
    finally:
        progress.finish()
    if (rolled := shown.roll_forward) is not None and not rolled.is_complete:
        reporting.warn(f"later writes may be missing: {rolled.why}", ending=rolled.ending.value)
    show(shown, _FORMATS.get(output, Format.TABLE), lambda: report_text(shown))
