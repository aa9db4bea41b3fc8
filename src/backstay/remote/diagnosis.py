"""`doctor --hosts`: each host examines itself, and one of their causes becomes the cause of the cluster.

A fault that a host can repair by itself comes first, because its repair loses nothing. What remains needs `recover --hosts`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay.doctor.checks import ALL
from backstay.doctor.diagnosis import NONE, diagnose, run_checks
from backstay.doctor.facts import Facts
from backstay.doctor.priority import RULES
from backstay.doctor.probes.gather import gather
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, Command, fragment, on_host, options, suggest, suggests
from backstay.host.discovery import discover
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.new_host import is_new
from backstay.remote.hosts import Hosts
from backstay.remote.login import Login
from backstay.remote.session import Session
from backstay.resolve.doctor_search import search_for
from backstay.text.values import hex_id

SERVES, RUNS, DOWN = "serves", "does not serve", "down"
API_SERVER_ONLY, EMPTY, UNKNOWN = "API server only", "empty host", "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class HostDiagnosis:
    """The row of one host. `members` are those that its etcd lists, and `cluster` is the id of that cluster.

    `next_command` is typed on that host, and `next_command_by_ssh` on the administrator's machine.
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
    """The title of what `doctor --fix` would do there."""
    needs_other_hosts: bool = False
    """Whether the advice of this host is a recovery, or a look at another host."""
    findings: tuple[Finding, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterDiagnosis:
    """One answer for all `hosts`. The other fields mean the same as in the answer for one host."""

    cause: str
    sentence: str
    decision: str = ""
    next_command: str = ""
    severity: Severity
    hosts: tuple[HostDiagnosis, ...]


def examine_host(
    session: Session, name: str, checks: tuple[str, ...], login: Login, data_dir: Path | None
) -> HostDiagnosis:
    """Runs on the host: `doctor` with these checks. Changes nothing."""
    host, environment = session.host, session.environment
    search = partial(search_for, login.settings(environment), data_dir, None, (), host, environment, selects=True)
    try:
        facts = gather(search, host, session.clock, session.watch())
    except BackstayError as problem:
        failure = _failure(name, problem)
        return replace(failure, state=EMPTY, needs_other_hosts=True) if is_new(discover(host.root)) else failure
    diagnosis = diagnose(run_checks([check for check in ALL if check.name in checks], facts), facts)
    state, command = _state_of(facts), diagnosis.next_command
    is_recovery = any(suggests(text, "recover") for text in (command, diagnosis.decision))
    own = facts.own_answer if state != API_SERVER_ONLY else None
    return HostDiagnosis(
        host=name,
        member=facts.installation.name if facts.installation and state != API_SERVER_ONLY else "",
        state=state,
        cluster=hex_id(own.cluster_id) if own else "",
        members=tuple(sorted(own.names)) if own else (),
        revision=facts.revision or None,
        cause=diagnosis.cause,
        sentence=replace(diagnosis, summary=diagnosis.own_summary or diagnosis.summary).sentence,
        severity=max((finding.severity for finding in diagnosis.findings), default=Severity.NOTE),
        decision=diagnosis.decision,
        next_command=command,
        next_command_by_ssh=command if command.is_remote or not command.with_note("") else on_host(name, command),
        repair=diagnosis.repair.title if diagnosis.repair is not None else "",
        needs_other_hosts=state == EMPTY or command.is_remote or is_recovery,
        findings=diagnosis.findings,
    )


def examine_all(
    hosts: Hosts, checks: tuple[str, ...], login: Login, data_dir: Path | None = None
) -> list[HostDiagnosis]:
    """Examine all hosts at once."""
    answers: Mapping[str, HostDiagnosis | BackstayError] = {
        **hosts.unreachable,
        **hosts.attempt(lambda host: host.call(examine_host, host.name, checks, login, data_dir)),
    }
    return [_failure(name, row) if isinstance(row := answers[name], BackstayError) else row for name in hosts.names]


def diagnose_cluster(
    hosts: Hosts, checks: tuple[str, ...], login: Login, data_dir: Path | None = None
) -> ClusterDiagnosis:
    """One answer for all hosts."""
    selection = fragment("{}{}", hosts.option, options("--data-dir", [data_dir] if data_dir else []))
    diagnosis = conclude(examine_all(hosts, checks, login, data_dir), selection)
    if diagnosis.severity is not Severity.ERROR and (skew := hosts.clock_problem()) is not None:
        return ClusterDiagnosis(
            cause=skew.kind.code,
            sentence=skew.what,
            decision=skew.next_step,
            severity=Severity.WARNING,
            hosts=diagnosis.hosts,
        )
    return diagnosis


def conclude(rows: Sequence[HostDiagnosis], hosts_option: Command) -> ClusterDiagnosis:
    """The answer for the cluster. Pure."""
    recover = suggest(OWN, "backstay recover {}", hosts_option)
    first = min(rows, key=_urgency)
    answer = partial(ClusterDiagnosis, severity=first.severity, hosts=tuple(rows))
    if sentence := describe_split(rows):
        return answer(cause="two-clusters", sentence=sentence, next_command=recover, severity=Severity.ERROR)
    if first.severity is Severity.NOTE and first.cause == NONE:
        return answer(cause=NONE, sentence=first.sentence)
    alike = [row.host for row in rows if (row.cause, row.severity) == (first.cause, first.severity)]
    answer = partial(answer, cause=first.cause, sentence=f"{', '.join(alike)}: {first.sentence}")
    if first.cause == "host-unreachable":
        decision = (
            f"boot each host that does not answer. If it is lost for good, run `{recover}{options('--gone', alike)}`"
        )
        return answer(decision=decision, next_command=on_host(first.host, suggest(OWN, "sudo backstay version")))
    if all(row.state == EMPTY for row in rows):
        return answer(decision=f"to rebuild a lost cluster on these hosts, run `{recover} --from REPO --identity KIT`")
    if first.repair:
        return answer(next_command=suggest(OWN, "backstay doctor {} --fix --cause {}", hosts_option, first.cause))
    if first.needs_other_hosts and (
        first.cause == "cluster-emptied" or any(row.state in (RUNS, DOWN, EMPTY) for row in rows)
    ):
        return answer(next_command=recover)
    return answer(decision=first.decision, next_command=first.next_command_by_ssh)


def describe_split(rows: Sequence[HostDiagnosis]) -> str:
    """A sentence if the hosts serve more than one cluster; otherwise empty."""
    serving = {(row.cluster, row.members): row.host for row in rows if row.state == SERVES and row.members}
    return f"{' and '.join(serving.values())} serve different clusters" if len(serving) > 1 else ""


def rank_of(cause: str) -> int:
    """A cause has a lower rank than its consequences."""
    causes = [rule.cause for rule in RULES]
    return causes.index(cause) if cause in causes else len(causes)


def _urgency(row: HostDiagnosis) -> tuple[int, ...]:
    """A host that can repair itself comes first. One that only misses another member comes after that member."""
    is_consequence = row.state in (API_SERVER_ONLY, SERVES) or row.cause == "member-unreachable"
    own = (not row.repair, is_consequence, row.needs_other_hosts, rank_of(row.cause), bool(row.decision))
    return -row.severity, row.state != UNKNOWN, *own


def _state_of(facts: Facts) -> str:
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
    )
