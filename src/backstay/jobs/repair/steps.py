"""The steps of `backstay repair`, which apply the plan from `plan.py`."""

import os
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from backstay import errors
from backstay.backups.create.create import require_ready
from backstay.backups.create.settings import USUAL_CLUSTER, BackupOptions
from backstay.backups.create.trusted_key import trusted_key
from backstay.backups.repair.apply import replace_files, write_off_backups, write_off_files
from backstay.backups.repair.transfer import transfer_backups
from backstay.backups.restore.verify import store_fact, verify
from backstay.backups.retention.mark import require_maintainer, undelete
from backstay.backups.retention.object_lock import lock_again, lock_held
from backstay.errors.findings import Finding, Severity
from backstay.history.repository_holds import break_findings
from backstay.jobs.backup.inherited_backup import release_continued
from backstay.jobs.backup.manual_backup import BackupRequest, ManualBackup
from backstay.jobs.repair.plan import PlannedRepair
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import read_facts, unresolved_failures
from backstay.repository.points.draft import Writer
from backstay.repository.repository import Repository, open_repository
from backstay.resolve.breaks import name_of
from backstay.resolve.repositories import Access, opened_destination, opened_repository, state_of
from backstay.resolve.repository_names import configured_cluster
from backstay.runtime.clock import SystemClock
from backstay.snapshot.verification_level import Level
from backstay.sources import LIVE
from backstay.telemetry import Progress, Reporter


@dataclass(slots=True)
class RepairResult:
    """The result of a repository repair: the new backups, any warnings, and the corruption that remains (`left`)."""

    transferred: list[Manifest] = field(default_factory=list)
    full_backup: Manifest | None = None
    left: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class Repair:
    """A job that repairs a repository. `request` describes the full backup to take afterwards. The request's source is
    empty if the user did not specify what to back up.

    The constructor raises `Usage` if the repository is a replica that can only be repaired from its original.
    """

    def __init__(
        self, planned: PlannedRepair, request: BackupRequest, access: Access, reporter: Reporter, progress: Progress
    ) -> None:
        self._planned = planned
        self._request = request
        self._access = access
        self._reporter = reporter
        self._progress = progress
        self._clock = SystemClock()
        self._cluster = request.cluster or self._only_cluster()
        self.result = RepairResult(left=_unrepairable(planned))

    def run(self, confirm_losses: Callable[[], None]) -> None:
        """Repair the repository's corrupt files first and its backups second, then verify the result. In a replica,
        only the files are repaired.
        """
        self._repair_files(confirm_losses)
        if self._planned.is_copy:
            return
        with opened_repository(self._request.location, self._access, self._reporter) as repository:
            self._repair_backups(repository)
            if self._planned.plan.changes_anything or self._request.source:
                self._back_up(repository)
            self._lock_new_files(repository)
            self._verify_again(repository)
            self._replace_lost_proofs(repository)
            self._check_next_backup(repository)

    def _only_cluster(self) -> str:
        """Return the name of the repository's cluster, or "" if it has several."""
        names = {point.cluster for point in self._planned.plan.catalogue.points}
        if (named := self._access.named) is not None:
            names = {cluster.name for cluster in named.configuration.clusters_of(named.entry.name)} or names
        return "" if len(names) > 1 else next(iter(names), USUAL_CLUSTER)

    def _repair_files(self, confirm_losses: Callable[[], None]) -> None:
        """Confirm any data loss with the user, then repair the files that are needed to open the repository normally."""
        plan = self._planned.plan
        key = None
        if plan.loses_data or plan.new_slots or plan.bring_back:
            key = state_of(self._access, self._planned.repository).maintaining_key()
            require_maintainer(self._planned.repository, key)
        if plan.loses_data:
            confirm_losses()
        with opened_destination(self._request.location, self._access) as store:
            replace_files(store, plan, self._progress)
            if key is not None:
                repository = open_repository(store, (), roots=self._planned.repository.description.root)
                write_off_files(
                    repository,
                    plan,
                    key,
                    cluster=self._cluster or USUAL_CLUSTER,
                    now=self._clock.now(),
                    entropy=os.urandom,
                )

    def _repair_backups(self, repository: Repository) -> None:
        plan = self._planned.plan
        state = state_of(self._access, repository)
        if plan.write_off or plan.drop_history:
            state.remember_marks(write_off_backups(repository, plan, state.maintaining_key(), now=self._clock.now()))
        if plan.bring_back:
            catalogue, reason = read_catalogue(repository), "`backstay repair` has found its files again"
            undelete(
                repository,
                catalogue,
                plan.bring_back,
                reason,
                state.maintaining_key(),
                now=self._clock.now(),
                clock=self._clock,
            )
        repository.damage_reports.remove(plan.intact.intersection(repository.damage_reports.read()))
        if not self._planned.transfers:
            return
        writer = Writer(
            key=trusted_key(repository, state),
            epoch=state.epoch(repository, self._clock.now(), os.urandom),
            now=self._clock.now(),
            entropy=os.urandom,
            spill=self._access.scratch(),
            progress=self._progress,
        )
        for transfer, outcome in transfer_backups(repository, self._planned.transfers, writer):
            if isinstance(outcome, Manifest):
                self.result.transferred.append(outcome)
            else:
                self.result.warnings.append(
                    f"backup {transfer.point.id} could not be recovered from {transfer.name}: {outcome}"
                )

    def _back_up(self, repository: Repository) -> None:
        """Take a full backup if both the cluster and the source are known. The source is never guessed, because the
        local etcd may belong to another cluster.
        """
        request, cluster, warnings = self._request, self._cluster, self.result.warnings
        is_named = request.source or request.connection.names_etcd or configured_cluster(self._access.named, cluster)
        if not cluster or not is_named:
            warnings.append("a full backup was not taken; to take one, run the command with --from live --cluster NAME")
            return
        request = replace(request, cluster=cluster, source=request.source or LIVE)
        options = BackupOptions(full_because="the repository was repaired")
        try:
            report = ManualBackup(request, self._access, self._reporter).create(repository, options, self._progress)
        except errors.BackstayError as problem:
            warnings.append(f"the full backup failed: {problem}; to retry, run the command with --from live")
            return
        self.result.full_backup = report.point.manifest
        findings = (*report.findings, *break_findings(repository, name_of(repository, self._access), cluster))
        warnings += [f"{found.sentence}; {found.remedy}" for found in findings if found.severity > Severity.NOTE]

    def _lock_new_files(self, repository: Repository) -> None:
        """Apply object locks to new backups and to backups with a replaced file, because a lock only protects one
        version of a file.
        """
        named = self._access.named
        if named is None or not named.entry.lock:
            return
        replaced = {*self._planned.plan.copy, *self._planned.plan.new_slots}
        new = {
            point.id
            for point in filter(
                None, (*self.result.transferred, *self._planned.plan.bring_back, self.result.full_backup)
            )
        }
        findings: list[Finding] = []
        for point in read_catalogue(repository).points:
            names = [point.where, *(file.name for file in point.objects)]
            cluster = configured_cluster(named, point.cluster)
            if cluster is not None and (point.id in new or not replaced.isdisjoint(names)):
                findings += lock_again(repository, point, named.entry.retention(cluster.tier), now=self._clock.now())
        if self._planned.plan.changes_anything or new:
            findings += lock_held(repository, self._clock.now(), renew_all=True)
        self.result.warnings += dict.fromkeys(finding.sentence for finding in findings)

    def _replace_lost_proofs(self, repository: Repository) -> None:
        """Repeat the data loss checks whose results were stored in a lost manifest.

        Each backup is compared with the previous one to detect whether etcd has lost data, and its manifest stores the
        result. Repeating the comparison requires decrypting the previous backup.
        """
        state = state_of(self._access, repository)
        if (self._planned.plan.losses.manifests or self._planned.transfers) and state.has_signing_key():
            release_continued(repository, self._access, state.signing_key(), self._clock, self._progress)

    def _check_next_backup(self, repository: Repository) -> None:
        """Warn if the next backup on this host would fail. The check is skipped if this host does not back up to the
        repository.
        """
        state, named = state_of(self._access, repository), self._access.named
        configured = (
            [own.name for own in named.configuration.clusters_of(named.entry.name)] if named is not None else []
        )
        for name in configured or ([self._cluster] if self._cluster and state.has_signing_key() else []):
            try:
                require_ready(repository, state, name)
            except errors.BackstayError as problem:
                self.result.warnings.append(
                    f"the next backup of {name} on this host would fail: {problem}; {problem.next_step}"
                )

    def _verify_again(self, repository: Repository) -> None:
        """Verify the new backups and those whose last verification failed, and store the results for `status`."""
        state_of(self._access, repository).lend_epochs(repository)
        catalogue = read_catalogue(repository).require_intact()
        new = {point.id for point in filter(None, (*self.result.transferred, self.result.full_backup))}
        failed = unresolved_failures(read_facts(repository))
        points = [point for point in catalogue.points if point.id in new or point.id in failed]
        verified = verify(
            repository,
            catalogue,
            points,
            Level.REBUILT,
            spill=self._access.scratch(),
            entropy=os.urandom,
            progress=self._progress,
            clock=self._clock,
        )
        if verified.points and (
            why := store_fact(repository, state_of(self._access, repository), verified, str(Level.REBUILT))
        ):
            self.result.warnings.append(f"the verification result was not stored in the repository: {why}")
        self.result.left += [str(finding) for finding in verified.all_findings if finding.severity is Severity.ERROR]


def _unrepairable(planned: PlannedRepair) -> list[str]:
    left = [
        f"the key file `{name}` is corrupt; run the command again with a different --identity, such as the recovery kit"
        for name in planned.plan.needs_identity
    ]
    if planned.is_copy and (planned.plan.loses_data or planned.plan.new_slots or planned.plan.bring_back):
        raise errors.Usage(
            "this repository copy is corrupt and can be repaired only from its original",
            where=planned.repository.store.location,
            next_step="specify the original repository with --copy LOCATION; if the original is also corrupt, repair "
            "it and then make a new copy",
        )
    return left
