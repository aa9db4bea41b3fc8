"""`backstay run`: back up one cluster whenever a backup is due, or check once with --once."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.agent.journal import RunJournal, RunMemory
from backstay.agent.maintainer import MaintenanceReport, maintain, wants_rebuild
from backstay.agent.metrics import AGENT, LAST_SUCCESS, MAINTAINER, exposition, samples
from backstay.agent.metrics_export import push, series_beside, write_textfile
from backstay.agent.objectives import Promised
from backstay.agent.own_maintenance import is_due, maintain_own
from backstay.agent.repository_destination import RepositoryCopy, Tools
from backstay.agent.scheduler import Agent, AgentReport
from backstay.agent.stalled_archives import stalled_archives
from backstay.backup.archive.status_files import ArchiveReport, read_reports
from backstay.backup.live_snapshot import CompanionOptions, ReadCluster, read_cluster
from backstay.cli import invocation
from backstay.cli.commands.run.alerts import Alerts, archive_alarm
from backstay.cli.commands.run.archive_threads import Archives, reached_options
from backstay.cli.commands.run.reports import (
    agent_plain,
    agent_text,
    maintenance_plain,
    maintenance_text,
    plan_plain,
    plan_text,
    rebuilds_plain,
    rebuilds_text,
)
from backstay.cli.commands.run.service import serve
from backstay.cli.commands.run.signing_keys import signing_keys
from backstay.cli.context import Call, own_command
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import Format, chosen_file, connection_options
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.result import show
from backstay.config.model import Cluster
from backstay.config.objectives import promise_of
from backstay.config.parser import load
from backstay.durable import LocalDisk, remove_leftovers
from backstay.errors import ExitStatus
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.three_two_one import CopyStorage
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.destinations import ConfiguredCopy, Wiring, promised_to, usual_tools
from backstay.resolve.etcd_program import etcd_for_drills
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.running_history import has_other_history
from backstay.restore.drill_backup import drill_point
from backstay.restore.verify import Drill
from backstay.runtime.clock import SystemClock
from backstay.runtime.malloc import keep_small_blocks
from backstay.runtime.workers import ThreadedWorkers

if TYPE_CHECKING:
    from backstay.restore.restore import RestoredPoint


@own_command(
    examples="""
    backstay run --cluster payments-fra
    backstay run --once --cluster payments-fra
    backstay run --now --cluster payments-fra
    backstay run --once --cluster payments-fra --metrics-file /var/lib/node_exporter/backstay.prom
    backstay run --once --cluster payments-fra --identity operator.key
    backstay run --once --cluster payments-fra --dry-run -o json
    # after an installation: save, verify and restore a backup now
    backstay run --test --cluster payments-fra
    """,
    changes=True,
)
@connection_options
@repository_options
@click.option(
    "--once",
    is_flag=True,
    help="Check once, make a backup if one is due, and exit. Use this option in a systemd timer or a CronJob.",
)
@click.option(
    "--test",
    "tests",
    is_flag=True,
    help="Save a backup to every repository now, verify it, restore the same data into a temporary directory, and exit.",
)
@click.option(
    "--now", "is_requested", is_flag=True, help="Make a backup in every repository now, even if none is due, and exit."
)
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster in backstay.toml; needed if the file has several clusters.",
)
@click.option(
    "--signing-key",
    multiple=True,
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A file with the keys that sign backups; needed if the state directory has no signing.key. "
    "The environment variable BACKSTAY_SIGNING_KEY can contain the path of the file, or the keys themselves.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for the temporary snapshot of etcd.",
)
@click.option(
    "--metrics-file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Write metrics for node_exporter to FILE after every run.",
)
@click.option(
    "--push-to",
    default="",
    metavar="URL",
    help="The address of a Pushgateway, which gets the metrics; can also be set in BACKSTAY_PUSH_TO.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd program that tests restored backups; by default the etcd of this host.",
)
@click.option(
    "--scale",
    type=click.FloatRange(1),
    default=1.0,
    hidden=True,
    help="For demonstrations: divide all waiting times by this number.",
)
def command(
    call: Call,
    *,
    once: bool,
    tests: bool,
    is_requested: bool,
    cluster: str,
    signing_key: tuple[Path, ...],
    scratch: Path | None,
    metrics_file: Path | None,
    push_to: str,
    etcd: Path | None,
    scale: float,
    connection: ConnectionSettings,
    access: Access,
) -> int:
    """Back up a cluster of backstay.toml whenever a backup is due. The command keeps running and checks every minute; with
    --once it checks once and ends, for a timer.

    Without --identity, it saves one snapshot to every repository where a backup is due, verifies backups, and marks old
    ones for deletion. With `maintain = true` in backstay.toml, it also restores a new backup as a test each day, and deletes what
    was marked a day ago. If backstay.toml sets `archive`, it stores every change within seconds, unless --once is given. With
    --identity it makes no backups: it tests existing ones, merges their files to save space, and deletes expired ones.

    The exit status is 3 when only some repositories got their backup, 8 when none did, 12 when etcd could not be read, and
    75 while this host is still busy with an earlier run.

    For one backup without backstay.toml, use `backstay backup`. `backstay deploy` starts this command for you.
    """
    push_to = _gateway(push_to, access.environment)

    def run_once(*, tells_idle: bool = True, archives: Archives | None = None) -> int:
        return _run(
            cluster=cluster, signing_key=signing_key, scratch=scratch, metrics_file=metrics_file, push_to=push_to, etcd=etcd,
            scale=scale, dry_run=call.dry_run, connection=connection, access=access, output=call.output, reporting=call.reporting,
            tells_idle=tells_idle, archives=archives, tests=tests, is_requested=is_requested,
        )  # fmt: skip

    keep_small_blocks()
    if once or tests or is_requested or call.dry_run:
        return run_once()
    serve(run_once, cluster, access, call.reporting, call.clock, scale)
    return ExitStatus.OK


def _run(
    *, cluster: str, signing_key: tuple[Path, ...], scratch: Path | None, metrics_file: Path | None, push_to: str,
    etcd: Path | None, scale: float, dry_run: bool, connection: ConnectionSettings, access: Access, output: Format,
    reporting: Reporting, tells_idle: bool, archives: Archives | None, tests: bool, is_requested: bool,
) -> int:  # fmt: skip
    """Check the cluster once. Each check reads backstay.toml again, so that changes of the file take effect."""
    file = chosen_file(access.config)
    configuration = load(file)
    configured = named_cluster(configuration, cluster, file)
    access = access.of(configuration)
    if not dry_run:
        invocation.current().log.keep(access.state_directory, "run")
    alerts = Alerts(configuration, configured.name, access, reporting, is_silent=dry_run)
    with alerts.guarding():
        promise = promised_to(configured, scale)
        tools = usual_tools(access, reporting, scratch)
        is_maintainer = bool(access.identities() or access.passphrase or access.asks_services)
        if is_maintainer and (tests or is_requested):
            option = "--test" if tests else "--now"
            raise errors.USAGE.error(
                f"{option} cannot be used with an identity (private key)",
                where=option,
                why=f"{option} makes a backup, but with an identity, `run` only tests, merges and deletes existing backups",
                next_step="leave out --identity and --passphrase, and unset BACKSTAY_IDENTITY and BACKSTAY_PASSPHRASE",
            )
        if is_maintainer:
            tools = replace(tools, drill=_drill_with(etcd, configured, access, tools))
            _tell_role(access, reporting)
        wiring = Wiring(access, reporting, tools, signing_keys(signing_key, access.environment))
        copies = wiring.copies(configured, promise)
        journal = RunJournal(access.state_directory, configured.name, LocalDisk(), configured.places)
        role = MAINTAINER if is_maintainer else AGENT
        restored: list[RestoredPoint] = []
        reached = functools.cache(functools.partial(reached_options, configured, connection, access))
        opener = _opener(configured, reached, access, scratch, reporting)
        agent = Agent(
            promise,
            copies,
            _restoring(opener, tools, restored) if tests else opener,
            clock=tools.clock,
            workers=ThreadedWorkers(),
            has_other_history=lambda: has_other_history(access.state_directory, configured.name, reached),
        )
        try:
            if dry_run:
                memory = journal.load()
                if is_maintainer:
                    now = tools.clock.now()
                    rebuilds = {copy.name: wants_rebuild(promise, memory.of(copy.name), now) for copy in copies}
                    show(rebuilds_plain(rebuilds), output, lambda: rebuilds_text(rebuilds))
                else:
                    plan = agent.plan(memory)
                    show(plan_plain(plan), output, lambda: plan_text(plan))
                return ExitStatus.OK
            with journal.lock(is_maintainer=is_maintainer, waits=tests):
                with contextlib.suppress(OSError):  # a drill that was killed has left its backup unencrypted
                    remove_leftovers(tools.spill)
                before = journal.load()
                if is_maintainer:
                    report: AgentReport | MaintenanceReport = maintain(promise, copies, before, clock=tools.clock)
                else:
                    report = agent.run(before, at_once=tests or is_requested or journal.is_requested)
                memory, remembered = _remember(journal, report, before, reporting)
                if isinstance(report, AgentReport):
                    journal.clear_request()
                    alerts.tell_backups(report, _missed_since(promise, before, report.started))
                    if promise.maintains and any(map(is_due, report.outcomes)):
                        alerts.expect_maintenance(report)
                        drilling = replace(tools, drill=_drill_with(etcd, configured, access, tools))
                        own = _repositories(replace(wiring, tools=drilling).copies(configured, promise))
                        before, report = report.memory, maintain_own(promise, own, report, tools.clock)
                        memory, remembered = _remember(journal, report, before, reporting)
                alerts.tell_results(report)
                status = _worse(report.exit_status, remembered)
        finally:
            tools.progress.finish()
        if archives is not None and not is_maintainer and configured.tier.archive is not None:
            reach_anew = functools.partial(reached_options, configured, connection, access)
            tell = archive_alarm(configuration, configured.name, access, reporting)
            archives.keep(configured.name, copies, reach_anew, access.state_directory, tell)
        if promise.has_archive and not is_maintainer:
            state, name = access.state_directory, configured.name
            alerts.tell_stalled_archive(lambda: stalled_archives(state, name, _repositories(copies), tools.clock.now()))
        data, text = (
            (agent_plain(report, *restored), agent_text(report, *restored))
            if isinstance(report, AgentReport)
            else (maintenance_plain(report), maintenance_text(report))
        )
        is_news = not isinstance(report, AgentReport) or bool(report.due)
        if reporting.quiet and output is Format.TABLE:  # in cron: every line becomes a mail
            is_news = is_news and status is not ExitStatus.OK
            tells_idle = False
        if tells_idle or is_news:
            show({**data, "role": role, "exit_status": int(status)}, output, lambda: text)
        storages = {copy.name: copy.place for copy in promise_of(configured).copies}
        reports = read_reports(access.state_directory, configured.name) if role == AGENT else {}
        sent = _publish(promise, storages, memory, tools.clock.now(), role, reports, metrics_file, push_to, reporting)
        return _worse(_worse(status, sent), alerts.status)


def _repositories(copies: Sequence[ConfiguredCopy]) -> list[RepositoryCopy]:
    return [copy for copy in copies if isinstance(copy, RepositoryCopy)]


def _missed_since(promise: Promised, memory: RunMemory, now: datetime) -> datetime | None:
    """The time of the last backup of this host, if it is so old that at least one later backup was missed."""
    last = max((run.started for copy in memory.copies.values() if (run := copy.last_good) is not None), default=None)
    return last if last is not None and now - last > promise.rpo + promise.interval / 2 else None


def _tell_role(access: Access, reporting: Reporting) -> None:
    """Tell that a run makes no backup because of a variable, which may have been set for another command."""
    names = ("BACKSTAY_IDENTITY", "BACKSTAY_PASSPHRASE")
    if not access.identity_files and (given := next((name for name in names if access.environment.get(name)), "")):
        reporting.note(
            f"{given} is set, so `run` makes no backups: with a key that decrypts backups, it only tests, merges and deletes "
            "existing backups"
        )


def _opener(
    cluster: Cluster,
    reached: Callable[[], ConnectionOptions],
    access: Access,
    scratch: Path | None,
    reporting: Reporting,
) -> Callable[[], AbstractContextManager[ReadCluster]]:
    def opened() -> AbstractContextManager[ReadCluster]:
        root = host_root(access.environment)
        return read_cluster(
            reached(),
            access.scratch(scratch),
            disk=LocalDisk(),
            clock=SystemClock(),
            progress=reporting.watch(),
            companions=CompanionOptions(root, cluster.companions, cluster.companion_recipients),
        )

    return opened


def _restoring(
    opener: Callable[[], AbstractContextManager[ReadCluster]], tools: Tools, restored: list[RestoredPoint]
) -> Callable[[], AbstractContextManager[ReadCluster]]:
    """Like `opener`, but restores the data as a test before any place gets it, and adds the result to `restored`."""
    from backstay.agent.restore_test import restore_as_test

    @contextmanager
    def opened() -> Iterator[ReadCluster]:
        with opener() as source:
            restored.append(restore_as_test(source, tools))
            yield source

    return opened


def _gateway(address: str, environment: Mapping[str, str]) -> str:
    if "@" in address:
        raise errors.USAGE.error(
            "the address of the Pushgateway on the command line contains a user name or password",
            where="--push-to",
            why="by default, every user of this host can read the command lines of running programs",
            next_step="remove --push-to, and set the address in the environment variable BACKSTAY_PUSH_TO",
        )
    return address or environment.get("BACKSTAY_PUSH_TO", "")


def _remember(
    journal: RunJournal, report: AgentReport | MaintenanceReport, before: RunMemory, reporting: Reporting
) -> tuple[RunMemory, ExitStatus]:
    """Save the state of the run. A failure is only a warning, because the backups exist."""
    try:
        return journal.save(report.memory, before), ExitStatus.OK
    except errors.BackstayError as problem:
        reporting.warn(
            f"the results of this run could not be saved in the state directory of this host: {problem}",
            code=problem.kind.code,
        )
        return report.memory, ExitStatus.WARNINGS


def _publish(
    promise: Promised,
    storages: Mapping[str, CopyStorage],
    memory: RunMemory,
    now: datetime,
    role: str,
    archives: Mapping[str, ArchiveReport],
    file: Path | None,
    push_to: str,
    reporting: Reporting,
) -> ExitStatus:
    found = list(samples(promise, storages, memory, now, role, archives))
    text = exposition(found)
    is_whole = sum(sample.metric is LAST_SUCCESS for sample in found) == len(storages)
    status = ExitStatus.OK
    steps: list[Callable[[], None]] = []
    if file is not None:
        # A maintainer leaves out the metrics that the agent writes too: the agent runs more often, so its numbers are newer.
        own = exposition(found, without=series_beside(file)) if role == MAINTAINER else text
        steps.append(functools.partial(write_textfile, LocalDisk(), file, own))
    if push_to:
        groups = (("cluster", promise.cluster), ("role", role))
        steps.append(functools.partial(push, push_to, groups, text, replace=is_whole))
    for step in steps:
        try:
            step()
        except errors.BackstayError as problem:
            reporting.warn(str(problem), code=problem.kind.code)
            status = ExitStatus.WARNINGS
    return status


def _worse(status: ExitStatus, other: ExitStatus) -> ExitStatus:
    """`other` if `status` is OK, else `status`."""
    return other if status is ExitStatus.OK else status


def _drill_with(etcd: Path | None, cluster: Cluster, access: Access, tools: Tools) -> Drill | None:
    """The function that tests a restored backup with a real etcd; None if no etcd program was found.

    Raises `ETCD_PROGRAM_MISSING` if the program `etcd` does not work.
    """
    if etcd_for_drills(etcd, access.environment) is None:
        return None
    # The agent runs for months, and an upgrade replaces etcd's image. So each drill looks for the program again.
    return lambda point: drill_point(
        point, etcd_for_drills(etcd, access.environment), scratch=tools.spill, user=cluster.user,
        password=access.environment.get("BACKSTAY_PASSWORD", "") if cluster.user else "", disk=LocalDisk(),
        clock=SystemClock(), entropy=os.urandom, progress=tools.progress,
    )  # fmt: skip
