"""`backstay archive`: continuously archive the changes of a running etcd for point-in-time recovery."""

import os
import signal
import sys
import threading
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from backstay import errors
from backstay.backups.archive.follower import FollowerStatus, Intervals
from backstay.backups.archive.root_backup import archive_directory, newest_root
from backstay.backups.archive.service import ArchiveJob, keep_archive
from backstay.backups.archive.status_files import resent_text
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import ask_password, chosen_file, connection_options
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import LogFormat
from backstay.cli.output.tables import pairs
from backstay.config.model import Cluster
from backstay.config.parser import load
from backstay.etcd.connection_options import ConnectionOptions
from backstay.jobs.backup.manual_backup import BackupRequest, ManualBackup
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.login import configured_connection
from backstay.resolve.repository_names import named_cluster
from backstay.runtime.eager_imports import resolve_lazy_imports
from backstay.telemetry import SilentProgress
from backstay.text.values import size_text
lazy from backstay.daemon.alerts import archive_alarm
lazy from backstay.daemon.archive_threads import Archives
lazy from backstay.jobs.backup.destinations import Wiring, promised_to
lazy from backstay.resolve.signing_keys import signing_keys


@repository_command(
    examples="""
    backstay archive /mnt/backups --cluster prod-1
    # archive every cluster in backstay.toml whose tier sets `archive`
    backstay archive
    backstay archive s3://bucket/etcd --endpoints https://10.0.0.1:2379,https://10.0.0.2:2379
    # later, restore to a point in time
    backstay restore /mnt/backups --at 2026-12-24T14:07:11 --to restored.db --identity operator.key
    """,
    changes=True,
)
@connection_options
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster. Default: taken from backstay.toml if REPO is defined there, otherwise `etcd`.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for temporary snapshots.",
)
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="Speed up the clock by this factor, for demonstrations.",
)
@click.argument("repository", required=False, default="", metavar="[REPO]")
def command(
    call: RepositoryCall, *, cluster: str, scratch: Path | None, scale: float, connection: ConnectionSettings
) -> None:
    """Continuously archive the changes of a running etcd to REPO, for point-in-time recovery. `restore --at` can restore to any
    second in the periods that `list --archive` shows. Old changes expire, and roughly the last ten seconds may be missing.

    The command runs until it is stopped and never writes to etcd. If this host has not taken a backup yet, the command
    takes one first. Continue to take backups on this host with `backstay run` or `backstay backup`. Frequent backups
    make restores faster, because a restore replays all changes since the last backup. After a crash or an outage,
    archiving resumes where it stopped if etcd still has the later revisions. Otherwise the command leaves a gap in the
    archive and takes a new backup.

    While REPO is unreachable, up to 2 GiB of changes are buffered in --state-dir. If REPO is omitted, the command archives every
    cluster that has `archive` set in backstay.toml. `backstay run` also archives these clusters, unless it is started with --once
    or --identity.

    If you can afford to lose the changes made since the last backup, you do not need this command; use `backstay run` instead.
    """
    stopped = threading.Event()
    if not call.location:
        _keep_configured(call, cluster, scale, connection, scratch, stopped)
        return
    request = BackupRequest(location=call.location, cluster=cluster, connection=connection, ask_password=ask_password)
    backup = ManualBackup(request, call.access, call.reporting)
    cluster, options = backup.settings.cluster, backup.reach()
    if call.dry_run:
        with call.opened() as opened:
            root = newest_root(archive_directory(call.state(opened).directory, cluster))
        what = "a new backup" if root is None else f"the backup {root.lineage}-{root.sequence}"
        call.show(
            {"cluster": cluster, "follows": what}, lambda: f"Would archive changes to {cluster}, starting from {what}"
        )
        return
    _stop_by_signals(stopped)
    reports = _Reports(call, cluster)
    intervals = Intervals().faster(scale)
    job = ArchiveJob(
        backup.settings,
        call.opened,
        call.state,
        options,
        call.access.scratch(scratch),
        intervals,
        call.access.state_directory,
    )
    resolve_lazy_imports()
    keep_archive(
        job, stopped.is_set, clock=call.clock, entropy=os.urandom, report=reports.status, backed_up=reports.backup,
        began=reports.first_backup,
    )  # fmt: skip
    reports.finish()
    call.show(reports.as_data(), reports.as_text)


def _stop_by_signals(stopped: threading.Event) -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stopped.set())


def _keep_configured(
    call: RepositoryCall,
    cluster: str,
    scale: float,
    connection: ConnectionSettings,
    scratch: Path | None,
    stopped: threading.Event,
) -> None:
    """Archive the configured clusters until the command is stopped. Raise `Usage` if archiving is not enabled for any of them."""
    file = chosen_file(call.access.config)
    configuration = load(file)
    chosen = [named_cluster(configuration, cluster, file)] if cluster else list(configuration.clusters.values())
    archived = [configured for configured in chosen if configured.tier.archive is not None]
    if not archived:
        raise errors.Usage(
            f"the change archive is not enabled for {', '.join(configured.name for configured in chosen) or 'any cluster'}",
            where=str(file),
            next_step=f'in {file}, add `archive = "7d"` to the section for the cluster\'s backup policy (tier). If the '
            "cluster uses a built-in tier, that section does not exist. In that case, add a `[tiers.mine]` section "
            'containing `like = "BUILT-IN-TIER"` and `archive = "7d"`, then set `tier = "mine"` in the cluster\'s '
            "section",
        )
    names = [configured.name for configured in archived]
    if call.dry_run:
        call.show({"clusters": names}, lambda: f"Would archive changes to {', '.join(names)}")
        return
    access = call.access.of(configuration)
    keys = signing_keys((), access.environment)
    wiring = replace(Wiring.of(access, call.reporting, scratch), keys=keys)

    def options_of(configured: Cluster) -> ConnectionOptions:
        settings = configured_connection(configured, connection, access.environment)
        return reach(ask_password(settings), root=access.root).options

    _stop_by_signals(stopped)
    with Archives(call.reporting, call.clock, scale=scale) as archives:
        for archived_cluster in archived:
            copies = wiring.copies(archived_cluster, promised_to(archived_cluster, scale))
            reached = partial(options_of, archived_cluster)
            notify = archive_alarm(configuration, archived_cluster.name, access, call.reporting)
            archives.keep(archived_cluster.name, copies, reached, access.state_directory, notify)
        while not stopped.wait(1):
            archives.require_trusted()
    call.show({"clusters": names}, lambda: f"Archived changes to {', '.join(names)}")


class _Reports:
    """Reports the archiver's progress and final status."""

    def __init__(self, call: RepositoryCall, cluster: str) -> None:
        self._call, self._cluster = call, cluster
        self._status: FollowerStatus | None = None
        self._reported = set[str]()
        """The problems that have been reported since archiving last succeeded. Storing only the latest would not
        prevent repeats, because errors from different members can alternate.
        """
        is_drawn = sys.stderr.isatty() and call.reporting.log_format is LogFormat.TEXT
        self._progress = call.reporting.watch() if is_drawn else SilentProgress()

    def first_backup(self, point: str) -> None:
        """Report the initial backup that the change archive starts from."""
        self._call.reporting.note(
            f"took an initial backup as the starting point for the change archive of {self._cluster}: {point}"
        )

    def backup(self, point: str) -> None:
        """Report a backup that was taken because the change archive could not otherwise continue."""
        self._call.reporting.note(
            f"took a new backup so that the change archive of {self._cluster} can continue: {point}"
        )

    def status(self, status: FollowerStatus) -> None:
        """Update the progress display. Report each new problem once, and report when it is resolved."""
        if resent := resent_text(self._status, status):
            self._call.reporting.warn(resent, code=errors.ObjectMissing.kind.code)
        self._status = status
        self._progress.finish()
        if status.known is not None:
            waiting = f", {size_text(status.waiting_bytes)} waiting to be uploaded" if status.waiting_bytes else ""
            known = f"{time_plain(status.known)}, revision {status.revision}"
            self._progress.begin(f"{self._cluster}: captured changes up to {known}{waiting}", None)
        if status.problem is None:
            if self._reported:
                self._call.reporting.note(
                    f"the previous problem is resolved, and changes to {self._cluster} are being archived again"
                )
            self._reported.clear()
        elif str(status.problem) not in self._reported:
            self._reported.add(str(status.problem))
            self._call.reporting.warn(str(status.problem), code=status.problem.kind.code)

    def finish(self) -> None:
        """Remove the progress display."""
        self._progress.finish()

    def as_data(self) -> dict[str, Plain]:
        """Return the latest status for JSON and YAML output. Scripts depend on the field names."""
        found = self._status
        return {
            "cluster": self._cluster,
            "revision": None if found is None else found.revision,
            "known": None if found is None or found.known is None else time_plain(found.known),
            "waiting": None if found is None else found.waiting,
            "waiting_bytes": None if found is None else found.waiting_bytes,
        }

    def as_text(self) -> str:
        """Format the latest status as human-readable text."""
        found = self._status
        if found is None:
            return f"{self._cluster} was not archived"
        known = "-" if found.known is None else f"{time_plain(found.known)}, revision {found.revision}"
        waiting = f"{found.waiting} objects, {size_text(found.waiting_bytes)}"
        return pairs([("Cluster", self._cluster), ("Captured up to", known), ("Pending upload", waiting)])
