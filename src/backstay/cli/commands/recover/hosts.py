"""The `backstay recover --hosts` command, which recovers all hosts with a single plan, confirmation and report. The
recovery itself is implemented in `backstay.remote.recovery`.
"""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from backstay import errors
from backstay.backups.deploy.environment import storage_variables
from backstay.cli.commands.recover import host_reports as texts
from backstay.cli.commands.recover.prompts import (
    ask_for_name,
    ask_for_pki,
    ask_for_source,
    confirm_and_restore_pki,
    confirm_unreadable,
    lockout_status,
    show_plan,
    show_report,
    wants_details,
)
from backstay.cli.commands.recover.reports import question
from backstay.cli.commands.recover.request import NewData, RecoverRequest, Rollback, parse_request
from backstay.cli.commands.recover.rollback import confirm_rollback
from backstay.cli.context import Call
from backstay.cli.hangup import outliving_the_terminal
from backstay.cli.options.hosts import administrator_of, caller_of, connected_hosts, refuse_other_options
from backstay.cli.options.statefulset import OPTIONS as _STATEFULSET_OPTIONS
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import pairs
from backstay.crypto.key_services import IDENTITY_WORD
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, Command, fragment, suggest
from backstay.recover.host.encryption_keys import unreadable_problem
from backstay.recover.host.lockout import PkiWish, undecided_error
from backstay.recover.host.plan import PkiAction
from backstay.remote.hosts import Hosts
from backstay.remote.login import Login
from backstay.remote.recovery.cluster_keys import notices_of_hosts, unreadable_on_hosts
from backstay.remote.recovery.driver import Driver
from backstay.remote.recovery.pki import LaterPki
from backstay.remote.recovery.plan import ClusterPlan
from backstay.remote.recovery.planner import Planner
from backstay.remote.recovery.request import Request
from backstay.remote.statefulset.connection import Target, connect, open_statefulset
from backstay.remote.statefulset.driver import StatefulSetDriver
from backstay.remote.statefulset.replacement import Replacement, ReplacementPlan, ReplacementReport, pod_to_replace
from backstay.remote.statefulset.workload import StatefulSet
from backstay.resolve.identities import given_identities
from backstay.sources.open import LIVE
from backstay.telemetry import Progress
from backstay.verdict.source_options import SourceOptions

_SOURCE_OPTIONS = ("--from", "--at", "--roll-forward", "--cluster", "--lease", "--pki", "--skip-hash-check")
_ACCESS_OPTIONS = ("--identity", "--passphrase", "--user", "--password", "--data-dir")
_PLAN_OPTIONS = ("--plan", "--resume", "--rollback", "--gone", "--cluster-name", "--skip-preflight", "--apply")


def replace_member(
    call: Call, target: Target, statefulset: StatefulSet, pod: str, login: Login, *, is_paused: bool
) -> int:
    """Show the plan, ask for confirmation and replace the etcd member in `pod`. Return the exit status."""
    with (
        call.progress() as progress,
        connect(target, statefulset, caller_of(call, progress), is_recovery=False, needs_volumes=False) as volumes,
    ):
        replacement = Replacement(volumes, pod, login, call.clock, is_paused=is_paused)
        plan = replacement.plan()
        if not show_plan(call, progress, plan, lambda: _plan_text(plan)):
            return ExitStatus.OK
        call.confirm("Proceed?")
        with outliving_the_terminal():
            report = replacement.carry_out(plan)
    doctor = suggest(OWN, "backstay doctor {}", target.option)
    return show_report(call, report, lambda: _report_text(plan, report), report.problem, doctor)


def _plan_text(plan: ReplacementPlan) -> str:
    if plan.serves:
        return paragraph(
            f"{plan.pod} is healthy again. The original template and updateStrategy of {plan.statefulset} will be restored."
        )
    if plan.is_copying:
        return paragraph(
            f"{plan.pod} is replicating the data and will be promoted to a voting member once it has caught up. No "
            "pods will be deleted."
        )
    rows = (
        ("Replaces", f"member {plan.member}, which will replicate from {', '.join(plan.others)}"),
        ("Deletes", f"pod {plan.pod}, including the data in its emptyDir or container"),
        ("Changes", f"the template and updateStrategy of {plan.statefulset} (both are restored afterwards)"),
        ("Restarts", "no other pods"),
        ("Data loss", "none"),
    )
    return f"The data of {plan.pod} was lost with its pod. All other members are healthy.\n\n{pairs(rows)}"


def _report_text(plan: ReplacementPlan, report: ReplacementReport) -> str:
    lines = [f"Replaced: {plan.member} has replicated the data and is a voting member again."]
    if report.outdated:
        lines.append(
            f"The updateStrategy of {plan.statefulset} is still OnDelete, because a rolling update would now delete "
            f"{', '.join(report.outdated)} and their data. To update these pods, delete them one at a time and run "
            "this command after each deletion."
        )
    lines.append("Deleting a pod will still destroy its data. Keep taking backups and move the data to PVCs.")
    return "\n".join(map(paragraph, lines))


def recover_hosts(call: Call, where: str | Target, given: Mapping[str, Any]) -> int:
    """Start, resume or roll back the recovery of a cluster on the given hosts or pods. Return the exit status."""
    way = "--hosts" if isinstance(where, str) else "--statefulset"
    refuse_other_options((*_SOURCE_OPTIONS, *_ACCESS_OPTIONS, *_PLAN_OPTIONS, *_STATEFULSET_OPTIONS), way)
    options = parse_request(**given)
    wanted = SourceOptions(options.source.text, options.source.sources.at, options.source.rolls_forward)
    if wanted.text.rpartition(":")[2] == LIVE:
        raise errors.Usage(f"--from live cannot be used with {way}", next_step="save a snapshot and specify that file")
    if isinstance(where, Target) and not (wanted.text or wanted.at or options.answers.gone):
        with open_statefulset(where, call.environment) as statefulset:
            if statefulset.replicas and (pod := pod_to_replace(statefulset)):
                _refuse_rollback_of_replacement(options)
                login = _request_of(call, options).login
                return replace_member(call, where, statefulset, pod, login, is_paused=options.skip_preflight)
    return _recover(call, where, options, wanted)


def _refuse_rollback_of_replacement(options: RecoverRequest) -> None:
    if isinstance(options.mode, Rollback):
        raise errors.Usage(
            "this member's data was lost with its pod, so there is nothing to roll back to", next_step="omit --rollback"
        )


def _recover(call: Call, where: str | Target, options: RecoverRequest, wanted: SourceOptions) -> int:
    with call.progress() as progress, _connected(call, where, options, progress) as (hosts, request, driver):
        driver.take_over()
        doctor = suggest(OWN, "backstay doctor {}", hosts.option)
        if isinstance(options.mode, Rollback):
            return _roll_back(call, driver, progress, options, doctor)
        if options.may_want_only_pki and (later := LaterPki(hosts, request)).plan is not None:
            return confirm_and_restore_pki(call, progress, later.plan, later.run, doctor)
        if isinstance(options.mode, NewData):
            planner = Planner(
                hosts,
                request,
                options.answers.gone,
                driver.new_plan_id(call.now()),
                call.clock,
                partial(ask_for_pki, call, progress),
            )
            plan = driver.checked(planner.plan(driver.provide(wanted), partial(ask_for_source, call, progress)))
        else:
            planner, plan = None, driver.plan_to_resume()
        if not show_plan(
            call, progress, plan, lambda: texts.plan_text(plan, in_full=wants_details(call)), has_heading=True
        ):
            return ExitStatus.OK
        if plan.pki is PkiAction.ASK:
            raise undecided_error(plan.pki_doubt)
        confirm_unreadable(call, plan.unreadable, skip=options.skip_preflight or planner is None)
        if planner is not None or plan.replaces_serving:
            _confirm(call, plan, options.cluster_name)
        with outliving_the_terminal():
            if planner is not None:
                planner.refuse_changes(plan)
                driver.send_keys(plan, planner.keys, planner.saved_pki)
            report = driver.recover(plan)
            progress.finish()
    text = partial(texts.report_text, report, in_full=wants_details(call))
    return show_report(call, report, text, report.problem, doctor) or lockout_status(report.recovered)


@contextmanager
def _connected(
    call: Call, where: str | Target, options: RecoverRequest, progress: Progress
) -> Iterator[tuple[Hosts, Request, Driver]]:
    request = _request_of(call, options)
    administrator = administrator_of(call)
    if isinstance(where, str):
        with connected_hosts(call, where, progress) as hosts:
            yield hosts, request, Driver(hosts, request, options.answers.gone, administrator)
        return
    with (
        open_statefulset(where, call.environment) as statefulset,
        connect(where, statefulset, caller_of(call, progress), is_recovery=True) as volumes,
    ):
        yield volumes.hosts, request, StatefulSetDriver(volumes, request, options.answers.gone, administrator)


def _roll_back(call: Call, driver: Driver, progress: Progress, options: RecoverRequest, doctor: Command) -> int:
    plan, losses = driver.plan_to_roll_back(options.cluster_name)
    keys = driver.keys_to_roll_back()
    plan = replace(plan, notices=notices_of_hosts(keys), routine_notices=(), unreadable=unreadable_on_hosts(keys))
    text = partial(texts.rollback_plan_text, plan, losses, has_restored_pki=driver.has_restored_pki())
    if not show_plan(call, progress, plan, text):
        return ExitStatus.OK
    confirm_unreadable(call, plan.unreadable, skip=options.skip_preflight)
    confirm_rollback(call, losses, options.cluster_name)
    with outliving_the_terminal():
        driver.send_rollback_keys(keys)
        report = driver.roll_back()
        progress.finish()
    return show_report(call, report, lambda: texts.rollback_text(report), unreadable_problem(plan.unreadable), doctor)


def _confirm(call: Call, plan: ClusterPlan, cluster_name: str) -> None:
    """Ask the user to confirm the plan. If the plan discards data that is in use or contains newer writes, a simple yes
    is not enough: the user must provide the name of a cluster member.
    """
    guarded, names = plan.replaces_serving, [host.member for host in plan.hosts if host.member]
    if not guarded or cluster_name in names:
        call.confirm(question("Recover", in_full=wants_details(call)))
        return
    is_asked = not cluster_name and sys.stdin.isatty()
    if not is_asked or ask_for_name(call, f"discard the data on {', '.join(guarded)}", guarded[0]) not in names:
        raise errors.ClusterHealthy(
            f"nothing was changed, because the recovery would discard data on {', '.join(guarded)} that is still in "
            "use or contains newer writes",
            next_step=f"to replace it anyway, add {fragment('--cluster-name {}', guarded[0])}",
        )


def _request_of(call: Call, options: RecoverRequest) -> Request:
    sources = options.source.sources
    access, connection = sources.access, sources.complete(sources.connection)
    identities = [text for _, text in given_identities(access.identity_files, access.environment)]
    scheme = options.source.text.partition("://")[0].rpartition(":")[2]
    return Request(
        login=Login(connection.user, connection.password),
        cluster=sources.cluster,
        data_dir=options.data_dir,
        skip_hash_check=isinstance(options.mode, NewData) and options.mode.bootstrap.skip_hash_check,
        skip_preflight=options.skip_preflight,
        keeps_leases=isinstance(options.mode, NewData) and options.mode.bootstrap.keeps_leases,
        pki=options.mode.bootstrap.pki if isinstance(options.mode, NewData) else PkiWish.NONE,
        is_dry_run=call.dry_run,
        identities=(*identities, *([IDENTITY_WORD] if access.asks_services else [])),
        variables=storage_variables(scheme, access.environment)
        | ({"BACKSTAY_PASSPHRASE": access.passphrase} if access.passphrase else {}),
    )
