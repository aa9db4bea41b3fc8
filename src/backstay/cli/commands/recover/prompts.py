"""The user interaction of `backstay recover`: showing the plan, asking for confirmation and printing the report."""

import sys
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import click

from backstay import errors
from backstay.cli.commands.recover import reports as texts
from backstay.cli.commands.recover.distributions import SEVERAL, needs_all_controllers
from backstay.cli.commands.recover.rollback import confirm_rollback, key_rows, loss_rows
from backstay.cli.context import Call
from backstay.cli.hangup import outliving_the_terminal
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.result import show_text
from backstay.cli.output.tables import pairs, printable
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, Command, suggest
from backstay.host.discovery.k0s_snap import K0S_UNIT
from backstay.jobs.recovery.choice import SourceRequest
from backstay.jobs.recovery.executor import HostEnding, carry_out
from backstay.jobs.recovery.host import RecoveryHost
from backstay.jobs.recovery.jobs import BackupUnreadable, RollbackJob, bootstrap_job, plan_stop
from backstay.jobs.recovery.later_pki import PkiPlan, PkiReport, plan_on_this_host, restore_on_this_host
from backstay.recover import (
    JoinOptions,
    JoinReport,
    LeavePlan,
    LeaveReport,
    RecoverOptions,
    RecoverReport,
    Recovery,
    RollbackReport,
    StandByReport,
    leave,
    refuse_healthy_member,
    wants_name,
)  # fmt: skip
from backstay.recover.host.encryption_keys import unreadable_error, unreadable_problem
from backstay.recover.host.lockout import PkiWish
from backstay.recover.host.plan import PkiAction
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.states import Task
from backstay.recover.votes import NO_ANSWERS, Answers
from backstay.recover.watch import watch_recovery
from backstay.telemetry import Progress
from backstay.text.typed_json import from_json


@dataclass(frozen=True, slots=True)
class Conversation:
    """The interactive flow of a recovery: show the plan, ask for confirmation, apply the plan and print the report."""

    call: Call
    here: RecoveryHost
    cluster_name: str

    @property
    def recovery(self) -> Recovery:
        """The object that manages recoveries on this host."""
        return self.here.recovery

    @property
    def progress(self) -> Progress:
        """The progress display, which must be finished before anything else is printed."""
        return self.here.tools.progress

    @property
    def _has_asked(self) -> bool:
        """Whether the command may have waited at a prompt. If so, the host must be inspected again, because its state
        can have changed during the wait.
        """
        return not self.call.yes or (not self.cluster_name and sys.stdin.isatty())

    def bootstrap(self, options: RecoverOptions, request: SourceRequest, program: Path | None) -> int:
        """Start a new cluster on this host from the source specified in `request`, or from the best available source."""
        request = self.asking(request)
        try:
            return self._bootstrap(options, replace(request, defers=True), program)
        except BackupUnreadable as unreadable:
            self.progress.finish()
            self.call.reporting.warn(f"{unreadable}; nothing was changed, and backstay will create a new plan")
            return self._bootstrap(options, request, program)

    def _bootstrap(self, asked: RecoverOptions, request: SourceRequest, program: Path | None) -> int:
        with self.here.plan_bootstrap(request, asked, program) as planned:
            plan, facts, _ = planned
            if plan.others and facts.etcd.unit == K0S_UNIT:
                raise needs_all_controllers(SEVERAL, [plan.cluster_name, *(host.name for host in plan.others)])
            text = partial(texts.plan_text, plan, in_full=wants_details(self.call))
            if not show_plan(self.call, self.progress, plan, text, has_heading=True):
                return ExitStatus.OK
            with bootstrap_job(self.here, planned, will_ask=not self.call.yes) as job:
                typed = self._confirm(
                    "Recover",
                    facts.cluster_name if wants_name(facts) else "",
                    job.refuse_unasked,
                    plan.unreadable,
                    other_sources=sum(not row.problem for row in plan.sources[1:]),
                )
                return self.carry_out(partial(job.run, typed, has_asked=self._has_asked))

    def restore_pki(self, pki: SavedPki) -> int:
        """Restore the saved CAs and keys that the last recovery did not install."""
        plan, job = plan_on_this_host(self.here, pki)
        work = partial(restore_on_this_host, self.here, plan, job)
        return confirm_and_restore_pki(self.call, self.progress, plan, work, suggest(OWN, "sudo backstay doctor"))

    def asking(self, request: SourceRequest) -> SourceRequest:
        """Return `request` with callbacks that prompt the user to choose the restore source and the keys."""
        return replace(
            request,
            ask=partial(ask_for_source, self.call, self.progress),
            ask_pki=partial(ask_for_pki, self.call, self.progress),
        )

    def join(self, options: JoinOptions, request: SourceRequest) -> int:
        """Join a running cluster. A new host gets its certificates and manifests from the repository specified in `request`."""
        with self.here.plan_join(request, options) as (plan, facts):
            text = partial(texts.join_plan_text, plan, in_full=wants_details(self.call))
            if not show_plan(self.call, self.progress, plan, text, has_heading=True):
                return ExitStatus.OK
            name = facts.cluster_name if facts.why_healthy else ""
            typed = self._confirm("Join", name, partial(refuse_healthy_member, facts), plan.unreadable)
            if self._has_asked:
                refuse_healthy_member(self.here.join_facts(options, facts.new_files), typed)
            return self.carry_out(lambda: self.recovery.join(plan, facts.staged))

    def roll_back(self, before: str, answers: Answers) -> int:
        """Roll back the most recent recovery, or the recovery whose ID is `before`."""
        job = RollbackJob(self.here, before, self.cluster_name)
        loss = job.loss
        keys = job.keys
        rows = [
            ("Undoes", f"{texts.recovery_title(loss.id)} on {loss.member}"),
            *loss_rows([loss]),
            *key_rows(keys.notices, keys.unreadable, has_restored_pki=job.has_restored_pki),
        ]
        plan = {**asdict(loss), "notices": keys.notices, "unreadable": keys.unreadable}
        if not show_plan(self.call, self.progress, plan, lambda: pairs(rows)):
            return ExitStatus.OK
        job.require_stopped_by_hand()
        confirm_unreadable(self.call, keys.unreadable, skip=self.here.tools.skip_preflight)
        typed = confirm_rollback(self.call, [loss], self.cluster_name)
        return self.carry_out(partial(job.run, answers, typed), problem=unreadable_problem(keys.unreadable))

    def show_open_recovery(self) -> None:
        """Show which recovery --resume would continue, without resuming it."""
        if (stopped := self.recovery.stopped()) is None:
            raise errors.RecoveryAbsent("there is no recovery to resume on this host")
        show_plan(self.call, self.progress, {"id": stopped.id}, lambda: f"resume {texts.recovery_title(stopped.id)}")

    def watch(self) -> bool:
        """Follow a recovery that is already running and print its report. Return True if there was such a recovery and
        it succeeded.
        """
        journal = watch_recovery(self.here.tools.host, LocalDisk(), self.call.clock, self.call.reporting)
        if journal is None or journal.report is None:
            return False
        report = from_json(JoinReport if journal.task is Task.JOIN else RecoverReport, journal.report)
        self.call.show(report, lambda: _text_of(report, in_full=wants_details(self.call)))
        return True

    def stand_by(self, leaving: str = "", founder: str = "", answers: Answers = NO_ANSWERS) -> None:
        """Stop the control plane on this host and leave it on standby until the member `founder` has recovered the
        cluster. If `leaving` specifies a member, remove that member from the cluster instead.
        """
        plan, facts = plan_stop(self.here, leaving, founder, answers)
        if isinstance(plan, LeavePlan):
            if show_plan(self.call, self.progress, plan, lambda: texts.leave_plan_text(plan)):
                self.call.confirm("Proceed?")
                self.carry_out(lambda: leave(plan, facts.etcd.credentials, self.call.clock))
                self.recovery.give_up(plan.name)
        elif show_plan(self.call, self.progress, plan, lambda: texts.stand_by_plan_text(plan)):
            self.call.confirm("Proceed?")
            self.carry_out(lambda: self.recovery.stand_by(plan, answers))

    def carry_out(self, work: Callable[[], Any], problem: str = "") -> int:
        """Run the confirmed `work`, print its report and return the exit status."""
        with outliving_the_terminal():
            report = carry_out(work, HostEnding(self.here), self.call.clock)
        if isinstance(report, RecoverReport | JoinReport):
            problem = report.problem
        text = partial(_text_of, report, in_full=wants_details(self.call))
        status = show_report(self.call, report, text, problem, suggest(OWN, "sudo backstay doctor"))
        return status or lockout_status(report)

    def _confirm(
        self, verb: str, name: str, guard: Callable[[str], None], unreadable: Sequence[str], *, other_sources: int = 0
    ) -> str:
        """Ask the user to confirm the operation, and return the member name that they provided.

        If `name` is set, the user must type that member name or pass it with --cluster-name. A yes/no confirmation is
        also required, unless the user typed the name correctly at the prompt.
        """
        is_asked = bool(name) and not self.cluster_name and sys.stdin.isatty()
        typed = ask_for_name(self.call, verb, name) if is_asked else self.cluster_name
        guard(typed)
        confirm_unreadable(self.call, unreadable, skip=self.here.tools.skip_preflight)
        if not is_asked or typed != name:
            self.call.confirm(texts.question(verb, other_sources, in_full=wants_details(self.call)))
        return typed


def wants_details(call: Call) -> bool:
    """Check whether plans and reports should be shown in full (-v)."""
    return call.reporting.verbose


def has_person(call: Call) -> bool:
    """Check whether the user can be prompted, which requires that stdin is a terminal and --yes was not specified."""
    return not call.yes and sys.stdin.isatty()


def ask_for_name(call: Call, verb: str, name: str) -> str:
    """Prompt the user to confirm by typing the member name, and return the input."""
    question = texts.name_question(verb, name, in_full=wants_details(call))
    typed: str = click.prompt(question, default="", show_default=False, err=True)
    return typed


def lockout_status(report: object) -> int:
    """Return the exit status for a recovery that ended with a healthy cluster. The status may still indicate a warning
    if part of the backed-up control plane, such as its CAs, was not restored.
    """
    is_locked_out = isinstance(report, RecoverReport) and report.pki is PkiAction.KEEP
    has_omissions = isinstance(report, RecoverReport | PkiReport) and bool(report.omissions)
    return ExitStatus.WARNINGS if is_locked_out or has_omissions else ExitStatus.OK


def confirm_and_restore_pki(
    call: Call, progress: Progress, plan: PkiPlan, work: Callable[[], PkiReport], doctor: Command
) -> int:
    """Show the plan for restoring only the saved CAs and keys, ask for confirmation and apply it. Return the exit status."""
    if not show_plan(call, progress, plan, partial(texts.pki_plan_text, plan)):
        return ExitStatus.OK
    call.confirm("Restore the saved keys?")
    with outliving_the_terminal():
        report = work()
        progress.finish()
    text = partial(texts.pki_text, report, in_full=wants_details(call))
    return show_report(call, report, text, report.problem, doctor) or lockout_status(report)


def show_plan(call: Call, progress: Progress, plan: Any, text: Callable[[], str], *, has_heading: bool = False) -> bool:
    """Print the plan and return whether to apply it, which is False for a dry run.

    With both --yes and --quiet, the plan is printed only in a dry run. Set `has_heading` if `text` includes its own
    heading.
    """
    progress.finish()
    if call.dry_run:
        hint = "\n\nUse -v to show the steps." if has_heading and not wants_details(call) else ""
        call.show(plan, lambda: f"Plan (nothing was changed)\n\n{text()}{hint}")
    elif not call.yes or not call.reporting.quiet:
        show_text(lambda: f"{text()}\n" if has_heading else f"Plan\n\n{text()}\n", err=True)
    return not call.dry_run


def show_report(call: Call, report: object, text: Callable[[], str], problem: str, doctor: Command) -> int:
    """Print the report and return the exit status, which is 0 if `problem` is empty. `problem` describes what is still
    wrong, if anything.
    """
    ending = f"\n\n{paragraph(f'Not healthy yet: {problem}. Run `{doctor}`')}" if problem else ""
    call.show(report, lambda: text() + ending)
    return ExitStatus.VERIFICATION_FAILED if problem else ExitStatus.OK


def confirm_unreadable(call: Call, unreadable: Sequence[str], *, skip: bool) -> None:
    """Ask whether to continue although some Kubernetes objects are unreadable. Raise `StartPrevented` unless the user
    agrees interactively. Do nothing if `unreadable` is empty or `skip` is set.

    --yes does not count as agreement, because continuing could take down a running cluster.
    """
    if not unreadable or skip:
        return
    question = "The API server may not become ready because some objects are unreadable. Continue?"
    if not has_person(call) or not click.confirm(question, err=True):
        raise unreadable_error(unreadable)


def ask_for_source(call: Call, progress: Progress, sources: Sequence[str]) -> int | None:
    """Ask the user to choose a restore source and return its index. Return None if the user cancels or cannot be
    prompted; --yes does not make this choice.
    """
    if not has_person(call):
        return None
    progress.finish()

    def text() -> str:
        lines = (paragraph(f"  {number}. {printable(line)}", indent="     ") for number, line in enumerate(sources, 1))
        return "\n".join(["No single source contains all of the data:", "", *lines, ""])

    show_text(text, err=True)
    answer: int = click.prompt(
        "Select the source to recover from (0 to cancel)", type=click.IntRange(0, len(sources)), err=True
    )
    return answer - 1 if answer else None


def ask_for_pki(call: Call, progress: Progress, doubt: str) -> PkiWish:
    """Ask the user whether to restore the CAs and keys from the backup or keep the current ones. Return `PkiWish.NONE`
    (no decision) in a dry run, with --yes, or if stdin is not a terminal.
    """
    if not has_person(call) or call.dry_run:
        return PkiWish.NONE
    progress.finish()
    show_text(partial(texts.pki_question_text, doubt), err=True)
    choices = click.Choice([PkiWish.RESTORE.value, PkiWish.KEEP.value])
    return PkiWish(click.prompt("Restore the saved keys or keep the current ones?", type=choices, err=True))


def _text_of(report: Any, *, in_full: bool) -> str:
    if isinstance(report, RollbackReport):
        return texts.rollback_text(report, in_full=in_full)
    if isinstance(report, JoinReport):
        return texts.join_text(report, in_full=in_full)
    if isinstance(report, LeaveReport):
        return texts.leave_text(report)
    if isinstance(report, StandByReport):
        return texts.stand_by_text(report, in_full=in_full)
    return texts.report_text(report, in_full=in_full)
