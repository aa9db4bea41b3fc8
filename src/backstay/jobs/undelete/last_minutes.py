"""Saves etcd's most recent changes before a command searches or prompts, because etcd may compact them in the meantime.

If change archiving is enabled, the archive is normally updated, as in a scheduled run. Otherwise, a backup may be
taken.
"""

from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.archive.status_files import ArchiveReport, read_reports
from backstay.backups.create.live_snapshot import ReadCluster, read_cluster
from backstay.config.model import Cluster
from backstay.errors.suggest import OWN, advice, options, suggest
from backstay.history.last_backups import all_last_backups
from backstay.jobs.backup.recent_changes import save_recent_changes
from backstay.jobs.undelete.caller import Caller
from backstay.jobs.undelete.history_backup import back_up_history, ends_with_extra_backup
from backstay.kube.history.losses import Present
from backstay.policy.retention.policy import EXTRA_KEPT
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.recent_history import RecentHistory
from backstay.resolve.repository_names import configured_cluster
from backstay.resolve.retention_policy import with_entry_of
from backstay.resolve.sources import find_repository
from backstay.sources.open import LIVE
from backstay.telemetry import Progress
from backstay.text.values import span_text


class LastMinutes:
    """Saves the recent changes that so far exist only in the running etcd, before etcd can compact them. `source` is
    the source that the current command reads.
    """

    def __init__(self, caller: Caller, kube: KubeSettings, source: str, *, is_folder: bool) -> None:
        self._caller = caller
        self._kube = kube
        self._source = source
        self._is_folder = is_folder
        self._archived: Cluster | None = None
        """The cluster's entry in backstay.toml, or None if it does not have a change archive."""
        self._copy = ""
        self.why_unsaved = ""
        if (found := find_repository(source, kube.sources.access)) is not None:
            location, _, access = found
            self._access = with_entry_of(location, access)
            named = self._access.named
            cluster = configured_cluster(named, kube.sources.cluster)
            if named and cluster and named.entry in cluster.repositories and _has_archive(cluster):
                self._archived = cluster
                self._copy = named.entry.name

    def catch_up(self, present: Present) -> bool:
        """Try to bring the change archive up to date. Return whether the source is known to contain all of etcd's changes."""
        cluster = self._archived
        if cluster is None:
            return False
        access = self._access if self._access.named is None else self._access.of(self._access.named.configuration)
        reports = read_reports(access.state_directory, cluster.name)
        is_own = any(backups[-1].cluster == cluster.name for backups in all_last_backups(access.state_directory))
        revision = None
        if is_own and not self._caller.dry_run:
            with self._history(present) as history:
                if history.live is not None:
                    revision = history.live.objects.revision
                    with self._caller.reporter.waiting("saving the latest changes"):
                        reports = save_recent_changes(cluster, access, lambda: history.connection) or reports
        self.why_unsaved = why_no_archive_works(reports)
        return revision is not None and reports.get(self._copy, ArchiveReport()).revision >= revision

    def secure(self, present: Present, kept: ExitStack) -> Path | None:
        """Save etcd's recent changes, taking a snapshot if necessary.

        If a snapshot was taken, return its path so that the caller can read it instead of the running etcd. Otherwise,
        return None. The snapshot remains available until the exit stack `kept` is closed.
        """
        if self.catch_up(present) or self._caller.dry_run:
            return None
        snapshot = self._take_snapshot(present, kept)
        if snapshot is not None and self._archived is None and not self.why_unsaved:
            self._caller.reporter.note(
                f"etcd's revision history has been saved to {self._source} and will be retained for {span_text(EXTRA_KEPT)}"
            )
        return snapshot

    def save_result(self, present: Present) -> None:
        """Save the result of a restore, so that a later recovery from the newest backup does not lose the restored
        objects again.

        If the cluster has a change archive, the archive is brought up to date. Otherwise, a backup is taken, but only
        if the newest backup is an extra (unscheduled) one.
        """
        if self._archived is not None:
            self.catch_up(present)
        elif self.why_unsaved:
            return
        else:
            try:
                if ends_with_extra_backup(self._source, self._kube.sources):
                    with ExitStack() as kept:
                        self._take_snapshot(present, kept)
            except errors.BackstayError as problem:
                self.why_unsaved = problem.what
        if self.why_unsaved:
            self._caller.reporter.note(f"the result has not been backed up yet: {self.why_unsaved}")

    def warn_of_expiry(self) -> None:
        """Warn that the data from before the incident exists only in etcd's revision history, and suggest a command
        that saves it. No warning is needed if the change archive will store the data.
        """
        caller = self._caller
        if self.why_unsaved:
            caller.reporter.note(f"etcd's revision history has not been saved: {self.why_unsaved}")
        elif self._archived is not None:
            return
        if self._is_folder or self.why_unsaved or self._source == LIVE:
            file = Path(self._source if self._is_folder else ".", f"etcd-{caller.clock.now():%Y%m%dT%H%M%SZ}.db")
            save = suggest(OWN, "backstay snapshot save {}{}", file, caller.connection_options)
        else:
            cluster = options("--cluster", filter(None, [self._kube.sources.cluster]))
            save = suggest(OWN, "backstay backup {}{}{}", self._source, cluster, caller.connection_options)
        caller.reporter.warn(
            advice(
                "run `{}` now. The data from just before the incident exists only in the etcd revision history, "
                "which will be compacted within minutes",
                save,
            )
        )

    def _history(self, present: Present) -> RecentHistory:
        kube = self._kube
        return RecentHistory(replace(kube.sources, live_snapshot=None), kube.settings(), kube.store_keys, present)

    def _take_snapshot(self, present: Present, kept: ExitStack) -> Path | None:
        """Take a snapshot of etcd. If there is no change archive, also store it as an extra backup."""
        snapshot = None
        try:
            with self._history(present) as history, ExitStack() as shown:
                if history.live is None:
                    return None
                progress = self._caller.reporter.watch()
                shown.callback(progress.finish)
                taken = self._caller.clock.now()
                snapshot = self._read_etcd(history, kept, progress)
                if self._archived is None:
                    self.why_unsaved = back_up_history(
                        snapshot, taken, self._source, self._kube.sources, history.is_of_running_etcd, progress
                    )
        except errors.BackstayError as problem:
            if self._archived is None:
                self.why_unsaved = problem.what
        return None if snapshot is None else snapshot.path

    def _read_etcd(self, history: RecentHistory, kept: ExitStack, progress: Progress) -> ReadCluster:
        access = self._kube.sources.access
        clock = self._caller.clock
        reading = read_cluster(
            history.connection, access.scratch(), state=access.state_directory, clock=clock, progress=progress
        )
        return kept.enter_context(reading)


def why_no_archive_works(reports: Mapping[str, ArchiveReport]) -> str:
    """If change archiving is paused or failing for every repository, return the reason.

    Return "" if any host is archiving to at least one repository, or if there are no reports.
    """
    reasons = [report.paused or report.problem for report in reports.values()]
    return reasons[0] if reasons and all(reasons) else ""


def _has_archive(cluster: Cluster) -> bool:
    return cluster.tier.changes is not None or cluster.tier.archive is not None
