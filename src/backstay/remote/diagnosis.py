"""Implements `doctor --hosts`. Each host runs its own checks, and the results are combined with an assessment of the
members into a single diagnosis for the cluster.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, assert_never

from backstay.doctor.accepted_warnings import is_accepted
from backstay.doctor.chain import Fault, Link, Role, find_cause
from backstay.doctor.checks import ALL
from backstay.doctor.cluster_state import state_of
from backstay.doctor.diagnosis import (
    NONE,
    Diagnosis,
    all_clear,
    background_for,
    beside_sheet,
    diagnose_with,
    healthy_subjects,
    main_warning,
)
from backstay.doctor.evidence import Background, Traces, traces_of
from backstay.doctor.facts import Facts, Refusal
from backstay.doctor.link_states import LinkState, State, merge_links
from backstay.doctor.probes.gather import Search, gather
from backstay.doctor.recovery import before_recovery, listed
from backstay.doctor.sheet.cells import FactSheet
from backstay.doctor.sheet.members import link_cells, silence_cells
from backstay.doctor.subjects import network, quorum, saved_files, stalls
from backstay.doctor.subjects.installation import pki_not_restored, recovery_open
from backstay.doctor.subjects.members import two_clusters
from backstay.doctor.subjects.quorum import diverged
from backstay.doctor.vitals.diagnosed_causes import Cause, DiagnosedCause, diagnose_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import Sign
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, Command, fragment, on_host, options, suggest, suggests
from backstay.findings.doctor_cluster import NOT_HEALTHY, OPEN_THE_PORTS, PACKET_LOSS
from backstay.findings.doctor_control_plane import TIMER_MISSING
from backstay.findings.doctor_storage import CHECKS_UNFINISHED
from backstay.host.discovery import discover
from backstay.jobs.recovery.doctor_search import search_for
from backstay.recover import journal
from backstay.recover.bootstrap.survivors import read_raft_log
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.new_host import is_new
from backstay.recover.observation import files_of_member
from backstay.recover.states import Task
from backstay.remote.hosts import Hosts
from backstay.remote.links import with_blocked_links
from backstay.remote.login import Login
from backstay.remote.recovery.journal import last_progress, unfinished_work
from backstay.remote.session import Session
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.text.values import hex_id
from backstay.verdict import verdicts
from backstay.verdict.description import describe, describe_links
from backstay.verdict.membership import serving_clusters
from backstay.verdict.state import ClusterState, Data, MemberState, Status, Unfinished
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Conflict

SERVES, RUNS, DOWN = "serves", "does not serve", "down"
API_SERVER_ONLY, EMPTY, UNKNOWN = "API server only", "empty host", "unknown"

_NOT_SERVING = (RUNS, DOWN, EMPTY)
_OF_THE_NETWORK = (quorum.lost.cause, network.blocked.cause)
"""The diagnoses that a running member receives when its only problem is that it cannot reach the other members."""
_ONLY_SYMPTOMS = (
    *(NONE, quorum.slow.cause, CHECKS_UNFINISHED.code),
    *(*_OF_THE_NETWORK, stalls.unstable.cause, NOT_HEALTHY.code),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class HostDiagnosis:
    """The diagnosis of one host. `members` is the member list reported by its etcd, and `cluster` is that cluster's ID.

    `next_command` is the command to run on that host, and `next_command_by_ssh` is the equivalent for the
    administrator's machine.
    """

    host: str
    member: str = ""
    state: str = UNKNOWN
    cluster: str = ""
    members: tuple[str, ...] = ()
    revision: int | None = None
    cause: str
    sentence: str
    severity: Severity
    decision: str = ""
    next_command: str = ""
    next_command_by_ssh: str = ""
    repair: str = ""
    """The title of the repair that `doctor --fix` would perform on this host."""
    needs_other_hosts: bool = False
    """Whether the advice for this host is to run a recovery or to check another host."""
    findings: tuple[Finding, ...] = ()
    accepted: tuple[Finding, ...] = ()
    accepted_codes: tuple[str, ...] = ()
    """The value of `accept_warnings` in this host's backstay.toml."""
    seen: MemberState | None = None
    """The state of this host's member, used for the cluster assessment."""
    vitals: tuple[Vitals, ...] = ()
    """The health metrics of all members as observed from this host. `with_stalls` evaluates the metrics from all hosts
    together.
    """
    fine: tuple[str, ...] = ()
    traces: Traces | None = None
    is_unfinished: bool = False
    fault: Fault | None = None
    """The position of `cause` in this host's dependency chain, or None if no cause was found or the host could not be examined."""
    links: tuple[LinkState, ...] = ()
    refusal: Refusal | None = None
    explains: tuple[str, ...] = ()
    sheet: FactSheet = field(default_factory=FactSheet)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterDiagnosis:
    """The combined diagnosis for all `hosts`. The other fields have the same meaning as in a single-host diagnosis."""

    cause: str
    sentence: str
    decision: str = ""
    next_command: str = ""
    severity: Severity
    hosts: tuple[HostDiagnosis, ...]
    background: Background = field(default_factory=Background)
    fault: Fault | None = None
    """Where the root cause lies in the chain of dependencies from kubectl down to etcd's disk, or None if that was not
    determined.
    """

    @property
    def sheet(self) -> FactSheet:
        """The table of raw observations from all hosts. If several hosts observed the same member, the observations
        from that member's own host take precedence.
        """
        links = (cell for row in self.hosts if row.seen is not None for cell in link_cells(row.member, row.seen))
        return FactSheet.of((*links, *(cell for row in self.hosts for cell in row.sheet.cells)))

    @property
    def links(self) -> tuple[LinkState, ...]:
        """The status of each layer in the dependency chain, starting from kubectl, merged across all hosts."""
        is_member_down = any(row.state in _NOT_SERVING for row in self.hosts)
        return merge_links({row.host: _own_links(row) if is_member_down else row.links for row in self.hosts})


@dataclass(frozen=True, slots=True, kw_only=True)
class Examination:
    """The checks and options that `doctor` sends to each host. `with_setup` lists the hosts that have a backstay.toml."""

    checks: tuple[str, ...]
    login: Login
    data_dir: Path | None
    skipped: tuple[str, ...]
    upgrade_to: str
    hosts: tuple[str, ...]
    with_setup: tuple[str, ...]


def has_setup(session: Session) -> bool:
    """Check whether the host has a backstay.toml. Runs on the remote host."""
    return file_status.exists(session.host.path(SYSTEM_CONFIGURATION))


def examine_host(session: Session, name: str, asked: Examination) -> HostDiagnosis:
    """Run the requested `doctor` checks without changing anything. Runs on the remote host."""
    host, environment = session.host, session.environment
    checks = asked.checks
    skipped = asked.skipped

    def search() -> Search:
        settings = asked.login.settings(environment)
        identities = asked.login.held_identities
        found = search_for(settings, asked.data_dir, None, (), host, environment, selects=True, identities=identities)
        return replace(found, takes_vitals=stalls.stalls.name in checks, upgrade_to=asked.upgrade_to)

    try:
        facts = gather(search, host, session.clock, session.watch())
        facts = replace(
            facts, examined_hosts=len(asked.hosts), host_names=asked.hosts, hosts_with_setup=asked.with_setup
        )
    except BackstayError as problem:
        failure = _failure(name, problem)
        empty = MemberState(host=name, name=name, status=Status.STOPPED, is_examined=True, data=Data.NONE)
        return (
            replace(failure, state=EMPTY, needs_other_hosts=True, seen=empty)
            if is_new(discover(host.root))
            else failure
        )
    own_checks = [check for check in ALL if check.name in checks and check is not stalls.stalls]
    diagnosis = diagnose_with(own_checks, facts, skipped, host=name)
    state, command = _state_of(facts), diagnosis.next_command
    is_recovery = any(suggests(text, "recover") for text in (command, diagnosis.decision))
    needs_other_hosts = state == EMPTY or command.is_remote or is_recovery
    member = _member_of(name, facts, diagnosis, needs_other_hosts=needs_other_hosts)
    own = facts.own_answer if state != API_SERVER_ONLY else None
    return HostDiagnosis(
        host=name,
        member=facts.installation.name if facts.installation and state != API_SERVER_ONLY else "",
        state=state,
        cluster=hex_id(own.cluster_id) if own else "",
        members=tuple(sorted(own.names)) if own else (),
        revision=member.revision or None,
        cause=diagnosis.cause,
        sentence=replace(diagnosis, summary=diagnosis.own_summary or diagnosis.summary).sentence,
        severity=max((finding.severity for finding in diagnosis.findings), default=Severity.NOTE),
        decision=diagnosis.decision,
        next_command=command,
        next_command_by_ssh=command if command.is_remote or not command.with_note("") else on_host(name, command),
        repair=diagnosis.repair.title if diagnosis.repair is not None else "",
        needs_other_hosts=needs_other_hosts,
        seen=replace(member, unfinished=_unfinished_on(session, facts, diagnosis))
        if state != API_SERVER_ONLY
        else None,
        findings=diagnosis.findings,
        accepted=diagnosis.accepted,
        accepted_codes=facts.accepted_codes,
        vitals=facts.vitals,
        fine=healthy_subjects(own_checks, facts),
        traces=traces_of(facts),
        is_unfinished=diagnosis.is_unfinished,
        fault=diagnosis.fault,
        links=diagnosis.links,
        refusal=facts.refusal,
        explains=diagnosis.explains,
        sheet=diagnosis.sheet,
    )


def examine_all(
    hosts: Hosts,
    checks: tuple[str, ...],
    login: Login,
    data_dir: Path | None = None,
    skipped: tuple[str, ...] = (),
    upgrade_to: str = "",
) -> list[HostDiagnosis]:
    """Examine all hosts concurrently."""
    setups = {} if hosts.statefulset else hosts.attempt(lambda host: host.call(has_setup))
    asked = Examination(
        checks=checks,
        login=login,
        data_dir=data_dir,
        skipped=skipped,
        upgrade_to=upgrade_to,
        hosts=hosts.names,
        with_setup=tuple(name for name in hosts.names if setups.get(name) is True),
    )
    answers: Mapping[str, HostDiagnosis | BackstayError] = {
        **hosts.unreachable,
        **hosts.attempt(lambda host: host.call(examine_host, host.name, asked)),
    }
    return [_failure(name, row) if isinstance(row := answers[name], BackstayError) else row for name in hosts.names]


def diagnose_cluster(
    hosts: Hosts,
    checks: tuple[str, ...],
    login: Login,
    data_dir: Path | None = None,
    skipped: tuple[str, ...] = (),
    upgrade_to: str = "",
) -> ClusterDiagnosis:
    """Examine all hosts and return a single diagnosis for the cluster."""
    selection = fragment("{}{}", hosts.option, options("--data-dir", [data_dir] if data_dir else []))
    rows = _with_links(examine_all(hosts, checks, login, data_dir, skipped, upgrade_to), hosts, data_dir)
    diagnosis = conclude(rows, selection, unfinished_work(last_progress(hosts).values()))
    diagnosis = with_stalls(diagnosis, _inspect_by_ssh_command, skipped)
    if diagnosis.severity is not Severity.ERROR and (skew := hosts.clock_problem()) is not None:
        return ClusterDiagnosis(
            cause=skew.kind.code,
            sentence=skew.what,
            decision=skew.next_step,
            severity=Severity.WARNING,
            hosts=diagnosis.hosts,
        )
    return diagnosis


def conclude(rows: Sequence[HostDiagnosis], hosts_option: Command, unfinished: Unfinished | None) -> ClusterDiagnosis:
    """Combine the per-host results into a diagnosis for the cluster, without side effects. `unfinished` is the work
    remaining from the last multi-host plan.
    """
    recover = suggest(OWN, "backstay recover {}", hosts_option)
    members = (replace(row.seen, unfinished=unfinished or row.seen.unfinished) for row in rows if row.seen is not None)
    state = ClusterState(members=tuple(members))
    answer = partial(ClusterDiagnosis, severity=Severity.ERROR, hosts=tuple(rows))
    # Leave the unreachable hosts out of the cluster assessment. They are still reported, ahead of any other problem.
    match verdict := verdicts.if_missing_are_gone(decide(state)):
        case verdicts.Finish(begun):
            option = Command(" --rollback" if unfinished is Unfinished.ROLLBACK else " --resume")
            finish: str = fragment("{}{}", recover, option)
            if unfinished is None:  # The recovery was started directly on that host.
                finish = next(row.next_command_by_ssh for row in rows if row.host == begun[0].host)
            return answer(cause=recovery_open.cause, sentence="A recovery has not finished", next_command=finish)
        case verdicts.Choose(Conflict.CLUSTERS, members=serving):
            hosts = " and ".join(cluster[0].host for cluster in serving_clusters(serving))
            return answer(
                cause=two_clusters.cause, sentence=f"{hosts} belong to different clusters", next_command=recover
            )
        case _ if lossy := _behind_lossy_link(rows):
            return answer(
                cause=lossy.cause,
                sentence=f"{lossy.host}: {lossy.sentence}",
                decision=lossy.decision,
                next_command=lossy.next_command_by_ssh,
                severity=max(row.severity for row in rows),
            )
        case verdicts.Reconnect(cut_off) if links := describe_links(state.members):
            return answer(
                cause=network.blocked.cause,
                sentence=f"{_sentence(verdict)} ({links})",
                decision=OPEN_THE_PORTS,
                next_command=_show_firewall(cut_off, state),
            )
        case verdicts.Repair(concerned) | verdicts.Reconnect(concerned):
            return _by_rows(rows, hosts_option, state, verdict, concerned=concerned)
        case verdicts.Choose() | verdicts.Join() | verdicts.Bootstrap():
            return _by_rows(rows, hosts_option, state, verdict, needs_data=True)
        case verdicts.Healthy() | verdicts.Refusing() | verdicts.Stranger() | verdicts.NeedsKey() | verdicts.NoSource():
            return _by_rows(rows, hosts_option, state, verdict)
        case _:
            assert_never(verdict)


def with_stalls(
    diagnosis: ClusterDiagnosis,
    command_for: Callable[[HostDiagnosis, DiagnosedCause], str],
    skipped: Sequence[str] = (),
) -> ClusterDiagnosis:
    """Return a copy of `diagnosis` that explains why the cluster is slow or unstable. Each reason is normally added to
    the affected member's row. The callback `command_for` returns a command that shows more detail.
    """
    views = sorted(
        ((one, row.host) for row in diagnosis.hosts for one in row.vitals), key=lambda view: view[0].is_local
    )
    # Prefer the metrics collected on the member's own host.
    members = list({member.id: member for member, _ in views}.values())
    homes = {member.id: host for member, host in views if member.is_local}
    rows = {row.host: row for row in diagnosis.hosts}
    # Start with the lowest layer of the dependency chain.
    for diagnosed in sorted(diagnose_causes(members), key=lambda one: -stalls.LINKS[one.cause]):
        are_all_up = diagnosed.course is Course.OBSERVED and len(members) >= len(rows)
        explained = _explained_by(diagnosed, diagnosis, are_all_up=are_all_up)
        finding, home = stalls.finding_of(diagnosed), homes.get(diagnosed.member.id) if diagnosed.member else None
        row = rows[home or views[-1][1]]
        if diagnosis.severity is not Severity.ERROR and is_accepted(finding, (*skipped, *row.accepted_codes)):
            rows[row.host] = replace(row, accepted=(*row.accepted, finding))
            continue
        row = replace(row, findings=(*row.findings, finding), severity=max(row.severity, finding.severity))
        if diagnosed.course is not Course.OVER:
            delay = Fault(link=stalls.LINKS[diagnosed.cause], role=Role.DELAY)
            named: dict[str, Any] = {
                "cause": diagnosed.cause.value,
                "sentence": f"{stalls.summary_of(diagnosed)} ({finding.evidence})",
                "decision": finding.remedy,
                "fault": delay,
            }
            row = replace(
                row, links=(*row.links, LinkState(link=delay.link, state=State.BROKEN, fact=finding.sentence))
            )
            if home is not None and _is_cause(delay, row, explained):
                row = replace(row, next_command="", **named)
            if _is_cause(delay, diagnosis, explained):
                command = command_for(row, diagnosed) if home is not None or diagnosed.member is None else ""
                diagnosis = replace(diagnosis, next_command=command, **named)
        elif diagnosis.cause == NONE and diagnosis.severity is Severity.NOTE:
            diagnosis = replace(diagnosis, sentence=all_clear([finding]))
        rows[row.host], diagnosis = row, replace(diagnosis, severity=max(diagnosis.severity, finding.severity))
    fine = [subject for subject in diagnosis.hosts[0].fine if all(subject in row.fine for row in diagnosis.hosts)]
    traces = [row.traces for row in diagnosis.hosts if row.traces is not None]
    background = background_for(diagnosis.cause, diagnosis.sentence, members, traces, fine)
    diagnosis = replace(diagnosis, hosts=tuple(rows.values()), background=background)
    return replace(diagnosis, sentence=beside_sheet(diagnosis.sentence, diagnosis.sheet))


def _is_cause(delay: Fault, answer: HostDiagnosis | ClusterDiagnosis, timeouts: Collection[str]) -> bool:
    """Check whether the slowness that was measured (`delay`) is the root cause of the diagnosed problem (`answer`).

    Slowness can explain a timeout, but not other failures. The problems listed in `timeouts` are treated as timeouts.
    """
    fault = answer.fault or Fault(link=Link.QUORUM, role=Role.CAUSE)
    if answer.cause in timeouts:
        fault = replace(fault, role=Role.TIMEOUT)
    return find_cause([fault, delay]) is delay and fault.role is not Role.DELAY


def _explained_by(diagnosed: DiagnosedCause, diagnosis: ClusterDiagnosis, *, are_all_up: bool) -> set[str]:
    """Return the per-host diagnoses that may only be symptoms of the cluster-wide cause (`diagnosed`). For example, a
    host may report a network problem when another member has only stalled. `are_all_up` is true if all members were
    running at the time.
    """
    explained = {NONE}
    if are_all_up and (diagnosed.cause is Cause.PROCESS or diagnosed.sign is Sign.OPEN_FILES):
        explained.update(_OF_THE_NETWORK)  # A member that stalls intermittently appears to be unreachable.
    if are_all_up and diagnosed.member is not None and diagnosis.severity is not Severity.ERROR:
        explained.add(stalls.unstable.cause)
    return explained


def _own_links(row: HostDiagnosis) -> tuple[LinkState, ...]:
    """Return the state of each layer that `doctor` checked on the host. If the host's member has no problem except that
    another member is unreachable, show it as healthy. The unreachable member's host reports that problem in more
    detail.
    """
    if row.state != SERVES or row.cause != quorum.unreachable.cause:
        return row.links
    return tuple(LinkState(link=one.link, state=State.SOUND) if one.link is Link.MEMBER else one for one in row.links)


def _behind_lossy_link(rows: Sequence[HostDiagnosis]) -> HostDiagnosis | None:
    """Return the host that has packet loss on the most connections, or None if any host has found a different cause.

    Packet loss is checked for because its symptoms can be mistaken for a firewall.
    """
    causes = [row for row in rows if row.cause not in _ONLY_SYMPTOMS]
    if any(row.cause != network.lossy.cause for row in causes):
        return None
    return max(causes, key=lambda row: sum(one.code == PACKET_LOSS.code for one in row.findings), default=None)


def _inspect_by_ssh_command(row: HostDiagnosis, diagnosed: DiagnosedCause) -> str:
    commands = (stalls.inspect_command(member, diagnosed.cause) for member in row.vitals if member.is_local)
    return next((on_host(row.host, command_for) for command_for in commands if command_for), "")


def _by_rows(
    rows: Sequence[HostDiagnosis],
    hosts_option: Command,
    state: ClusterState,
    verdict: verdicts.SettledVerdict,
    *,
    concerned: verdicts.Members = (),
    needs_data: bool = False,
) -> ClusterDiagnosis:
    """Build the cluster diagnosis from the host that has the root cause. `needs_data` is true if the cluster assessment
    calls for a recovery.
    """
    recover = suggest(OWN, "backstay recover {}", hosts_option)
    first = _row_with_cause(rows, {member.host for member in concerned})
    answer = partial(ClusterDiagnosis, severity=max(row.severity for row in rows), hosts=tuple(rows))
    if first.cause == NONE and isinstance(verdict, verdicts.Healthy):
        warning = main_warning(finding for row in rows for finding in row.findings)
        first = next((row for row in rows if warning in row.findings), first)
        command_for = first.next_command_by_ssh if first.severity > Severity.NOTE else ""
        if warning is not None and warning.code == TIMER_MISSING.code:
            command_for = suggest(OWN, "backstay deploy systemd {} --start", hosts_option)
        return answer(cause=NONE, sentence=first.sentence, next_command=command_for)
    if first.cause == NONE:  # The problem is not visible from any single host.
        answer = partial(answer, severity=Severity.ERROR)
        if needs_data:
            return answer(cause=two_clusters.cause, sentence=_sentence(verdict), next_command=recover)
        return answer(cause=stalls.unstable.cause, sentence=f"unknown ({describe(verdict)})")
    alike = [row.host for row in rows if (row.cause, row.severity) == (first.cause, first.severity)]
    sentence = f"{', '.join(alike)}: {first.sentence}"
    answer = partial(answer, cause=first.cause, sentence=sentence, fault=first.fault)
    if first.cause == "host-unreachable":
        decision = (
            f"start the unreachable hosts. If a host is permanently lost, run `{recover}{options('--gone', alike)}`"
        )
        return answer(decision=decision, next_command=on_host(first.host, suggest(OWN, "sudo backstay version")))
    if first.cause == pki_not_restored.cause:
        return answer(next_command=suggest(OWN, "backstay recover {} --pki restore", hosts_option))
    if "--identity" in Command(first.next_command).option_names and suggests(first.next_command, "doctor"):
        fix = suggest(OWN, "backstay doctor {} --fix --cause {}", hosts_option, first.cause)
        # The private key stays on the administrator's machine.
        return answer(next_command=saved_files.with_identity(fix))
    if all(row.state == EMPTY for row in rows) and not first.repair:
        return answer(decision=f"to rebuild a lost cluster on these hosts, run `{recover} --from REPO --identity KIT`")
    # A recovery cannot fix a problem in a layer above etcd.
    is_above_etcd = first.fault is not None and first.fault.link < Link.QUORUM
    if needs_data and first.state != UNKNOWN and not is_above_etcd and any(row.needs_other_hosts for row in rows):
        if task := _before_recovery(rows, verdict):
            return answer(decision=task)
        return answer(next_command=recover)
    if first.repair:
        return answer(next_command=suggest(OWN, "backstay doctor {} --fix --cause {}", hosts_option, first.cause))
    if (
        isinstance(verdict, verdicts.Reconnect) and first.cause in _OF_THE_NETWORK
    ):  # Override the host's own advice, which would be to start the other members.
        task = (
            f"{OPEN_THE_PORTS}. If they are already open, check the etcd log on {first.host} for the cause of the "
            "connection failure"
        )
        command_for = (
            first.next_command_by_ssh
            if "--statefulset" in hosts_option.option_names
            else _show_firewall(concerned, state)
        )
        return answer(sentence=_sentence(verdict), decision=task, next_command=command_for)
    absent = sorted(set(first.members) - {row.member for row in rows})
    if first.cause == quorum.unreachable.cause and absent and "--hosts" in hosts_option.option_names:
        decision = (
            f"add the host that runs {listed(absent)} to --hosts. If it is permanently lost, run "
            f"`{recover}{options('--gone', absent)}`"
        )
        return answer(decision=decision, next_command=first.next_command_by_ssh)
    return answer(decision=first.decision, next_command=first.next_command_by_ssh)


def _before_recovery(rows: Sequence[HostDiagnosis], verdict: verdicts.SettledVerdict) -> str:
    """Return what the operator must do first if `recover` would reject a host that it needs to stop, or "" if all hosts
    are acceptable.
    """
    kept = {member.host for member in verdict.kept} if isinstance(verdict, verdicts.Join) else set()
    for row in rows:
        if row.refusal is not None and row.host not in kept:
            return f"on {row.host}, {before_recovery(row.refusal)}"
    return ""


def _row_with_cause(rows: Sequence[HostDiagnosis], concerned: Collection[str]) -> HostDiagnosis:
    """Return the diagnosis of the host that has the root cause.

    If several hosts have a problem in the same layer of the request path from kubectl to the disk, prefer unexamined
    hosts, then the hosts in `concerned`, and then the host with the least disruptive fix.
    """

    def order(row: HostDiagnosis) -> tuple[int, ...]:
        rank = row.fault.rank if row.fault is not None else 0
        return row.state != UNKNOWN, row.host not in concerned, not row.repair, row.needs_other_hosts, rank

    worst = max(row.severity for row in rows)
    candidates = sorted((row for row in rows if row.severity is worst or row.state == UNKNOWN), key=order)
    is_member_down = any(row.state in _NOT_SERVING for row in rows)
    faults = {
        replace(_fault_in_cluster(row, is_member_down=is_member_down), rank=rank, host=row.host): row
        for rank, row in enumerate(candidates)
        if row.cause != NONE
    }
    cause = find_cause(faults)
    return faults[cause] if cause is not None else candidates[0]


def _fault_in_cluster(row: HostDiagnosis, *, is_member_down: bool) -> Fault:
    """Classify one host's fault from the perspective of the whole cluster."""
    fault = row.fault or Fault(link=Link.MEMBER, role=Role.CAUSE)
    if row.is_unfinished:
        return Fault(link=Link.HOST, role=Role.TIMEOUT)
    if fault.role not in (Role.CAUSE, Role.SYMPTOM) or fault.link < Link.QUORUM:
        return fault
    # This host is serving requests while another member is down. Its own problem cannot have caused that outage, so
    # treat it only as a risk.
    if row.state == SERVES and is_member_down:
        return replace(fault, role=Role.RISK)
    if row.cause in _ONLY_SYMPTOMS or row.cause == quorum.unreachable.cause:
        return replace(fault, role=Role.SYMPTOM)
    # If this host needs data from the other hosts, they must be repaired first. Report its fault at the member layer at
    # most, so that their process and host faults take priority.
    return Fault(link=min(fault.link, Link.MEMBER) if row.needs_other_hosts else fault.link, role=Role.CAUSE)


def _sentence(verdict: verdicts.Verdict) -> str:
    """Return the description of `verdict`, capitalised unless it starts with a name."""
    text = describe(verdict)
    return text[0].upper() + text[1:] if text.startswith(("the ", "a ", "no ")) else text


def _show_firewall(cut_off: verdicts.Members, state: ClusterState) -> Command:
    """Return a command that shows the firewall rules on the host with the most failed connections. In a tie, the host
    that receives the connections is chosen, because firewalls usually filter incoming traffic.
    """
    targets = Counter(link.host for member in state.members for link in member.blocked_links)
    failed = targets + Counter({member.host: len(member.blocked_links) for member in state.members})
    hosts = [*(member.host for member in cut_off), *targets]
    return on_host(max(hosts, key=lambda host: (failed[host], targets[host])), network.show_firewall())


def _with_links(rows: Sequence[HostDiagnosis], hosts: Hosts, data_dir: Path | None) -> list[HostDiagnosis]:
    """Return `rows` with the blocked connections between hosts added."""
    members = [row.seen for row in rows if row.seen is not None]
    linked = {member.host: member for member in with_blocked_links(hosts, members, data_dir)}
    return [replace(row, seen=linked.get(row.host)) for row in rows]


def _member_of(host: str, facts: Facts, diagnosis: Diagnosis, *, needs_other_hosts: bool) -> MemberState:
    """Return the state of this host's member for the cluster-wide diagnosis, including the cause that `doctor` found on
    this host.

    The member's hash is omitted, because each host hashes a different revision and the results cannot be compared. If
    this host found a hash mismatch itself, the mismatch is recorded on its member as a history break (evidence of data
    loss).
    """
    member, cause = replace(state_of(facts).members[0], host=host, hash=None), diagnosis.cause
    if member.serves:
        return replace(member, open_break=member.open_break or (cause if cause == diverged.cause else ""))
    if member.is_running and cause in _OF_THE_NETWORK:
        etcd = facts.installation
        log = read_raft_log(files_of_member(etcd)) if etcd is not None and etcd.data_dir is not None else member.log
        return replace(member, keeps_running=True, log=log)
    is_own_fault = cause != NONE and (diagnosis.repair is not None or not needs_other_hosts)
    return replace(member, obstacle=cause if is_own_fault else "")


def _unfinished_on(session: Session, facts: Facts, diagnosis: Diagnosis) -> Unfinished | None:
    """Return the operation (recovery, join or rollback) that the host's own journal shows as unfinished. Return None if
    there is no such operation, or if another problem must be fixed first.
    """
    if diagnosis.cause != recovery_open.cause or facts.open_recovery not in ("--resume", "--rollback"):
        return None
    if facts.open_recovery == "--rollback":
        return Unfinished.ROLLBACK
    last = journal.newest(session.host.path(journal.DIRECTORY), session.disk, session.clock, facts.selected_dir)
    return Unfinished.JOIN if last is not None and last.task is Task.JOIN else Unfinished.RECOVERY


def _state_of(facts: Facts) -> str:
    if facts.blocked is not None:
        return UNKNOWN
    if facts.discovery is not None and external_etcd(facts.discovery) is not None:
        return API_SERVER_ONLY
    if facts.discovery is not None and is_new(facts.discovery):
        return EMPTY
    if facts.serves:
        return SERVES
    return RUNS if facts.etcd_processes or facts.own_answer else DOWN


def _failure(name: str, problem: BackstayError) -> HostDiagnosis:
    sentence = ": ".join(filter(None, (problem.what, problem.why)))
    return HostDiagnosis(
        host=name,
        cause=problem.kind.code,
        sentence=sentence,
        severity=Severity.ERROR,
        decision=problem.next_step,
        needs_other_hosts=suggests(problem.next_step, "recover"),
        seen=MemberState(host=name, name=name, status=Status.SILENT),
        sheet=FactSheet.of(silence_cells(name, sentence)),
    )
