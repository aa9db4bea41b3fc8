"""Implements `backstay copy --switch`, which moves a repository to another location.

1. Copy and verify everything without locking, so that scheduled backups continue.
2. Wait for commands and scheduled runs on this host that are modifying the repository, and block new ones.
3. Copy anything written in the meantime, store a pointer to the new location in the old repository, and check for
   changes once more.
4. Update the current backstay.toml and save the credentials.

Commands on other hosts look for the pointer after they write. Their change is therefore either copied by the final
check, or they report that the repository has moved.

The backups at the source are never modified. If the command is killed at any step, rerunning it completes the move.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.copy.plan import CopyPlan
from backstay.backups.copy.transfer import CopyReport
from backstay.backups.copy.verified_copy import VerifiedCopy
from backstay.backups.create.host_state import StateOfCopy
from backstay.blobs.interface import BlobStore
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.jobs.backup.audit_record import NOT_RECORDED, operator_name
from backstay.jobs.switch.configuration import Move, revalidate, timer_credentials, write_location
from backstay.repository import object_names
from backstay.repository.notes.forwarding import put_forwarding, read_forwarding, remove_forwarding
from backstay.repository.notes.turns import TurnNotes
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.events import record
from backstay.repository.repository import Repository
from backstay.repository.trust.rewrap import RewrapPlan, plan_rewrap, rewrap, slot_names
from backstay.repository.trust.update import hosts_with_backups
from backstay.resolve.change_lock import blocking_changes
from backstay.resolve.forwarding import report_forwarding
from backstay.resolve.repositories import Access, full_location, state_of
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Progress, Reporter

_UNLOCKED_UPDATES = 3
"""The number of copy passes before the lock is taken. One pass is not enough, because a backup written during that pass
can also be slow to copy. Copying it under the lock would delay scheduled runs.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchReport:
    """The result of moving a repository. The plan in `copy` is the total over every pass."""

    copy: CopyReport
    repaired: Sequence[str]
    damage: Sequence[str]
    """The objects that are corrupt or missing at both locations."""
    kept_slots: int
    """The number of key slots for removed recipients that could not be deleted from the new storage."""
    note_failure: str
    """The reason why the note that points to the repository's new location could not be written at the old location, or
    "" if it was written.
    """
    unsaved: Sequence[str]
    """The environment variables that scheduled backups need but that this command could not save."""
    backup_hosts: Sequence[str]
    """The labels of the hosts that take backups, which may include this host."""
    other_hosts: Sequence[str]
    """The labels of all other hosts with write access to the repository."""


class Switch:
    """Moves the repository `source` to `target`. `access` contains the credentials for the target."""

    def __init__(
        self, move: Move, source: Repository, target: BlobStore, access: Access, reporter: Reporter, progress: Progress
    ) -> None:
        self._move = move
        self._source = source
        self._access = access
        self._reporter = reporter
        self._progress = progress
        self._copy = VerifiedCopy(target, progress)
        self._full_location = full_location(move.location, access)
        self._source_state = state_of(access, source)
        self._target_state = StateOfCopy(self._source_state.original, target.location)
        self._journals = [RunJournal(access.state_directory, name, LocalDisk()) for name in sorted(move.clusters)]

    def copy(self) -> CopyReport:
        """Copy and verify the repository without locking it. Raises the same errors as `VerifiedCopy.update`."""
        note = read_forwarding(self._source)
        if note is not None and note.location != self._full_location and not self._move.is_done:
            # The repository already points to a different new location, so report that it has been moved. A pointer
            # that an interrupted attempt left, or that this command will remove, is not reported.
            report_forwarding(self._source)
        for _ in range(_UNLOCKED_UPDATES - 1):
            self._update()
        return self._update()

    def commit(self) -> SwitchReport:
        """Copy the latest changes and switch to the new location. Errors from `copy`, `revalidate` and
        `timer_credentials` are propagated.
        """
        self._progress.finish()
        with self._locks():
            move = revalidate(self._move)
            credentials = timer_credentials(move, self._access)
            self._update()
            with self._forwarding() as note_failure:
                report = self._update()
                kept_slots = self._prepare_target(report)
                write_location(move)
            # Save the credentials only after updating backstay.toml. They are stored under the repository's name, so
            # until then they would be sent to the old location, which would reject them.
            self._progress.finish()
            for one in credentials:
                one.save(self._reporter)
        own = self._signing_key()
        if not self._move.is_done:
            self._record_move(report.target, own)
        writers = (writer for writer in report.target.trust.writers if writer.revoked is None)
        return SwitchReport(
            copy=replace(report, plan=_total(self._copy.plans)),
            repaired=self._copy.repaired,
            damage=self._copy.damage,
            kept_slots=kept_slots,
            note_failure=note_failure,
            unsaved=tuple(dict.fromkeys(name for one in credentials for name in one.unsaved)),
            backup_hosts=self._backup_hosts(report),
            other_hosts=[writer.label for writer in writers if own is None or writer.key != own.public],
        )

    def _record_move(self, target: Repository, key: SigningKey | None) -> None:
        entry = Entry(
            kind=Kind.MOVE,
            time=SystemClock().now(),
            user=operator_name(self._access.environment),
            origin=self._source.store.location,
            destination=target.store.location,
        )
        if key is None:
            self._reporter.note(f"{NOT_RECORDED} because this host is not authorised to write to the repository")
            return
        for cluster in sorted(self._move.clusters):
            if not record(target, cluster, [entry], key):
                self._reporter.warn(f"{NOT_RECORDED} of {cluster}: the entry could not be stored")

    def _update(self) -> CopyReport:
        if self._move.is_done:
            return self._copy.update(self._source)
        # Before writing the first object, record on this host that the target is a replica. Otherwise, an incomplete
        # copy would look like a repository that has been rolled back.
        return self._copy.update(self._source, lambda: self._target_state.pin(self._source.description.root))

    @contextmanager
    def _locks(self) -> Iterator[None]:
        """Acquire all locks. The backup run locks are taken last, so that scheduled backups continue while this command
        waits for the other locks.
        """
        with ExitStack() as stack:
            self._lock_runs(stack, is_maintainer=True)
            stack.enter_context(blocking_changes(self._source, self._access, self._reporter))
            self._lock_runs(stack, is_maintainer=False)
            yield

    def _lock_runs(self, stack: ExitStack, *, is_maintainer: bool) -> None:
        for journal in self._journals:
            try:
                stack.enter_context(journal.lock(is_maintainer=is_maintainer))
            except errors.RunAtWork:
                self._reporter.note("waiting for another run on this host to finish")
                stack.enter_context(journal.lock(is_maintainer=is_maintainer, waits=True))

    @contextmanager
    def _forwarding(self) -> Iterator[str]:
        """Write a note in the old repository that points to its new location, and remove the note if the `with` block
        fails. Yield the error message if the note could not be written, otherwise an empty string.
        """
        if self._move.is_done:
            yield ""
            return
        failure = self._leave_note()
        try:
            yield failure
        except BaseException:
            with suppress(errors.BackstayError):
                remove_forwarding(self._source)
            raise

    def _leave_note(self) -> str:
        key = self._signing_key()
        if key is None:
            return "this host does not have a signing key"
        try:
            put_forwarding(self._source, self._full_location, key, SystemClock().now())
        except errors.BackstayError as problem:
            return str(problem)
        return ""

    def _prepare_target(self, report: CopyReport) -> int:
        """Prepare the target repository and this host for taking backups at the new location. Return the number of
        outdated key slots (data keys encrypted for a recipient) that could not be deleted.
        """
        kept_slots = _remove_former_slots(self._source, report.target)
        remove_forwarding(report.target)
        for name in self._copy.damage:
            if object_names.is_run(name) or object_names.slot_kind(name):
                report.target.damage_reports.add(name)
        if not self._move.is_done:
            self._target_state.see_copy(self._source_state, report.catalogue)
        # Request a backup, because this host can archive changes at the new location only after it has stored a backup
        # there.
        for journal in self._journals:
            journal.request_while_locked()
        return kept_slots

    def _signing_key(self) -> SigningKey | None:
        for state in (self._source_state, self._source_state.maintainer):
            if state.has_signing_key():
                return state.signing_key()
        return None

    def _backup_hosts(self, report: CopyReport) -> list[str]:
        """Return the hosts that have taken a backup, and the hosts whose heartbeat shows that they are ready to take one."""
        hosts = hosts_with_backups(report.target, report.catalogue)
        with suppress(errors.BackstayError):
            for cluster in self._move.clusters:
                hosts += TurnNotes(self._source, cluster).read_heartbeats()
        return list(dict.fromkeys(hosts))


def _remove_former_slots(source: Repository, copy: Repository) -> int:
    """Revoke the access of removed keys to the copied repository, by deleting their key slots (the data keys encrypted
    for them). Return the number of slots that could not be deleted.

    Copying never deletes objects. If a key was replaced after its slots had been copied, the slots remain in `copy`,
    and the old key could still decrypt the backups. Slots that also exist in `source` are kept.
    """
    in_source = set(slot_names(source))
    stale = tuple(name for name in plan_rewrap(copy, copy.trust.recipients).stale if name not in in_source)
    return len(rewrap(copy, RewrapPlan(0, (), stale)).kept)


def _total(plans: Sequence[CopyPlan]) -> CopyPlan:
    return replace(
        plans[-1],
        missing=tuple({blob.name: blob for plan in plans for blob in plan.missing}.values()),
        present=plans[0].present,
        points=sum(plan.points for plan in plans),
    )
