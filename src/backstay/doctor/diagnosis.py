"""Derive one root cause and one next step from the findings. The `rules` module converts the findings into faults, and
the `chain` module selects one of them.

The rules use what this host can see. Whether the cluster as a whole is healthy is decided by the `verdict` package.
`doctor` reports that there are no problems only if neither finds one.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import assert_never

from backstay.doctor import recovery
from backstay.doctor.accepted_warnings import is_accepted
from backstay.doctor.chain import Fault, Link, Role, find_cause
from backstay.doctor.cluster_state import state_of
from backstay.doctor.evidence import Background, Traces, evidence_beside, has_fast_disk, past_of, traces_of, unread_of
from backstay.doctor.facts import Facts
from backstay.doctor.link_states import LinkState, link_states
from backstay.doctor.repairs.steps import Repair
from backstay.doctor.rule import Advice, Check, Decision
from backstay.doctor.rules import CONSEQUENCES, RULES, ProvenFault, find_faults
from backstay.doctor.sheet.cells import FactSheet, Row
from backstay.doctor.sheet.collector import sheet_of
from backstay.doctor.subjects import (
    api_server,
    data,
    disk,
    installation,
    members,
    network,
    process,
    quorum,
    quota,
    stalls,
    tls,
)
from backstay.doctor.vitals.member import Vitals
from backstay.errors.findings import Finding, Severity
from backstay.errors.known_values import known, selecting
from backstay.errors.suggest import NO_COMMAND, OWN, ROUTINE, Command, advice, options, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_cluster import MEMBER_DOUBLED, MEMBERS_KEPT, NOT_HEALTHY, OPEN_THE_PORTS, RELEASE_DEFECT
from backstay.findings.doctor_control_plane import KEYS_GONE
from backstay.findings.doctor_host import CHECK_NOT_RUN, CLOCK_UNSYNCHRONIZED
from backstay.findings.doctor_storage import (
    ALARM_NOSPACE,
    CHECKS_UNFINISHED,
    DISK_FULL,
    MODE_TOO_OPEN,
    QUOTA_EXCEEDED,
    RECENT_STALL,
)
from backstay.host.service_commands import ServiceManager
from backstay.verdict import verdicts
from backstay.verdict.description import describe, describe_links
from backstay.verdict.table import decide

NONE = "none"
UNKNOWN = stalls.unstable.cause
CAUSES = frozenset(rule.cause for rule in RULES)

_BLOCK_A_RECOVERY = ("image-missing", "kubelet-fails", "disk-full", "disk-read-only", "inodes-gone", "database-locked")
_BLOCK_A_START = ("settings-wrong", "owner-wrong", "out-of-memory", "port-taken")
_ALL_CLEAR = "No problems found."
_ONLY_WARNINGS = "No errors found; see the warnings."
_CHECK_OF_ROW = {
    **dict.fromkeys((Row.KUBECTL, Row.API_SERVER), api_server.readiness),
    **dict.fromkeys((Row.ETCD, Row.ADDRESS, Row.PEERS), quorum.members),
    **dict.fromkeys((Row.PROCESS, Row.SUPERVISOR, Row.LAST_END, Row.LOG), process.processes),
    Row.DATA: disk.space,
    Row.DATABASE: data.database,
    Row.SETTINGS: tls.certificates,
}
_MEMBER_LIST = suggest(OWN, "sudo backstay ctl member list -w table")


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The result of a diagnosis.

    * `cause` is a short, stable identifier for the root cause.
    * `summary` and `proof` (the evidence) are shown to the user.
    * `next_command` is the command to run next.
    * `decision` describes what the operator must decide or do. If it is set, the next command does not change anything.
    * `explains` lists the codes of the findings that result from the root cause.
    """

    cause: str
    summary: str
    findings: tuple[Finding, ...]
    proof: Finding | None = None
    next_command: Command = NO_COMMAND
    decision: str = ""
    repair: Repair | None = None
    explains: tuple[str, ...] = ()
    unknowns: tuple[Unknown, ...] = ()
    own_summary: str = ""
    """A version of `summary` without the caveat that the state of the other hosts is unknown. It is for callers that
    have examined those hosts, and is empty if `summary` has no such caveat.
    """
    background: Background = field(default_factory=Background)
    is_unfinished: bool = False
    """Whether the diagnosis is incomplete, because the cause or the advice depends on a probe of this host that
    returned no result.
    """
    accepted: tuple[Finding, ...] = ()
    """The warnings that the user has suppressed. They are not included in `findings`."""
    fault: Fault | None = None
    """The position of the root cause among the layers that `doctor` checks, from kubectl down to the host. None if no
    layer is identified.
    """
    links: tuple[LinkState, ...] = ()
    sheet: FactSheet = field(default_factory=FactSheet)

    @property
    def sentence(self) -> str:
        """The summary followed by its supporting evidence."""
        return f"{self.summary} ({self.proof.sentence})" if self.proof is not None else self.summary


def run_checks(checks: Iterable[Check], facts: Facts) -> tuple[Finding, ...]:
    """Run `checks` and return their findings, most severe first. Findings of equal severity keep the order of the
    checks.

    If reading the host timed out, only the check for unresponsive mounts is run.
    """
    checks = (disk.mounts,) if facts.blocked is not None else checks
    with _known_files(facts):
        found = dict.fromkeys(finding for check in checks for finding in check.examine(facts))
    return tuple(sorted(found, key=lambda finding: -finding.severity))


def diagnose_with(checks: Sequence[Check], facts: Facts, skipped: Collection[str] = (), host: str = "") -> Diagnosis:
    """Run `checks` and determine the root cause. The `skipped` codes are suppressed in addition to those in
    backstay.toml.

    `host` is the name by which the user refers to the examined host.
    """
    findings = run_checks(checks, facts)
    diagnosis = diagnose(findings, facts, checks_members=quorum.members in checks)
    codes = {*skipped, *(() if facts.upgrade_to else facts.accepted_codes)}
    if any(finding.severity is Severity.ERROR for finding in diagnosis.findings):
        codes -= set(diagnosis.explains)  # Do not suppress a warning that may be the cause of this outage.
    if accepted := tuple(finding for finding in findings if is_accepted(finding, codes)):
        others = (finding for finding in findings if finding not in accepted)
        diagnosis = replace(diagnose(others, facts, checks_members=quorum.members in checks), accepted=accepted)
    fine = healthy_subjects(checks, facts)
    background = background_for(diagnosis.cause, diagnosis.sentence, facts.vitals, [traces_of(facts)], fine)
    sheet = sheet_of(facts, host) if not facts.upgrade_to and facts.blocked is None else FactSheet()
    sheet = of_checks(sheet, checks) if diagnosis.cause == NONE else sheet
    return replace(diagnosis, summary=beside_sheet(diagnosis.summary, sheet), background=background, sheet=sheet)


def of_checks(sheet: FactSheet, checks: Collection[Check]) -> FactSheet:
    """Remove the highlighting from the readings whose checks the user skipped. A skipped check does not report a fault,
    so a highlighted reading would be confusing.
    """
    left_out = {row for row, check in _CHECK_OF_ROW.items() if check not in checks}
    return FactSheet(tuple(replace(one, is_marked=False) if one.row in left_out else one for one in sheet.cells))


def beside_sheet(summary: str, sheet: FactSheet) -> str:
    """Return the summary to show next to the table of readings. If the summary reports no problems but the table
    highlights unusual readings, return a summary that mentions those readings instead.
    """
    is_all_clear = summary in (_ALL_CLEAR, _ONLY_WARNINGS)
    return "etcd is accepting requests, but some readings are unusual." if is_all_clear and sheet.marked else summary


def background_for(
    cause: str, sentence: str, members: Sequence[Vitals], traces: Sequence[Traces], fine: Sequence[str]
) -> Background:
    """Return the background information to show with the root cause. `cause` is its identifier and `sentence` is its
    description. `fine` lists the areas that were checked and had no problems.
    """
    background = Background() if cause == NONE else evidence_beside(sentence, members, traces)
    if cause in (UNKNOWN, quorum.slow.cause):
        disks = ["disk speed"] if members and all(map(has_fast_disk, members)) else []
        unread = tuple(unread_of(members, members))
        return replace(background, recent=past_of(members), fine=(*disks, *fine), unread=unread)
    if cause in (NONE, *(cause.value for cause in stalls.KINDS)):
        local = [member for member in members if member.is_local]
        return replace(background, recent=past_of(members), unread=tuple(unread_of(members, local or members)))
    return background  # Omit past stalls, because they are expected during an outage.


def diagnose(findings: Iterable[Finding], facts: Facts, *, checks_members: bool = True) -> Diagnosis:
    """Determine the root cause, which is `none` if there are no faults. If `checks_members` is false, unhealthy members
    alone are not reported as a problem.
    """
    with _known_files(facts):
        diagnosis = _diagnose(tuple(findings), facts, checks_members=checks_members)
    return replace(diagnosis, unknowns=tuple(dict.fromkeys((*diagnosis.unknowns, *facts.unknowns))))


@contextmanager
def _known_files(facts: Facts) -> Iterator[None]:
    with known(directory=str(facts.data_dir or "")), selecting(facts.discovery.selector if facts.discovery else ""):
        yield


def _diagnose(findings: tuple[Finding, ...], facts: Facts, *, checks_members: bool) -> Diagnosis:
    codes = {finding.code for finding in findings}
    # The user passed in the output of `recover --look` from the surviving members, which implies that the cluster has
    # lost quorum.
    if facts.survivors:
        summary, given = recovery.from_survivors(facts)
        return _advised(
            Diagnosis("quorum-lost", summary, findings), recovery.checked(given, facts), codes & CONSEQUENCES
        )
    if facts.blocked is not None and CHECKS_UNFINISHED.code in codes:
        unfinished = Diagnosis(CHECKS_UNFINISHED.code, "doctor timed out before finishing its checks", findings)
        return _advised(replace(unfinished, fault=Fault(link=Link.HOST, role=Role.TIMEOUT)), facts.blocked, codes)
    if facts.upgrade_to and facts.blocked is None:
        return _of_upgrade(findings, facts)
    faults = find_faults(findings, facts)
    diagnosis = _by_chain(_obstacles_to_resume(faults, facts) or faults, findings, facts, checks_members=checks_members)
    return replace(diagnosis, links=link_states(faults, facts))


def _obstacles_to_resume(faults: Sequence[ProvenFault], facts: Facts) -> list[ProvenFault]:
    """Return the faults, other than data problems, that prevent the components of an unfinished recovery from starting.
    `--resume` would fail until they are fixed.
    """
    if facts.open_recovery != "--resume" or facts.open_repair:
        return []
    blocking = (*_BLOCK_A_RECOVERY, *(_BLOCK_A_START if facts.revision else ()))
    obstacles = [fault for fault in faults if fault.rule.cause in blocking]
    if api_server.is_started_in_vain(facts):  # Ignore API server faults if the recovery has not started it yet.
        obstacles += filter(_blocks_api_server, faults)
    return obstacles


def _blocks_api_server(fault: ProvenFault) -> bool:
    is_proven = fault.role in (Role.CAUSE, Role.SYMPTOM)
    return is_proven and (fault.link is Link.API_SERVER or fault.rule in (tls.expired, tls.wrong))


def _by_chain(
    faults: Sequence[ProvenFault], findings: tuple[Finding, ...], facts: Facts, *, checks_members: bool
) -> Diagnosis:
    unexplained = None
    # The diagnostic rules found at most slowness, so check for an outage that none of the rules covers.
    if all(fault.role is Role.DELAY for fault in faults):
        unexplained = _of_error_without_rule(findings)
        if unexplained is None and checks_members:
            unexplained = next(_unhealthy_clusters(findings, facts), None)
    others = [unexplained.fault] if unexplained is not None and unexplained.fault is not None else []
    cause = find_cause([*faults, *others])
    if isinstance(cause, ProvenFault):
        return _by_rule(cause, findings, facts)
    return unexplained or _without_cause(findings, facts)


def _of_error_without_rule(findings: tuple[Finding, ...]) -> Diagnosis | None:
    """Return a diagnosis for the most important error that no rule covers, if any. These errors, such as a corrupt
    backup, do not block requests.
    """
    worst = max(findings, key=_importance, default=None)
    if worst is None or worst.severity is not Severity.ERROR:
        return None
    diagnosis = Diagnosis(worst.code, worst.sentence, findings, fault=Fault(link=Link.HOST, role=Role.RISK))
    return _advised(diagnosis, Decision(worst.remedy, _explain(worst)), {worst.code})


def _without_cause(findings: tuple[Finding, ...], facts: Facts) -> Diagnosis:
    warning = main_warning(findings)
    unhealthy = next(_unhealthy_clusters(findings, facts), None)
    if unhealthy is not None and unhealthy.proof is not None:
        summary = f"These checks did not find a cause, but {unhealthy.proof.evidence}."
    elif facts.stored is not None and not _has_verdict(facts):
        summary = "No errors were found in the files. doctor did not check whether etcd is running."
    elif facts.own_answer is not None and facts.own_answer.is_proxy:
        summary = (
            "etcd is accepting requests through this proxy, but doctor cannot check individual members through a "
            "proxy. To check them, pass their addresses to --endpoints."
        )
    else:
        summary = all_clear(findings)
    return Diagnosis(NONE, summary, findings, next_command=_against(warning, facts) if warning else NO_COMMAND)


def _against(warning: Finding, facts: Facts) -> Command:
    if warning.code == CLOCK_UNSYNCHRONIZED.code and facts.services is ServiceManager.SYSTEMD:
        return suggest(ROUTINE, "sudo timedatectl set-ntp true")
    return _explain(warning)


def all_clear(findings: Sequence[Finding]) -> str:
    """Return the summary for a healthy cluster. It mentions any warnings, or otherwise any recent problems, instead of
    reporting "No problems found", although past problems never justify a recovery.
    """
    if main_warning(findings) is not None:
        return _ONLY_WARNINGS
    if any(finding.code == RECENT_STALL.code for finding in findings):
        return "etcd is accepting requests, but had problems recently."
    return _ALL_CLEAR


def main_warning(findings: Iterable[Finding]) -> Finding | None:
    """Return the most important warning, or None if there are no warnings."""
    return max((finding for finding in findings if finding.severity is Severity.WARNING), key=_importance, default=None)


def healthy_subjects(checks: Collection[Check], facts: Facts) -> tuple[str, ...]:
    """Return the common causes of problems (disk space, quota, certificates, clock) that were checked and produced no findings."""
    suspects = (
        ("disk space", disk.space, bool(facts.disks)),
        ("quota", quota.quota, quota.is_known(facts)),
        ("certificates", tls.certificates, bool(facts.certificates)),
        ("clock", tls.clock, facts.data_dir is not None and facts.clock is not None and facts.clock.is_synchronized),
    )
    return tuple(
        name for name, check, is_seen in suspects if is_seen and check in checks and not run_checks([check], facts)
    )


def _importance(finding: Finding) -> tuple[Severity, bool, bool]:
    return finding.severity, finding.code == KEYS_GONE.code, finding.code != MODE_TOO_OPEN.code


def _explain(finding: Finding) -> Command:
    return suggest(OWN, "backstay explain {}", finding.code)


def _has_verdict(facts: Facts) -> bool:
    """Check whether the facts are sufficient to assess the cluster's health, which is not possible from files alone."""
    return facts.installation is not None or facts.live is not None


def _unhealthy_clusters(findings: tuple[Finding, ...], facts: Facts) -> Iterator[Diagnosis]:
    """Yield a diagnosis for each etcd on this host that is assessed as unhealthy even though no rule found a cause."""

    def answer(cause: str, summary: str, proof: Finding, given: Decision) -> Diagnosis:
        is_late = cause == UNKNOWN and proof.severity is Severity.WARNING and _are_all_up(facts)
        fault = Fault(link=Link.QUORUM, role=Role.TIMEOUT if is_late else Role.SYMPTOM)
        diagnosis = Diagnosis(cause, summary, tuple(dict.fromkeys((proof, *findings))), proof, fault=fault)
        return _advised(diagnosis, given, {proof.code})

    if _has_verdict(facts) and (severity := _severity_of(verdict := decide(state := state_of(facts)))) is not None:
        links = describe_links(state.members)
        evidence = ": ".join(filter(None, (describe(verdict), links)))
        found = replace(NOT_HEALTHY.at("the cluster", evidence), severity=severity)
        task = advice(
            "{}compare the etcd member list with the members that are actually running",
            recovery.doctor_first(facts),
        )
        if links:
            yield answer(
                found.code,
                "A member cannot connect to one of its peers",
                found,
                Decision(OPEN_THE_PORTS, network.show_firewall()),
            )
        elif doubled := next((one for one in findings if one.code == MEMBER_DOUBLED.code), None):
            yield answer(
                doubled.code,
                "The member list contains a duplicate member",
                doubled,
                Decision(doubled.remedy, _MEMBER_LIST),
            )
        else:
            yield answer(UNKNOWN, UNKNOWN, found, Decision(task, _MEMBER_LIST))
    for other in () if isinstance(facts.other_etcds, Unknown) else facts.other_etcds:
        # This is only a warning because the other etcd may have been stopped intentionally.
        if _severity_of(other.verdict) is not None:
            found = NOT_HEALTHY.at(f"etcd with data in {other.installation.data_dir}", describe(other.verdict))
            found, given = replace(found, severity=Severity.WARNING), recovery.examine_other_etcd(other.installation)
            yield answer(found.code, "Another etcd on this host is unhealthy", found, given)


def _are_all_up(facts: Facts) -> bool:
    """Check whether all members respond and have a leader. If they do, a member that was reported as unhealthy was only
    slow to respond.
    """
    return facts.live is not None and len(facts.vitals) >= len(facts.live.members)


def _severity_of(verdict: verdicts.Verdict) -> Severity | None:
    """Return the severity of a cluster health assessment, or None if the cluster is healthy."""
    match verdict:
        case verdicts.Healthy():
            return None
        case verdicts.Start(otherwise=verdicts.Healthy()):
            return Severity.WARNING  # The missing members may just be unreachable from this host.
        case verdicts.Start() | verdicts.Finish() | verdicts.Repair() | verdicts.Reconnect() | verdicts.Refusing():
            return Severity.ERROR
        case verdicts.Choose() | verdicts.Join() | verdicts.Bootstrap() | verdicts.Stranger():
            return Severity.ERROR
        case verdicts.NeedsKey() | verdicts.NoSource():
            return Severity.ERROR
        case _:
            assert_never(verdict)


def repair_for(diagnosis: Diagnosis, facts: Facts, *, cause: str, is_unattended: bool) -> Repair | None:
    """Return the repair that `--fix` should apply, or None.

    An unattended run is limited to safe repairs unless the user specified `--cause`. With that option, only the repair
    for the specified cause is considered.
    """
    own = diagnosis.repair
    # No other member can join until this member's address is fixed, so allow that repair even if the address is not the
    # root cause.
    if cause == members.default_address.cause != diagnosis.cause:
        return members.address_repair(facts)
    if cause:
        return own if cause == diagnosis.cause else None
    if own is not None and not own.is_safe and not is_unattended:
        return own
    codes = {finding.code for finding in diagnosis.findings}
    is_over_quota = codes & {QUOTA_EXCEEDED.code, ALARM_NOSPACE.code} and DISK_FULL.code not in codes
    safe = [
        quota.free_space(facts) if is_over_quota else None,
        disk.close_modes(facts) if MODE_TOO_OPEN.code in codes else None,
    ]
    found = [repair for repair in safe if repair is not None]
    steps = tuple(step for repair in found for step in repair.steps)
    return replace(found[0], title=", and ".join(repair.title for repair in found), steps=steps) if found else None


def _by_rule(fault: ProvenFault, findings: tuple[Finding, ...], facts: Facts) -> Diagnosis:
    rule = fault.rule
    proof = fault.proof
    kind = next(kind for kind in rule.proven_by if kind.code == proof.code)
    summary = rule.summary(facts) if rule.summary is not None else kind.headline
    if facts.open_recovery == "--resume" and rule is not installation.recovery_open:
        summary += advice(". Afterwards, run `sudo backstay recover --resume`")
    # Copy the fault without its reference to the rule, so that it can be sent to another host.
    place = Fault(link=fault.link, role=fault.role, rank=fault.rank)
    diagnosis = Diagnosis(rule.cause, summary, findings, proof, fault=place)
    explained = {kind.code for kind in (*rule.proven_by, *rule.needs, *rule.explains)} | CONSEQUENCES
    try:
        given = recovery.checked(rule.advise(facts, proof), facts)
    except (OSError, ValueError) as problem:
        # A file that the repair would change is missing or not accessible to this user.
        given = Decision(proof.remedy, unknown=Unknown("whether doctor can repair this", str(problem)))
    return _advised(diagnosis, given, explained & {finding.code for finding in findings})


def _of_upgrade(findings: tuple[Finding, ...], facts: Facts) -> Diagnosis:
    refused = [finding for finding in findings if finding.severity is Severity.ERROR]
    if not refused and findings and findings[0].code == RELEASE_DEFECT.code:
        risk = f"Install a newer patch release before upgrading to etcd {facts.upgrade_to}"
        return Diagnosis(findings[0].code, risk, findings, findings[0], decision=findings[0].remedy)
    if not refused and findings:
        unknown = f"Could not check whether etcd {facts.upgrade_to} will start on this host"
        return Diagnosis(CHECK_NOT_RUN.code, unknown, findings, findings[0], decision=findings[0].remedy)
    if not refused:
        others = " Check the other members too, because each has its own WAL." if facts.peers else ""
        return Diagnosis(NONE, f"No problems were found that would block etcd {facts.upgrade_to}.{others}", findings)
    harm = "bring back removed members" if refused[0].code == MEMBERS_KEPT.code else "not start on this host"
    return Diagnosis(
        "upgrade-refused",
        f"etcd {facts.upgrade_to} will {harm}",
        findings,
        refused[0],
        _explain(refused[0]),
        refused[0].remedy,
        explains=tuple(sorted({finding.code for finding in refused})),
    )


def _advised(diagnosis: Diagnosis, given: Advice, explained: set[str]) -> Diagnosis:
    """Add the advice to a diagnosis. The advice also replaces the generic remedy of each finding in `explained`,
    because those remedies might contradict the advice.
    """
    if isinstance(given, Unknown):
        diagnosis = replace(diagnosis, is_unfinished=not given.is_of_peers)
        given = Decision(
            f"check {given.what}, then run doctor again before making any changes", given.inspect_command, given
        )
    if isinstance(given, Repair):
        cause = options("--cause", [] if given.is_safe else [diagnosis.cause])
        fix = suggest(OWN, "sudo backstay doctor --fix{}{}", cause, Command(" --yes" if given.is_requested else ""))
        diagnosis = replace(diagnosis, next_command=fix, repair=given)
    elif isinstance(given, Command):
        diagnosis = replace(diagnosis, next_command=given)
    else:
        diagnosis = replace(diagnosis, next_command=given.inspect_command, decision=given.task)
        if (unknown := given.unknown) is not None:
            diagnosis = replace(diagnosis, own_summary=diagnosis.summary if unknown.is_of_peers else "")
            diagnosis = replace(
                diagnosis, summary=f"{diagnosis.summary}. Unknown: {unknown.what}; {unknown.why}", unknowns=(unknown,)
            )
    remedy = diagnosis.decision or advice("run `{}`", diagnosis.next_command.with_note(""))
    findings = (replace(found, remedy=remedy) if found.code in explained else found for found in diagnosis.findings)
    return replace(diagnosis, findings=tuple(findings), explains=tuple(sorted(explained)))
