"""The dialogue of `backstay recover`: the plan, the question, and the report."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, replace
from datetime import datetime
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
from backstay.durable import LocalDisk, scratch_directory
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, Command, advice, suggest
from backstay.host.discovery.k0s_snap import K0S_UNIT
from backstay.recover import (
    JoinOptions,
    JoinReport,
    LeaveReport,
    RecoverOptions,
    RecoverReport,
    Recovery,
    RollbackReport,
    StandByReport,
    leave,
    look_again,
    plan_leave,
    plan_stand_by,
    refuse_healthy_member,
    refuse_unasked,
    wants_name,
)  # fmt: skip
from backstay.recover.bootstrap import new_data
from backstay.recover.bootstrap.facts import RecoverFacts
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.bootstrap.report import SAVE_NOW
from backstay.recover.host.eligibility import refuse_manual_member
from backstay.recover.host.encryption_keys import KeyPlan, unreadable_error, unreadable_problem
from backstay.recover.rollback import may_serve_alone
from backstay.recover.sources.choice import SourceChoice
from backstay.recover.sources.reader import caught
from backstay.recover.standby import later_than, refuse_unable_to_join, refuse_unknown_founder, stop_order_warning
from backstay.recover.states import Task
from backstay.recover.votes import NO_ANSWERS, Answers
from backstay.recover.watch import watch_recovery
from backstay.repository.record.entries import JOINED, OK, ROLLED_BACK, Entry, Kind
from backstay.resolve.recovery.backup import back_up_recovered, backup_commands, record_recovery
from backstay.resolve.recovery.backup_setup import setup_reminders
from backstay.resolve.recovery.choice import SourceRequest
from backstay.resolve.recovery.host import RecoveryHost
from backstay.resolve.recovery.own_backups import own_backups, remembered_members
from backstay.telemetry import Progress
from backstay.telemetry.background_task import BackgroundTask
from backstay.text.typed_json import from_json
from backstay.verdict.description import describe
from backstay.verdict.verdicts import Healthy


class _BackupUnreadable(Exception):
    """The records of a planned backup could not be read. The host is unchanged."""


@dataclass(frozen=True, slots=True)
class Conversation:
    """Shows the plan, asks the user, carries out the plan, and shows the report, for each kind of recovery."""

    call: Call
    here: RecoveryHost
    cluster_name: str

    @property
    def recovery(self) -> Recovery:
        """The recoveries of this host."""
        return self.here.recovery

    @property
    def progress(self) -> Progress:
        """It must be finished before anything is printed."""
        return self.here.tools.progress

    @property
    def _has_asked(self) -> bool:
        """Whether a person may have taken time over a question, so that the facts must be observed again."""
        return not self.call.yes or (not self.cluster_name and sys.stdin.isatty())

    def bootstrap(self, options: RecoverOptions, request: SourceRequest, program: Path | None) -> int:
        """Start a new cluster on this host from the source that `request` names, or from the best one."""
        request = self.asking(request)
        try:
            return self._bootstrap(options, replace(request, defers=True), program)
        except _BackupUnreadable as unreadable:
            self.progress.finish()
            self.call.reporting.warn(f"{unreadable}; nothing was changed, and backstay plans again")
            return self._bootstrap(options, request, program)

    def _bootstrap(self, asked: RecoverOptions, request: SourceRequest, program: Path | None) -> int:
        with self.here.plan_bootstrap(request, asked, program) as (plan, facts, options):
            if plan.others and facts.etcd.unit == K0S_UNIT:
                raise needs_all_controllers(SEVERAL, [plan.cluster_name, *(host.name for host in plan.others)])
            text = partial(texts.plan_text, plan, in_full=wants_details(self.call))
            if not show_plan(self.call, self.progress, plan, text, has_heading=True):
                return ExitStatus.OK
            self.recovery.require_stopped_by_hand(plan)
            with self._building(plan, facts.choice) as build:
                typed = self._typed_name(facts.cluster_name, is_wanted=wants_name(facts))
                refuse_unasked(facts, typed, options.gone)
                confirm_unreadable(self.call, plan.unreadable, skip=self.here.tools.skip_preflight)
                others = sum(not row.problem for row in plan.sources[1:])
                self.call.confirm(texts.question("Recover", others, in_full=wants_details(self.call)))
                return self.carry_out(partial(self._begin, plan, facts, options, typed, build))

    @contextmanager
    def _building(self, plan: RecoverPlan, choice: SourceChoice) -> Iterator[BackgroundTask[Path] | None]:
        """Write the new data while the person reads the plan. Whatever no recovery has taken is removed at the end."""
        if not plan.is_built and (self.call.yes or not new_data.can_be_built(plan, choice)):
            yield None
            return
        with ExitStack() as stack:
            directory = choice.local.path
            if not plan.is_built:
                directory = stack.enter_context(scratch_directory(plan.data_target.parent, in_clear=True)) / "data"
            build = partial(new_data.build, plan, choice, directory, disk=LocalDisk(), clock=self.call.clock)
            yield stack.enter_context(BackgroundTask(build))

    def _begin(
        self,
        plan: RecoverPlan,
        facts: RecoverFacts,
        options: RecoverOptions,
        typed: str,
        build: BackgroundTask[Path] | None,
    ) -> RecoverReport:
        choice = facts.choice
        built = caught(partial(build.wait, self.progress)) if build is not None else None
        if isinstance(built, errors.BackstayError):
            if plan.is_built:
                raise _BackupUnreadable(f"{choice.name} cannot be restored: {built}")
            raise built
        if plan.is_built or self._has_asked:
            refuse_unasked(look_again(facts, self.call.clock), typed, options.gone)
        return self.recovery.with_unpacking(options.unpacking).begin(plan, facts.source, choice.local.fetched, built)

    def asking(self, request: SourceRequest) -> SourceRequest:
        """`request`, with the question for a person if several sources are left."""
        return replace(request, ask=partial(ask_for_source, self.call, self.progress))

    def join(self, options: JoinOptions, request: SourceRequest) -> int:
        """Join a running cluster. A new host gets its certificates and manifests from the repository of `request`."""
        with self.here.plan_join(request, options) as (plan, facts):
            text = partial(texts.join_plan_text, plan, in_full=wants_details(self.call))
            if not show_plan(self.call, self.progress, plan, text, has_heading=True):
                return ExitStatus.OK
            typed = self._typed_name(facts.cluster_name, is_wanted=bool(facts.why_healthy))
            refuse_healthy_member(facts, typed)
            confirm_unreadable(self.call, plan.unreadable, skip=self.here.tools.skip_preflight)
            self.call.confirm(texts.question("Join", in_full=wants_details(self.call)))
            if self._has_asked:
                refuse_healthy_member(self.here.join_facts(options, facts.new_files), typed)
            return self.carry_out(lambda: self.recovery.join(plan, facts.staged))

    def roll_back(self, before: str, answers: Answers) -> int:
        """Undo the last recovery, or the one with the id `before`."""
        loss = self.recovery.rollback_loss(before, self.cluster_name)
        finished = self.recovery.finished_recovery(before)
        keys = KeyPlan() if finished is None else self.here.keys_to_roll_back(finished)
        rows = [
            ("Undoes", f"the recovery {loss.id} of {loss.member}"),
            *loss_rows([loss]),
            *key_rows(keys.notices, keys.unreadable),
        ]
        plan = {**asdict(loss), "notices": keys.notices, "unreadable": keys.unreadable}
        if not show_plan(self.call, self.progress, plan, lambda: pairs(rows)):
            return ExitStatus.OK
        if finished is not None:
            self.recovery.require_stopped_by_hand(finished.plan)
        confirm_unreadable(self.call, keys.unreadable, skip=self.here.tools.skip_preflight)
        typed = confirm_rollback(self.call, [loss], self.cluster_name)

        def undo() -> RollbackReport:
            awaited = finished.plan if finished and not keys.unreadable and may_serve_alone(finished.plan) else None
            report = self.recovery.rollback(before, answers, typed, keys)
            return replace(report, answers=awaited is not None and self.here.wait_for_old_state(awaited))

        return self.carry_out(undo, problem=unreadable_problem(keys.unreadable))

    def show_open_recovery(self) -> None:
        """The dry run of --resume."""
        if (stopped := self.recovery.stopped()) is None:
            raise errors.RECOVERY_ABSENT.error("this host has no recovery to resume")
        show_plan(self.call, self.progress, {"id": stopped.id}, lambda: f"resume the recovery {stopped.id}")

    def watch(self) -> bool:
        """Show the progress of a recovery that is running, and its report. Returns whether there was one that has succeeded."""
        journal = watch_recovery(self.here.tools.host, LocalDisk(), self.call.clock, self.call.reporting)
        if journal is None or journal.report is None:
            return False
        report = from_json(JoinReport if journal.task is Task.JOIN else RecoverReport, journal.report)
        self.call.show(report, lambda: _text_of(report, in_full=wants_details(self.call)))
        return True

    def stand_by(self, leaving: str = "", founder: str = "", answers: Answers = NO_ANSWERS) -> None:
        """Stop the control plane of this host, which then waits until `founder` has recovered the cluster.

        `leaving` is a member to remove from the cluster first. If this member is on another host, nothing is stopped on this host.
        """
        began = later_than(answers.seen, self.recovery.moment())
        facts, host = self.here.facts(), self.here.tools.host
        refuse_manual_member(facts.etcd)
        leave_plan = plan_leave(facts, leaving, self.call.clock, self.recovery.expected()) if leaving else None
        if leave_plan is not None and not leave_plan.is_here:
            if show_plan(self.call, self.progress, leave_plan, lambda: texts.leave_plan_text(leave_plan)):
                self.call.confirm("Do this now?")
                self.carry_out(lambda: leave(leave_plan, facts.etcd.credentials, self.call.clock))
                self.recovery.give_up(leave_plan.name)
            return
        if founder:
            refuse_unknown_founder(
                founder, facts, remembered_members(own_backups(facts.etcd, self.here.sources.access, host))
            )
            self.recovery.refuse_founding()
            if founder != facts.cluster_name and not self.here.tools.skip_preflight:
                refuse_unable_to_join(founder, facts, host, self.call.clock)
        bound = self.recovery.voter(facts.cluster_name).founder
        plan = plan_stand_by(
            facts, began, host.root, self.recovery.aside(), leave_plan, self.recovery.recovered(), founder or bound,
            is_founding=self.recovery.is_founding(),
        )  # fmt: skip
        if not leaving:
            self.recovery.require_restartable(plan)
            if warning := stop_order_warning(facts, self.call.clock):
                self.call.reporting.warn(warning)
        if show_plan(self.call, self.progress, plan, lambda: texts.stand_by_plan_text(plan)):
            self.call.confirm("Do this now?")
            self.carry_out(lambda: self.recovery.stand_by(plan, answers))

    def carry_out(self, work: Callable[[], Any], problem: str = "") -> int:
        """Do the confirmed `work`, show its report, and return the exit status. New data is backed up first."""
        began = self.call.now()
        with outliving_the_terminal():
            try:
                report = work()
            except errors.BackstayError as failure:
                if failure.kind.exit_status not in (errors.ExitStatus.REFUSED, errors.ExitStatus.USAGE):
                    self._record(began, failure.kind.code)
                raise
            self.progress.finish()
            if isinstance(report, RecoverReport) and report.start_command:
                report = self._with_later_backup(report)
                self._record(began, OK, report.seconds_to_ready)
            elif isinstance(report, RecoverReport | JoinReport):
                report, verdict = self._back_up(report), self.here.next_verdict()
                problem = "" if isinstance(verdict, Healthy) else describe(verdict)
                report = replace(report, problem=problem)
                self._record(began, JOINED if isinstance(report, JoinReport) else OK, report.seconds_to_ready)
            elif isinstance(report, RollbackReport):
                self._record(began, ROLLED_BACK)
        text = partial(_text_of, report, in_full=wants_details(self.call))
        return show_report(self.call, report, text, problem, suggest(OWN, "sudo backstay doctor"))

    def _record(self, began: datetime, result: str, seconds: float | None = None) -> None:
        milliseconds = None if seconds is None else round(seconds * 1000)
        entry = Entry(kind=Kind.RECOVERY, time=began, result=result, milliseconds=milliseconds)
        record_recovery(self.here.sources, self.here.tools.host, entry, self.recovery.data_directory())

    def _with_later_backup(self, report: RecoverReport) -> RecoverReport:
        """An etcd that a person starts does not run yet, so that person has to back it up too."""
        commands = backup_commands(self.here.sources, self.here.tools.host)
        later = [f"when etcd runs, back it up: `{command}`" for command in commands]
        setup = setup_reminders(self.here.sources.access, self.here.tools.host, is_new=False)
        reminders = (reminder for reminder in report.reminders if reminder != SAVE_NOW or not later)
        return replace(report, reminders=(*reminders, *setup, *later))

    def _back_up(self, report: RecoverReport | JoinReport) -> RecoverReport | JoinReport:
        if report.next_hosts:
            self.call.reporting.note(f"{report.next_hosts[0]} can join now: {report.next_command}")
        backup = back_up_recovered(
            self.here.sources, self.here.tools.host, self.call.reporting, self.recovery.data_directory()
        )
        failed = (
            advice("a new backup has failed, so repeat it with `sudo backstay run --now`: {}", why)
            for why in backup.problems
        )
        # A new host has no signing key yet, so it would be of no use to repeat the backup.
        setup = setup_reminders(self.here.sources.access, self.here.tools.host, is_new=self.recovery.was_new_host())
        notes = report.notes if setup else (*report.notes, *failed)
        if isinstance(report, JoinReport):
            return replace(
                report, notes=(*notes, *(f"the cluster was backed up as {name}" for name in backup.saved), *setup)
            )
        reminders = tuple(reminder for reminder in report.reminders if reminder != SAVE_NOW or not backup.saved)
        return replace(report, notes=notes, backups=backup.saved, reminders=(*reminders, *setup))

    def _typed_name(self, name: str, *, is_wanted: bool) -> str:
        """The name of the cluster from the options, or typed by the user."""
        if self.cluster_name or not is_wanted or not sys.stdin.isatty():
            return self.cluster_name
        typed: str = click.prompt(
            f"This replaces data of a running cluster.\nTo confirm, type the name of this host's etcd member ({name})",
            default="",
            show_default=False,
            err=True,
        )
        return typed


def wants_details(call: Call) -> bool:
    """Whether plans and reports are shown in full."""
    return call.reporting.verbose or call.dry_run


def show_plan(call: Call, progress: Progress, plan: Any, text: Callable[[], str], *, has_heading: bool = False) -> bool:
    """Show the plan, whose `text` may have a heading of its own. Returns whether to carry it out."""
    progress.finish()
    if call.dry_run:
        call.show(plan, lambda: f"Plan (nothing was changed)\n\n{text()}")
    elif not call.yes or not call.reporting.quiet:
        show_text(lambda: f"{text()}\n" if has_heading else f"Plan\n\n{text()}\n", err=True)
    return not call.dry_run


def show_report(call: Call, report: object, text: Callable[[], str], problem: str, doctor: Command) -> int:
    """Returns the exit status: 0 only if the next verdict is "healthy". `problem` describes any other verdict."""
    ending = f"\n\n{paragraph(f'Not healthy yet: {problem}. Run `{doctor}`')}" if problem else ""
    call.show(report, lambda: text() + ending)
    return ExitStatus.VERIFICATION_FAILED if problem else ExitStatus.OK


def confirm_unreadable(call: Call, unreadable: Sequence[str], *, skip: bool) -> None:
    """Raise `START_PREVENTED` unless a person accepts the `unreadable` values. --yes does not: a running cluster would stop."""
    if not unreadable or skip:
        return
    question = "The API server may not become ready with unreadable objects. Continue?"
    if call.yes or not sys.stdin.isatty() or not click.confirm(question, err=True):
        raise unreadable_error(unreadable)


def ask_for_source(call: Call, progress: Progress, sources: Sequence[str]) -> int | None:
    """--yes confirms a plan, but does not answer this question."""
    if call.yes or not sys.stdin.isatty():
        return None
    progress.finish()
    numbered = "\n".join(f"  {number}. {printable(line)}" for number, line in enumerate(sources, 1))
    show_text(lambda: f"No source has all data of the others:\n\n{numbered}\n", err=True)
    answer: int = click.prompt("Recover from which one? (0 to stop)", type=click.IntRange(0, len(sources)), err=True)
    return answer - 1 if answer else None


def _text_of(report: Any, *, in_full: bool) -> str:
    if isinstance(report, RollbackReport):
        return texts.rollback_text(report)
    if isinstance(report, JoinReport):
        return texts.join_text(report, in_full=in_full)
    if isinstance(report, LeaveReport):
        return texts.leave_text(report)
    if isinstance(report, StandByReport):
        return texts.stand_by_text(report)
    return texts.report_text(report, in_full=in_full)
