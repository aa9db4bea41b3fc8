"""A backup destination that is a backstay repository.

A backup host (agent) opens the repository without a private key. It takes backups and verifies that they are complete
and not corrupt (the `intact` level). With `maintain = true`, it also runs a restore test on the current day's backup
and deletes expired backups.

A maintenance host has a private key, so it can also verify any backup by restoring it to a file, and can merge data
files.
"""

import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.destination import (
    CheckResult,
    CopyState,
    ExtraBackup,
    MaintenanceResult,
    OwnMaintenance,
    Stored,
    Verified,
)
from backstay.backups.agent.objectives import OVERDUE_AFTER, REBUILD_EVERY
from backstay.backups.agent.verification_rounds import last_round, last_verifications, round_result, split_by_size
from backstay.backups.create.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity
from backstay.policy.retention.policy import Policy
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.document_fields import FORMAT_1
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.damage import damaged_points
from backstay.repository.record.entries import Entry
from backstay.repository.repository import Documents, Entropy, Repository
from backstay.runtime.clock import Clock
from backstay.runtime.workers import outcome
from backstay.snapshot.verification_level import Level
from backstay.telemetry import Progress, SilentProgress
lazy from backstay.backups.agent.copy_state import Upkeep
lazy from backstay.backups.agent.repository_state import (
    Heads,
    HostView,
    latest_of,
    newest_time,
    read_heads,
    recent_entries,
    repository_state,
)
lazy from backstay.backups.agent.scheduled_retention import RetentionResult, mark, merge, recall, sweep
lazy from backstay.backups.create.create import BackupTarget, create_backup
lazy from backstay.backups.create.ledger import RepositoryLedger
lazy from backstay.backups.create.live_snapshot import ReadCluster
lazy from backstay.backups.create.settings import BackupOptions, BackupSettings
lazy from backstay.backups.restore.verify import Drill, RepositoryVerification, store_verification, verify
lazy from backstay.backups.retention.confirmed_marks import confirmed_marks
lazy from backstay.backups.retention.last_policy import remember_policy
lazy from backstay.backups.retention.object_lock import extend, lock_earlier, lock_merged
lazy from backstay.backups.retention.other_copies import Opened, held_elsewhere
lazy from backstay.backups.retention.policy_check import disputed_points, overdue_points
lazy from backstay.backups.retention.wrong_marks import PreviousPolicy, WrongMarks, wrong_marks
lazy from backstay.backups.room.spare_room import require_spare_room
lazy from backstay.blobs.capability_probe import lifecycle_findings
lazy from backstay.history.break_holds import unheld_findings
lazy from backstay.history.breaks import with_evidence
lazy from backstay.history.key_loss import KeyCount
lazy from backstay.history.repository_holds import hold_findings
lazy from backstay.history.retained import gap_findings, released_backups
lazy from backstay.history.spares import lineages_of_spares
lazy from backstay.policy.verification import due, oldest
lazy from backstay.repository.archive.timeline import Timeline
lazy from backstay.repository.notes.recipient_proofs import last_proven, read_proofs
lazy from backstay.repository.notes.turns import TurnNotes
lazy from backstay.repository.notes.verification_results import (
    DRILLED,
    LEVELS,
    Fact,
    rank,
    read_facts,
)
lazy from backstay.repository.notes.write_offs import written_off
lazy from backstay.repository.points.extra_backups import tagged_as_extra
lazy from backstay.repository.record.segments import read_recent

# Use type aliases so that the dataclasses do not trigger these lazy imports when they evaluate their annotations.
type _Drill = Drill | None
type _Settings = BackupSettings

_log = logging.getLogger(__name__)
REBUILT = str(Level.REBUILT)
INTACT = str(Level.INTACT)


@dataclass(frozen=True, slots=True)
class Tools:
    """The dependencies of a repository destination. `drill` starts a real etcd from a backup, and is None if etcd is
    not installed.
    """

    clock: Clock
    entropy: Entropy
    spill: Path
    progress: Progress
    drill: _Drill = None


@dataclass(frozen=True, slots=True)
class RepositoryCopy:
    """A repository that is configured as a backup destination.

    `opened` is a callback that opens the repository, with or without private keys. `within` is the maximum time for
    which a backup may go unverified.

    `others` lists the repositories to which backups must be replicated, if any. A regular backup is then not deleted
    until one of them also has it. This protection ends when the backup is older than the newest backup by more than the
    period `promised`.
    """

    name: str
    place: CopyStorage
    settings: _Settings
    retention: Policy
    within: timedelta
    opened: Callable[[], AbstractContextManager[Repository]]
    state_of: Callable[[Repository], WriterState]
    tools: Tools
    others: tuple[Opened, ...] = ()
    promised: timedelta = timedelta(0)
    documents: Documents | None = None
    """A cache of the manifests and notes read during this run. Each step lists them again but downloads only the new ones."""
    expects_drill: bool = False
    """Whether a restore test of the new backup is expected after the verification phase. If so, that phase skips the backup."""
    previous_policy: Callable[[WriterState], PreviousPolicy | None] = lambda _: None
    """A callback that returns the retention policy used in this host's last check, or None if there was no previous check."""
    opened_for_changes: Callable[[], AbstractContextManager[Repository]] | None = None
    """A function that opens the repository in order to add a batch to the change archive. It makes fewer storage
    requests than the `opened` function.
    """
    full_because: str = ""
    """The reason why the next backup must be a full backup that does not reuse existing files."""
    location: str = ""

    @property
    def cluster(self) -> str:
        return self.settings.cluster

    @contextmanager
    def open(self) -> Iterator[OpenRepositoryCopy]:
        """Open the repository. Errors from opening it are propagated."""
        with self.opened() as repository:
            repository.documents = self.documents
            state = self.state_of(repository)
            yield OpenRepositoryCopy(self, repository, state)

    open_for_maintenance = open


class OpenRepositoryCopy:
    """An open repository destination."""

    def __init__(self, copy: RepositoryCopy, repository: Repository, state: WriterState) -> None:
        self._copy = copy
        self._repository = repository
        self._state = state
        self._ledger = RepositoryLedger(repository, state, copy.cluster, copy.tools.clock, copy.tools.entropy)
        self._new_point = ""

    def newest(self, now: datetime) -> datetime | None:
        """Return the time of the newest regular backup in this host's lineage (its chain of backups). If the host has
        no lineage yet, only a backup that it signed is considered.
        """
        cluster = self._copy.cluster
        lineage = self._state.lineage(cluster)
        heads = read_heads(self._repository, now, cluster, lineage).newest
        if not lineage:
            own_key = self._state.signing_key().public if self._state.has_signing_key() else ""
            heads = tuple(head for head in heads if head.writer == own_key)
        return newest_time(Heads(heads), now)

    def breaks(self) -> tuple[Finding, ...]:
        """Return findings for the history breaks that the operator has not yet resolved."""
        copy = self._copy
        configured = copy.settings.configured
        former = () if configured is None else self._state.last_backups(copy.cluster).under_former_names(configured)
        clusters = (*(last.cluster for last in former), copy.cluster)
        known = self._state.deletion_after
        findings = [one for cluster in clusters for one in hold_findings(self._repository, copy.name, cluster, known)]
        return (*findings, *unheld_findings(self._ledger, self._state.last_backups(copy.cluster), copy.name))

    def released(self) -> Collection[str]:
        """Return the IDs of the backups whose data the operator no longer needs."""
        return released_backups(self._repository)

    def key_counts(self, since: datetime) -> list[KeyCount]:
        """Return the etcd key counts of the backups taken after `since`."""
        return list(self._ledger.counts_since(since))

    def extra_backups(self, since: datetime) -> list[ExtraBackup]:
        """Return the extra backups that were taken at or after `since`, oldest first. They are limited to this host's
        lineage (chain of backups), if any.

        The backups are looked up in the audit log, which lists their revisions without requiring a decryption key.
        """
        lineage = self._state.lineage(self._copy.cluster)
        tagged = tagged_as_extra(self._repository) if self._repository.format == FORMAT_1 else frozenset()
        own = self._own_label()
        return [
            ExtraBackup(
                name=entry.subject,
                time=entry.time,
                revision=entry.revision,
                host="" if entry.host == own else entry.host,
            )
            for entry in read_recent(self._repository, self._copy.cluster, since)
            if entry.revision is not None and entry.subject.startswith(lineage)
            if entry.extra or entry.subject in tagged
        ]

    def _own_label(self) -> str:
        """Return this host's label in the repository, or an empty string if its signing key is not listed."""
        key = outcome(self._state.signing_key)
        own = self._repository.trust.writer(key.public) if isinstance(key, SigningKey) else None
        return "" if own is None else own.label

    def store(self, source: ReadCluster, taken: datetime, *, is_extra: bool = False, differs: str = "") -> Stored:
        tools = self._copy.tools
        if is_extra and (lineage := self._state.lineage(self._copy.cluster)):
            require_spare_room(
                self._repository, lineage, self._copy.retention, configured=self._copy.settings.locations
            )
        target = BackupTarget(self._repository, self._state, self._copy.settings, tools.clock, tools.entropy)
        report = create_backup(
            target,
            source,
            BackupOptions(taken=taken, is_extra=is_extra, differs=differs, full_because=self._copy.full_because),
            SilentProgress(),
        )
        self._new_point = report.point.manifest.id
        breaks = with_evidence(self.breaks(), report.broken)
        findings = (*report.findings, *self._copy.settings.settle_accepted((*breaks, *self._gaps())))
        return replace(Stored.of(report, findings), needs_check=self._has_reported_damage())

    def _gaps(self) -> tuple[Finding, ...]:
        copy = self._copy
        try:
            remembered = self._state.last_backups(copy.cluster).read()
            catalogue = read_catalogue(self._repository)
            return gap_findings(
                self._repository, catalogue, copy.name, copy.cluster, remembered, copy.settings.max_key_loss
            )
        except errors.BackstayError:
            return ()  # The backup succeeded, and the status check will report this error.

    def _has_reported_damage(self) -> bool:
        try:
            reported = self._repository.damage_reports.read().keys()
            if not reported or reported <= written_off(self._repository).files:
                return False
            return bool(damaged_points(self._repository, self._points(read_catalogue(self._repository))))
        except errors.BackstayError:
            return True  # The backup succeeded, and verification will report this error.

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        """Verify the new and least recently verified backups up to the `intact` level. Mark expired backups for
        deletion if this host has maintenance permission.

        If a restore test of the new backup is expected, its verification and the marking are postponed until after that
        test.
        """
        catalogue = read_catalogue(self._repository)
        facts = read_facts(self._repository)
        wrong = self._wrong_marks(catalogue, facts, now)
        recalled = self._undelete_outdated(catalogue, wrong, self._state.signing_key())
        if recalled:
            catalogue = read_catalogue(self._repository)
        left = self._new_point if self._copy.expects_drill else ""
        verified, new_facts = self._verify_due(catalogue, facts, now, last, but=left)
        facts = (*facts, *new_facts)
        check = round_result(
            self._repository,
            verified,
            catalogue,
            wrong.disputed,
            facts,
            INTACT,
            now,
            last,
            destination=self._copy.name,
            cluster=self._copy.cluster,
        )
        marked = RetentionResult() if left else self._mark_expired(catalogue, facts, self._state.signing_key(), now)
        lock_findings = self._extend_locks(self._points(catalogue), now)
        findings = (*check.findings, *marked.findings, *lock_findings, *lifecycle_findings(self._repository.store))
        self._prune_turns()
        drilled = self._drill_of_other_host(self._points(catalogue), facts, now)
        return replace(
            check,
            removed=marked.count,
            recalled=recalled,
            findings=findings,
            drilled_elsewhere=drilled,
            left_to_drill=left,
        )

    def _finish_check(self, check: CheckResult, now: datetime) -> CheckResult:
        """Finish the backup check that was postponed until after the restore test. Verify the new backup, unless the
        restore test has already done so, and mark expired backups for deletion.
        """
        catalogue, facts = read_catalogue(self._repository), read_facts(self._repository)
        new = [point for point in self._points(catalogue) if point.id == check.left_to_drill]
        is_proven = all(point.verified is not None for point in last_verifications(new, facts, INTACT))
        verified = RepositoryVerification((), ()) if is_proven else self._verify(catalogue, new, Level.INTACT)
        facts = (*facts, *self._record_verification(verified, INTACT, now))
        marked = self._mark_expired(catalogue, facts, self._state.signing_key(), now)
        is_intact = all(point.reached >= Level.INTACT for point in verified.points)
        return replace(
            check,
            verified=check.verified + len(new),
            removed=marked.count,
            findings=tuple(dict.fromkeys((*check.findings, *verified.all_findings, *marked.findings))),
            levels=dict.fromkeys(LEVELS[: rank(INTACT) + 1], now) if is_intact else check.levels,
            waiting_since=oldest(last_verifications(self._points(catalogue), facts, INTACT)),
            left_to_drill="",
        )

    def _prune_turns(self) -> None:
        if len(self._repository.trust.writers) > 1:
            TurnNotes(self._repository, self._copy.cluster).prune()

    def _drill_of_other_host(self, points: Sequence[Manifest], facts: Sequence[Fact], now: datetime) -> Verified | None:
        state = latest_of(points, facts, now)
        if state.rebuilt is None or state.failed_drill is not None or state.rebuilt.time > now:
            return None
        own_key = self._state.signing_key().public
        is_foreign = any(point.id == state.rebuilt.point and point.writer != own_key for point in points)
        return state.rebuilt if is_foreign else None

    def _verify_due(
        self, catalogue: Catalogue, facts: Sequence[Fact], now: datetime, last: datetime | None, *, but: str
    ) -> tuple[RepositoryVerification, list[Fact]]:
        """Verify the backups that are new or due for verification, and record the results. `but` is the ID of a backup to skip."""
        points = [point for point in self._points(catalogue) if point.id != but]
        checked = last_verifications(points, facts, INTACT)
        chosen = {point.id for point in checked if point.verified is None}
        chosen.update(due(checked, now, within=self._copy.within, last_round=last or last_round(facts, INTACT)))
        chosen.update(point.id for point in damaged_points(self._repository, points))
        _log.info("verifying %d of %d backups in %s", len(chosen), len(points), self._copy.name)
        results: list[RepositoryVerification] = []
        new_facts: list[Fact] = []
        for part in split_by_size([point for point in points if point.id in chosen]):
            result = self._verify(catalogue, part, Level.INTACT)
            results.append(result)
            new_facts += self._record_verification(result, INTACT, now)
        verified = RepositoryVerification(
            points=tuple(point for result in results for point in result.points),
            findings=tuple(dict.fromkeys(finding for result in results for finding in result.findings)),
        )
        return verified, new_facts

    def maintain_own(self, point: str, check: CheckResult | None, now: datetime) -> OwnMaintenance:
        """Maintain the repository from the host that takes the backups:

        * Run a restore test on the backup with ID `point`, which this host took today. The test is skipped if `point`
          is empty.
        * Finish any part of `check` that was postponed until after the test.
        * Delete expired backups, provided that this host has maintenance permission and the last restore test did not
          fail.
        """
        self._state.lend_epochs(self._repository)
        catalogue = read_catalogue(self._repository)
        result = outcome(lambda: self._drill_own_backup(catalogue, point, now))
        if isinstance(result, errors.BackstayError):
            result = OwnMaintenance(drill_failure=result)
        if check is not None and check.left_to_drill:
            result = replace(result, finished_check=outcome(lambda: self._finish_check(check, now)))
        key = self._state.signing_key()
        if not self._may_maintain(key):
            return result
        # Do not delete anything while restore tests are failing, because an old backup may be the last restorable one.
        if result.drilled is None and self._has_failed_drill(catalogue, now):
            _log.info("skipping deletions in %s because the last drill failed", self._copy.name)
            expired = read_catalogue(self._repository).expired
            marked = (manifest.id for manifest in expired if manifest.cluster == self._copy.cluster)
            return replace(result, waiting=tuple((name, "until the next successful drill") for name in marked))
        swept = outcome(lambda: self._sweep(catalogue, key, is_maintainer=False))
        if isinstance(swept, errors.BackstayError):
            return replace(result, delete_failure=swept)
        findings = (*result.findings, *swept.refusals)
        return replace(
            result, deleted=swept.points, freed_bytes=swept.freed_bytes, waiting=swept.waiting, findings=findings
        )

    def archived(self) -> datetime | None:
        """Return the latest time that can be restored from the change archive, or None if there is no archive."""
        self._state.lend_epochs(self._repository)
        return Timeline(self._repository, self._points(read_catalogue(self._repository))).archive_end().time

    def state(self, now: datetime) -> CopyState:
        self._state.lend_epochs(self._repository)
        catalogue = read_catalogue(self._repository).require_intact()
        facts = read_facts(self._repository)
        copy = self._copy
        remembered = self._state.last_backups(copy.cluster).read()
        key_tests = read_proofs(self._repository)
        own = self._own_label()
        upkeep = Upkeep(
            disputed=len(self._wrong_marks(catalogue, facts, now).disputed),
            overdue=len(self._overdue_points(catalogue, facts)),
            is_encrypted=self._repository.is_sealed,
            key_used=max(filter(None, (self._state.last_key_use(), *last_proven(key_tests).values())), default=None),
            recipients=frozenset(recipient.id for recipient in self._repository.trust.recipients),
            tested_elsewhere=frozenset(last_proven([test for test in key_tests if test.by != own])),
        )
        host = HostView(
            name=copy.name,
            cluster=copy.cluster,
            max_key_loss=copy.settings.max_key_loss,
            remembered=remembered,
            spare_lineages=lineages_of_spares(
                self._repository, self._points(catalogue), [one.id for one in remembered]
            ),
            breaks=self.breaks(),
            recent=self._entries_of_other_hosts(now),
            upkeep=upkeep,
        )
        return repository_state(self._repository, catalogue, facts, host, now)

    def _entries_of_other_hosts(self, now: datetime) -> tuple[Entry, ...]:
        """Return the recent audit log entries of other hosts. This host's entries are omitted because its state
        directory is more up to date.
        """
        own = self._own_label()
        entries = recent_entries(self._repository, self._copy.cluster, now)
        return tuple(entry for entry in entries if not own or entry.host != own)

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        """Rebuild the newest backup if requested, verify other backups using the private key, merge data files and
        delete expired backups.
        """
        tools = self._copy.tools
        catalogue = read_catalogue(self._repository)
        facts = list(read_facts(self._repository))
        points = self._points(catalogue)
        check = self._verify_with_identity(catalogue, facts, now, rebuild=rebuild, within=within)
        wrong = self._wrong_marks(catalogue, facts, now)
        lock_findings = self._extend_locks(points, now)
        self._state.maintainer.settle(self._repository)
        key = self._state.maintaining_key()
        recalled = self._undelete_outdated(catalogue, wrong, key)
        if recalled:
            catalogue = read_catalogue(self._repository)
        # Mark expired backups for deletion only if the repository has separate agent and maintainer roles. Otherwise,
        # the hosts that take the backups mark them.
        marked = RetentionResult()
        if self._repository.trust.has_roles:
            marked = self._mark_expired(catalogue, facts, key, now)
        merged = merge(
            self._repository,
            key,
            cluster=self._copy.cluster,
            clock=tools.clock,
            entropy=tools.entropy,
            spill=tools.spill,
            progress=tools.progress,
            epoch=self._state.epoch(self._repository, now, tools.entropy),
            state=self._state,
        )
        if merged.count and self._copy.settings.lock:
            after = self._points(read_catalogue(self._repository))
            lock_findings += lock_merged(self._repository, after, points, self._copy.retention, now=now)
        swept = self._sweep(catalogue, key, is_maintainer=True)
        self._prune_turns()
        return MaintenanceResult(
            check=check,
            merged=merged.count,
            swept=swept.count,
            freed_bytes=swept.freed_bytes,
            findings=tuple(
                dict.fromkeys(
                    (
                        *check.findings,
                        *lock_findings,
                        *marked.findings,
                        *merged.findings,
                        *swept.findings,
                        *swept.refusals,
                    )
                )
            ),
        )

    def _verify_with_identity(
        self, catalogue: Catalogue, facts: list[Fact], now: datetime, *, rebuild: bool, within: timedelta
    ) -> CheckResult:
        """Verify the backups that are due, record the results and append them to `facts`."""
        points = self._points(catalogue)
        rebuilt = RepositoryVerification((), ())
        if rebuild and points:
            rebuilt = self._test_restore(catalogue, points[-1])
            facts += self._record_verification(rebuilt, DRILLED if self._copy.tools.drill is not None else REBUILT, now)
        level = str(Level.AUTHENTIC)
        checked = last_verifications(points, facts, level)
        chosen = set(due(checked, now, within=within, last_round=last_round(facts[:-1] if rebuild else facts, level)))
        verified = self._verify(catalogue, [manifest for manifest in points if manifest.id in chosen], Level.AUTHENTIC)
        facts += self._record_verification(verified, level, now)
        disputed = self._wrong_marks(catalogue, facts, now).disputed
        check = round_result(
            self._repository,
            verified,
            catalogue,
            disputed,
            facts,
            level,
            now,
            None,
            destination=self._copy.name,
            cluster=self._copy.cluster,
        )
        levels = dict(check.levels)
        for point in rebuilt.points:
            if rank(point.level) >= rank(REBUILT):
                levels |= {name: now for name in (REBUILT, point.level)}
        return replace(
            check,
            verified=check.verified + len(rebuilt.points),
            levels=levels,
            rebuilt_seconds=next(
                (verification.seconds for verification in rebuilt.points if verification.milliseconds is not None), None
            ),
            findings=tuple(dict.fromkeys((*rebuilt.all_findings, *check.findings))),
        )

    def _sweep(self, catalogue: Catalogue, key: SigningKey, *, is_maintainer: bool) -> RetentionResult:
        copy = self._copy
        return sweep(
            self._repository,
            copy.retention,
            key,
            name=copy.name,
            cluster=copy.cluster,
            clock=copy.tools.clock,
            progress=copy.tools.progress,
            state=self._state,
            copied=self._ids_held_elsewhere(catalogue),
            confirmed=confirmed_marks(self._state.host_directory, is_maintainer=is_maintainer),
        )

    def _test_restore(self, catalogue: Catalogue, point: Manifest) -> RepositoryVerification:
        tools = self._copy.tools
        return verify(
            self._repository,
            catalogue,
            [point],
            Level.REBUILT,
            spill=tools.spill,
            entropy=tools.entropy,
            progress=tools.progress,
            drill=tools.drill,
            clock=tools.clock,
        )

    def _drill_own_backup(self, catalogue: Catalogue, name: str, now: datetime) -> OwnMaintenance:
        point = next((manifest for manifest in catalogue.points if manifest.id == name), None)
        # Skip the test if the backup can no longer be read, which happens if the daily key that encrypted it has just
        # expired.
        if point is None or readable_facts(self._repository, point) is None:
            return OwnMaintenance()
        rebuilt = self._test_restore(catalogue, point)
        facts = self._record_verification(rebuilt, REBUILT if self._copy.tools.drill is None else DRILLED, now)
        # Downgrade warnings to notes. A warning means, for example, that the host has no etcd binary or no password for
        # the restored etcd, so it has already verified as much as it can.
        findings = tuple(
            finding if finding.severity is Severity.ERROR else replace(finding, severity=Severity.NOTE)
            for verified in rebuilt.points
            for finding in verified.findings
        )
        result = OwnMaintenance(findings=findings)
        if result.has_failed_drill or not facts:
            return result
        (verified,) = rebuilt.points
        return replace(
            result,
            drilled=Verified(
                point=name, level=verified.level, time=now, engine=facts[0].engine, seconds=verified.seconds
            ),
        )

    def _has_failed_drill(self, catalogue: Catalogue, now: datetime) -> bool:
        state = latest_of(self._points(catalogue), read_facts(self._repository), now)
        return state.failed_drill is not None

    def _may_maintain(self, key: SigningKey) -> bool:
        writer = self._repository.trust.writer(key.public)
        return writer is not None and writer.maintains

    def _undelete_outdated(self, catalogue: Catalogue, wrong: WrongMarks, key: SigningKey) -> int:
        """Cancel the pending deletion of backups that expired under an earlier, shorter retention policy but are kept
        by the current one. Return the number of these backups.

        This also replaces this host's record of the earlier policy. From then on, that policy cannot justify the
        deletion of any other backup, even if the deletion is dated before the policy changed.
        """
        self._state.remember_marks(wrong.inherited)
        remember_policy(self._state.directory, self._copy.cluster, self._copy.retention)
        if not wrong.outdated or not self._may_maintain(key):
            return 0
        return recall(self._repository, catalogue, wrong.outdated, key, clock=self._copy.tools.clock).count

    def _mark_expired(
        self, catalogue: Catalogue, facts: Sequence[Fact], key: SigningKey, now: datetime
    ) -> RetentionResult:
        if not self._may_maintain(key):
            return RetentionResult()
        return mark(
            self._repository,
            catalogue,
            facts,
            self._copy.retention,
            key,
            cluster=self._copy.cluster,
            now=now,
            state=self._state,
            copied=self._ids_held_elsewhere(catalogue),
        )

    def _overdue_points(self, catalogue: Catalogue, facts: Sequence[Fact]) -> Sequence[Manifest]:
        copy = self._copy
        after = OVERDUE_AFTER * REBUILD_EVERY
        overdue = overdue_points(self._repository, catalogue, facts, copy.retention, after, cluster=copy.cluster)
        copied = self._ids_held_elsewhere(catalogue) if overdue else None
        return [point for point in overdue if copied is None or point.id in copied]

    def _wrong_marks(self, catalogue: Catalogue, facts: Sequence[Fact], now: datetime) -> WrongMarks:
        cluster = self._copy.cluster
        confirmed = confirmed_marks(self._state.host_directory)

        def kept_by(policy: Policy) -> Sequence[Manifest]:
            return disputed_points(
                self._repository, catalogue, facts, policy, now, cluster=cluster, confirmed=confirmed
            )

        find_previous = partial(self._copy.previous_policy, self._state)
        return wrong_marks(catalogue, kept_by, self._copy.retention, find_previous, self._state.own_marks())

    def _ids_held_elsewhere(self, catalogue: Catalogue) -> Collection[str] | None:
        """Return the IDs of the backups that are not waiting to be replicated, because another repository has them or
        they do not need a replica (see `held_elsewhere`). Only these backups may be deleted. Return None if replication
        is not required.
        """
        others = self._copy.others
        every = (*catalogue.points, *catalogue.expired, *catalogue.swept)
        own = [manifest for manifest in every if manifest.cluster == self._copy.cluster]
        return held_elsewhere(own, others, promised=self._copy.promised) if others else None

    def _extend_locks(self, points: Sequence[Manifest], now: datetime) -> tuple[Finding, ...]:
        if not self._copy.settings.lock:
            return ()
        failures = lock_earlier(self._repository, points, self._copy.retention, now=now)
        return extend(self._repository, points, self._copy.retention, now=now) or failures

    def _points(self, catalogue: Catalogue) -> list[Manifest]:
        return [point for point in catalogue.points if point.cluster == self._copy.cluster]

    def _verify(self, catalogue: Catalogue, points: Sequence[Manifest], level: Level) -> RepositoryVerification:
        tools = self._copy.tools
        return verify(
            self._repository,
            catalogue,
            points,
            level,
            spill=tools.spill,
            entropy=tools.entropy,
            progress=SilentProgress(),
        )

    def _record_verification(self, verified: RepositoryVerification, wanted: str, now: datetime) -> list[Fact]:
        """Store the verification results if this host has a signing key, and return the stored entries."""
        if not verified.points or not self._state.has_signing_key():
            return []
        key = self._state.signing_key()
        return [store_verification(self._repository, verified, now, wanted, key, self._copy.tools.entropy)]
