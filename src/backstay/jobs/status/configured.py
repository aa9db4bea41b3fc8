"""Collects the status of the clusters in backstay.toml. A cluster's destinations are queried in parallel, for two
clusters at a time.

`status` imports this module only when it needs the configuration, because the imports are slow.
"""

import contextlib
import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alert_receivers import VARIABLE
from backstay.backups.agent.alert_references import Resolved, resolve_receivers
from backstay.backups.agent.alerts import read_etcd_health
from backstay.backups.agent.auth_changes import read_auth_memory
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.due import plans_of
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.journal import CORRUPT, CopyMemory, RunJournal, RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.problems import Problem
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.run_problems import host_problems
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.backups.agent.status_facts import CopyStatus, FailedAttempts, HostState
from backstay.backups.agent.undelivered_alerts import read_undelivered
from backstay.backups.archive import status_files
from backstay.backups.archive.status_files import present_problems
from backstay.backups.assessment.checks import changed_keys, lacking_files
from backstay.backups.assessment.last_report import read_reports
from backstay.backups.companions.paths import ENCRYPTION
from backstay.backups.deploy.deployment import deployment_name
from backstay.config.model import Cluster
from backstay.config.objectives import Copy, promise_of
from backstay.config.parser import load
from backstay.durable import LocalDisk
from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.errors.findings import Finding, Severity
from backstay.errors.known_values import current_shell, typed_in, with_known_values
from backstay.errors.suggest import in_a_row
from backstay.findings.backups import RUN_KILLED, TIMER_REMOVED
from backstay.jobs.backup.deletions import deletion_summary
from backstay.jobs.backup.destinations import ConfiguredCopy, Wiring, promised_to
from backstay.jobs.status.timer import has_timer, timer_note
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers, of_all_clusters
from backstay.snapshot.hash_history import read_differences
from backstay.telemetry import Reporter
from backstay.text.times import moment_text
lazy from backstay.backups.agent.last_defragmentation import read_last_defragmentation
lazy from backstay.backups.deploy.systemd_install import UNITS
lazy from backstay.findings.backup_contents import KEYS_CHANGED
lazy from backstay.findings.doctor_host import PKI_NOT_RESTORED
lazy from backstay.host import LocalHost
lazy from backstay.jobs.recovery.backup_setup import has_all_keys, lacks_all_keys, mount_first, setup_commands
lazy from backstay.jobs.status.keys_on_host import keys_on_host
lazy from backstay.recover import journal_lines
lazy from backstay.recover.host.saved_pki import awaited_pki
lazy from backstay.recover.states import NEW_HOST_STEP, State, state_of
lazy from backstay.resolve.saved_states import naming_last_states

ASKING_SECONDS = 60.0
_JOURNALS = "var/lib/backstay/recover"


def configured_statuses(
    files: Sequence[Path], cluster: str, scale: float, access: Access, reporter: Reporter
) -> list[ClusterStatus]:
    """Return the status of `cluster`, or of all clusters in the configuration `files` if `cluster` is empty."""

    def status(configured: Cluster, wiring: Wiring) -> ClusterStatus:
        verdict = cluster_status(configured, promised_to(configured, scale), wiring)
        return replace(verdict, deletions=deletion_summary(configured, wiring.access))

    return for_each_cluster(files, cluster, access, reporter, status)


def for_each_cluster[Result](
    files: Sequence[Path], cluster: str, access: Access, reporter: Reporter, work: Callable[[Cluster, Wiring], Result]
) -> list[Result]:
    """Run `work` for `cluster`, or for every cluster if it is empty, and return the results. Raises `Usage` or any
    error from reading `files`.
    """
    jobs = []
    configurations = {file: load(file) for file in files}
    names = Counter(name for configuration in configurations.values() for name in configuration.clusters)
    for file, configuration in configurations.items():
        if cluster and len(files) > 1 and cluster not in configuration.clusters:
            continue
        own = replace(access, config=str(file)).of(configuration)
        chosen = [named_cluster(configuration, cluster, file)] if cluster else list(configuration.clusters.values())
        if not chosen:
            reporter.warn(f"{file} does not define any clusters; add a [clusters.NAME] section for each cluster")
        wiring = replace(Wiring.of(own, reporter), reads_only_new=True)
        shell = current_shell()
        # Suggested commands refer to the individual configuration file, not its directory.
        with typed_in(shell._replace(config=str(file) if access.config or shell.config else "")):
            of_cluster = with_known_values(work)
        for configured in chosen:
            config = str(file) if names[configured.name] > 1 else ""
            jobs.append(partial(of_cluster, configured, replace(wiring, config=config)))
    if cluster and not jobs:
        raise errors.Usage(
            f"none of the configuration files defines a cluster named `{cluster}`",
            where=access.config,
            next_step="set --cluster to the NAME of a [clusters.NAME] section in one of these files",
        )
    return of_all_clusters(jobs)


def cluster_status(
    cluster: Cluster,
    promise: Promised,
    wiring: Wiring,
    *,
    unreachable: Mapping[str, errors.BackstayError] | None = None,
    is_own_run: bool = False,
) -> ClusterStatus:
    """Determine the backup status of `cluster` from its repositories and this host's local state.

    The destinations in `unreachable` are not contacted, because the caller has just failed to reach them or knows that
    they would hang. Set `is_own_run` if the caller is the backup run that holds the lock.
    """
    now = SystemClock().now()
    copies = wiring.copies(cluster, promise)
    asking = {copy.name: _asking(copy) for copy in copies if copy.name not in (unreachable or ())}
    answers = {**(unreachable or {}), **ThreadedWorkers().work(asking, ASKING_SECONDS)}
    for name, answer in answers.items():
        if isinstance(answer, CopyState) and answer.breaks:
            answers[name] = replace(answer, breaks=naming_last_states(answer.breaks, cluster, wiring.access))
    by_name = {copy.name: copy for copy in promise_of(cluster).copies}
    problems = present_problems(wiring.access.state_directory, cluster.name, now)
    journal = RunJournal(wiring.access.state_directory, cluster.name, LocalDisk(), cluster.places)
    memory = journal.load()
    statuses = [
        _with_attempts(copy_status(by_name[name], answers[name], problems.get(name, "")), memory.of(name))
        for name in cluster.places
    ]
    newest = max((status.state.newest for status in statuses if status.state and status.state.newest), default=None)
    next_start = None
    has_run = any(copy.runs for copy in memory.copies.values())
    if has_run:
        plans = plans_of(promise, {copy.name: memory.of(copy.name) for copy in copies}, now)
        next_start = min(plan.start for plan in plans.values())
    elif newest is not None:
        next_start = newest + promise.interval if promise.schedule is None else promise.schedule.after(newest)
    unstarted = [] if is_own_run else unstarted_backups(cluster, wiring.access, newest, promise.interval)
    timer = None if is_own_run else timer_note(cluster, wiring.access, newest, promise.interval)
    is_timer_removed = timer is not None and timer.code == TIMER_REMOVED.code
    if unstarted or is_timer_removed:
        next_start = None
    is_running = not is_own_run and journal.is_running
    reports = read_reports(wiring.access.state_directory, cluster.name)
    has_backed_up = has_run or bool(reports)  # A manual backup leaves a report but no journal entry.
    auth = read_auth_memory(wiring.access.state_directory, cluster.name)
    is_observer = not (is_own_run or has_backed_up or unstarted or has_timer(cluster, wiring.access))
    receivers, unresolved = _receivers(wiring.access)
    broken = [problem.as_finding() for problem in unresolved if is_own_run or not (is_observer or problem.is_denied)]
    states = [status.state for status in statuses if status.state is not None]
    host = HostState(
        setup=(*keys_on_host(cluster, wiring.access, states, now, is_observer=is_observer), *broken),
        auth_change=None if auth is None else auth.change,
        problems=(*unstarted, *problems_of_host(cluster, wiring.access.state_directory, memory, is_running=is_running)),
        lacking=tuple(_lacking(copies)),
        reports=reports,
        is_running=is_running,
        differences=read_differences(wiring.access.state_directory),
        kept_changes={} if is_timer_removed else kept_changes(cluster, wiring.access.state_directory),
        etcd=_etcd_health(cluster, wiring.access.state_directory),
        accepted_codes=cluster.accept_warnings,
        configured=_time_of_configuration(wiring.access),
        is_observer=is_observer,
    )
    status = judge(cluster.name, promise, statuses, now, next_start, host)
    lockout = [] if is_own_run else lockout_findings(cluster, wiring.access, now)
    return replace(
        status,
        findings=(*status.findings, *([] if timer is None else [timer]), *lockout),
        config=wiring.config,
        defragmentation=_defragmentation(cluster, wiring.access.state_directory, now),
        has_alert=bool(receivers or unresolved) if wiring.access.configuration is not None else None,
        undelivered=tuple(read_undelivered(wiring.access.state_directory, receivers)),
    )


def _defragmentation(cluster: Cluster, state: Path, now: datetime) -> str:
    if cluster.defragment is None:
        return ""
    upcoming = f"next on {moment_text(cluster.defragment.after(now), now)} UTC"
    last = read_last_defragmentation(state, cluster.name)
    return upcoming if last.start is None else f"{moment_text(last.start, now)} UTC: {last.summary}; {upcoming}"


def _etcd_health(cluster: Cluster, state: Path) -> EtcdHealth | None:
    """Return etcd's last recorded health.

    If health monitoring (the `watch` setting) is disabled, only an outage is returned, because scheduled runs still
    record outages.
    """
    health = read_etcd_health(state, cluster.name)
    return health if cluster.watch or (health is not None and health.has_outage) else None


def _time_of_configuration(access: Access) -> datetime | None:
    with contextlib.suppress(OSError, errors.BackstayError):
        return datetime.fromtimestamp(access.configuration_file().stat().st_mtime, UTC)
    return None


def kept_changes(cluster: Cluster, state: Path) -> dict[str, status_files.ArchiveReport]:
    """Return this host's change archive report for each repository, or an empty dict if `keep_changes` is not set."""
    reports = {} if cluster.tier.changes is None else status_files.read_reports(state, cluster.name)
    return {name: reports[name] for name in cluster.places if name in reports}


def _receivers(access: Access) -> Resolved:
    """Return the alert receivers. An environment variable can override the receivers in backstay.toml. That variable is
    also looked up in the environment that `deploy systemd` saved for the systemd units.
    """
    if access.configuration is None:
        return Resolved((), ())
    variable = access.for_recovery(access.root).environment.get(VARIABLE)
    try:
        return resolve_receivers((variable,) if variable else access.configuration.receivers)
    except ValueError:  # Only the environment variable can be invalid here.
        return Resolved((), ())


def problems_of_host(cluster: Cluster, state: Path, memory: RunMemory, *, is_running: bool) -> tuple[Problem, ...]:
    """Return the unresolved problems that are recorded in this host's state directory but not visible in any repository."""
    return host_problems(state, cluster.name, cluster.plain_copies, memory.source_problem, is_running=is_running)


def _lacking(copies: Sequence[ConfiguredCopy]) -> list[Finding]:
    """Return findings for control-plane files that would be missing from the next backup.

    Also report encryption keys that have changed since the last backup, because they are needed to read the change
    archive.
    """
    archived = (copy.settings for copy in copies if isinstance(copy, RepositoryCopy) and copy.settings.has_archive)
    changed = {path for settings in archived for path in changed_keys(settings, (ENCRYPTION,))}
    evidence = "the file has changed, and the new version has not been backed up yet"
    return [*lacking_files(copies[0].settings), *(KEYS_CHANGED.at(path, evidence) for path in sorted(changed))]


def _with_attempts(copy: CopyStatus, memory: CopyMemory) -> CopyStatus:
    """Return the status of a backup destination (`copy`) with this host's scheduled runs added. Failures are not
    reported if a later backup succeeded.
    """
    # Backups that were taken outside this host's scheduled runs are recorded as successful runs with zero duration.
    # Skip them.
    own = (run for run in memory.runs if run.ended > run.started or not run.good)
    copy = replace(copy, runs=tuple(sorted(own, key=lambda run: run.started, reverse=True)))
    if memory.problem in (RUN_KILLED.code, CORRUPT):  # These problems are reported as separate findings.
        return copy
    last = max((run.started for run in memory.runs), default=None)
    newest = copy.state.newest if copy.state is not None else None
    if last is None or not memory.failures or (newest is not None and newest > last):
        return copy
    return replace(copy, attempts=FailedAttempts(count=memory.failures, time=last, code=memory.problem))


def _asking(copy: ConfiguredCopy) -> Callable[[], CopyState]:
    def ask() -> CopyState:
        with copy.open() as address:
            return address.state(SystemClock().now())

    return ask


def copy_status(copy: Copy, answer: CopyState | errors.BackstayError, archive_problem: str = "") -> CopyStatus:
    """Build the status of a configured destination from its state, or from the error that occurred while reading it."""
    if isinstance(answer, errors.BackstayError):
        return CopyStatus(
            name=copy.name, form=copy.form.value, location=copy.location, place=copy.place, state=None, failure=answer
        )
    return CopyStatus(
        name=copy.name,
        form=copy.form.value,
        location=copy.location,
        place=copy.place,
        state=answer,
        archive_problem=archive_problem,
    )


def unstarted_backups(cluster: Cluster, access: Access, newest: datetime | None, interval: timedelta) -> list[Problem]:
    """Report a problem if `recover` has rebuilt this host but backups have not resumed, because the signing keys or the
    timer are still missing.

    Nothing is reported if the newest backup was taken more than one `interval` after the recovery, because cron or
    another host may be taking the backups.
    """
    # Most hosts have no recovery journals. Returning early avoids importing the recovery modules.
    if not os.path.isdir(access.root / _JOURNALS):
        return []
    rebuilt = _time_of_rebuild(access, is_by_hand=lacks_all_keys(cluster, access))
    if rebuilt is None or (newest is not None and newest > rebuilt + interval):
        return []
    has_keys = has_all_keys(cluster, access)
    if has_keys and file_status.exists(access.root / UNITS / f"{deployment_name(cluster.name)}.timer"):
        return []
    *admit, deploy = setup_commands(cluster, access)
    lacking, commands = ("timer", [deploy]) if has_keys else ("signing key", [*admit, deploy])
    evidence = f"this machine was rebuilt on {rebuilt:%Y-%m-%d} and is not taking backups because it has no {lacking}"
    remedy = ". Then ".join(filter(None, (mount_first(cluster), f"run `{in_a_row(commands)}`")))
    return [Problem(code=errors.RecoveryUnfinished.kind.code, evidence=evidence, remedy=remedy)]


def _time_of_rebuild(access: Access, *, is_by_hand: bool) -> datetime | None:
    """Return the time at which a recovery rebuilt this host, or None. If the operator installed the host's files
    manually (`is_by_hand`), the latest completed recovery is used.
    """
    # Errors can be ignored: only root can read the recovery journals, and `doctor` reports corrupt ones.
    with suppress(OSError, errors.FormatInvalid):
        for path in journal_lines.paths(access.root / _JOURNALS, newest_first=True):
            lines = journal_lines.read(path)
            is_rebuild = is_by_hand or any(line.get("step") == NEW_HOST_STEP for line in lines)
            if is_rebuild and state_of(lines) is State.FINISHED:
                return datetime.fromisoformat(lines[0]["at"])
    return None


def lockout_findings(cluster: Cluster, access: Access, now: datetime) -> list[Finding]:
    """Report that nodes and users are locked out if, after a recovery, this host uses the CA and service account
    signing key of a new installation instead of the ones in the backup.
    """
    journals = (access.root / top.lstrip("/") for top in (RECOVERY_JOURNALS, CLUSTER_JOURNALS))
    if not any(map(os.path.isdir, journals)):  # Most hosts return here, which avoids the imports below.
        return []
    with suppress(OSError, errors.BackstayError):  # Only root can read the journals.
        if awaited_pki(LocalHost(access.root), LocalDisk(), now) is not None:
            finding = PKI_NOT_RESTORED.at(
                "this host", "it is not using the CA and service account signing key from the backup"
            )
            is_accepted = finding.code in cluster.accept_warnings
            return [replace(finding, severity=Severity.NOTE) if is_accepted else finding]
    return []
