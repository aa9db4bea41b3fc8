"""Runs a confirmed recovery, with or without `--hosts`: performs it, records it in the audit log, takes a backup and
checks the cluster's health.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from backstay import errors
from backstay.errors import ExitStatus
from backstay.errors.suggest import Command, advice
from backstay.jobs.recovery.backup import back_up_recovered, backup_commands, record_recovery
from backstay.jobs.recovery.backup_setup import setup_reminders
from backstay.jobs.recovery.host import RecoveryHost
from backstay.recover import JoinReport, RecoverReport, RollbackReport
from backstay.recover.host.client_access import NOT_CHECKED, ClientAccess
from backstay.recover.host.plan import PkiAction
from backstay.repository.record.entries import JOINED, OK, ROLLED_BACK, Entry, Kind
from backstay.runtime.clock import Clock
from backstay.runtime.eager_imports import resolve_lazy_imports
from backstay.verdict.description import describe
from backstay.verdict.verdicts import Healthy


class RecoverySummary(NamedTuple):
    """The result of a completed recovery, as stored in the audit log. `seconds` is the time until the cluster was ready."""

    result: str
    seconds: float | None = None


class Ending(Protocol):
    """The interface for the final steps of a recovery on one or more hosts."""

    def outcome_of(self, report: Any) -> RecoverySummary | None:
        """Return the summary to record in the audit log, or None if there is no new event to record for the cluster as a whole."""

    def record(self, entry: Entry) -> None:
        """Add `entry` to the repositories' audit log. Errors are ignored."""

    def finish[Report](self, report: Report) -> Report:
        """Back up any new data and check the cluster's health. Return `report` updated with both results and the
        remaining manual steps.
        """


def carry_out[Report](work: Callable[[], Report], ending: Ending, clock: Clock) -> Report:
    """Run the confirmed recovery `work` and return its report. Failures are also recorded in the audit log, except for
    refusals and usage errors.
    """
    resolve_lazy_imports()
    began = clock.now()
    try:
        report = work()
    except errors.BackstayError as failure:
        if failure.kind.exit_status not in (ExitStatus.REFUSED, ExitStatus.USAGE):
            ending.record(Entry(kind=Kind.RECOVERY, time=began, result=failure.kind.code))
        raise
    if (outcome := ending.outcome_of(report)) is not None:
        milliseconds = None if outcome.seconds is None else round(outcome.seconds * 1000)
        ending.record(Entry(kind=Kind.RECOVERY, time=began, result=outcome.result, milliseconds=milliseconds))
    return ending.finish(report)


def outcome_of(report: object) -> RecoverySummary | None:
    """Convert the report from a single host to a `RecoverySummary` for the audit log. Return None unless it reports a
    recovery, a join or a rollback.
    """
    match report:
        case RecoverReport():
            return RecoverySummary(OK, report.seconds_to_ready)
        case JoinReport():
            return RecoverySummary(JOINED, report.seconds_to_ready)
        case RollbackReport():
            return RecoverySummary(ROLLED_BACK)
    return None


def pki_reminders(pki: PkiAction, selection: Command | None = None) -> list[str]:
    """Return reminders for any PKI steps that remain after a recovery. `selection` contains the options that specify the hosts."""
    if pki is PkiAction.RESTORE:
        return [
            "if ~/.kube/config is a copy of admin.conf from the new installation, replace it with the restored admin.conf"
        ]
    if pki is not PkiAction.KEEP:
        return []
    if selection is None:
        return [advice("restore access for nodes and users: `sudo backstay recover --pki restore`")]
    return [advice("restore access for nodes and users: `backstay recover {} --pki restore`", selection)]


def snapshot_reminder() -> str:
    """Return a reminder to take a snapshot, for clusters without scheduled backups. The recovered cluster's WAL cannot
    be replayed onto an older backup.
    """
    return advice("take a new snapshot now: `sudo backstay snapshot save ./`")


class HostEnding:
    """The final steps of a recovery that the operator runs directly on the host."""

    def __init__(self, here: RecoveryHost) -> None:
        self._here = here
        self._host = here.tools.host

    def outcome_of(self, report: Any) -> RecoverySummary | None:
        """Return the summary of the recovery for recording. Return None if the operation only put the host on standby
        or removed a member.
        """
        return outcome_of(report)

    def record(self, entry: Entry) -> None:
        """Add `entry` to the audit log of this host's repositories."""
        record_recovery(self._here.sources, self._host, entry, self._here.recovery.data_directory())

    def finish[Report](self, report: Report) -> Report:
        """Back up the recovered or joined cluster and check its health."""
        self._here.tools.progress.finish()
        finished: Any = report
        if isinstance(report, RecoverReport) and report.start_command:
            finished = self._with_later_backup(report)
        elif isinstance(report, RecoverReport | JoinReport):
            finished = self._checked(self._back_up(report))
        result: Report = finished
        return result

    def _checked(self, report: RecoverReport | JoinReport) -> RecoverReport | JoinReport:
        has_saved_files = isinstance(report, RecoverReport) and report.pki is PkiAction.RESTORE
        if isinstance(report, JoinReport) or not (has_saved_files or self._here.recovery.was_new_host()):
            return replace(report, problem=self.problem())
        access = self._here.check_client_access()
        return replace(report, problem=self.problem(access), omissions=(*report.omissions, *access.redirects))

    def problem(self, access: ClientAccess = NOT_CHECKED) -> str:
        """Describe the cluster's problem, or return "" if it is healthy. `access` is the result of checking a restored
        control plane.
        """
        if access.problem:
            return access.problem
        verdict = replace(self._here, unrouted=access.unrouted).next_verdict()
        return "" if isinstance(verdict, Healthy) else describe(verdict)

    def back_up(self) -> tuple[tuple[str, ...], list[str]]:
        """Back up the recovered cluster. Return the new backups and a note for each failure."""
        here = self._here
        backup = back_up_recovered(here.sources, self._host, here.reporter, here.recovery.data_directory())
        failed = "the post-recovery backup failed; retry it with `sudo backstay run --now`: {}"
        return backup.saved, [advice(failed, why) for why in backup.problems]

    def _with_later_backup(self, report: RecoverReport) -> RecoverReport:
        """Add reminders to take a backup once etcd is running. The backup cannot be taken now because the operator
        still has to start etcd manually.
        """
        commands = backup_commands(self._here.sources, self._host)
        later = [f"once etcd is running, take a backup: `{command}`" for command in commands] or [snapshot_reminder()]
        setup = setup_reminders(self._here.sources.access, self._host, is_new=False)
        return replace(report, reminders=(*report.reminders, *setup, *later))

    def _back_up(self, report: RecoverReport | JoinReport) -> RecoverReport | JoinReport:
        here = self._here
        if report.next_hosts:
            here.reporter.note(f"{report.next_hosts[0]} can join now: {report.next_command}")
        saved, failed = self.back_up()
        setup = setup_reminders(here.sources.access, self._host, is_new=here.recovery.was_new_host())
        # Do not suggest retrying a failed backup on a new host. The host has no signing key yet, so the retry would
        # fail too.
        notes = report.notes if setup else (*report.notes, *failed)
        if isinstance(report, JoinReport):
            names = tuple(f"the cluster was backed up as {name}" for name in saved)
            routine = (*report.routine_notes, *names)
            return replace(report, notes=(*notes, *names, *setup), routine_notes=routine, backups=saved)
        reminders = [*pki_reminders(report.pki), *report.reminders]
        if not saved and not setup:
            reminders.append(snapshot_reminder())
        return replace(report, notes=notes, backups=saved, reminders=(*reminders, *setup))
