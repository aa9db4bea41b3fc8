"""Checks of the etcd process: whether it is running and responding, and whether the host or its systemd unit prevents
it from working.
"""

import stat
from collections.abc import Callable, Iterator
from dataclasses import replace

from backstay import errors
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.steps import Repair, Resume, SetAccess
from backstay.doctor.rule import Advice, Decision, Rule, check, manual, rule
from backstay.doctor.subjects import data
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.errors.suggest import NO_COMMAND, OWN, READ_ONLY, Command, advice, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_host import (
    CONTAINER_UNUSABLE,
    CREDENTIALS_REFUSED,
    DATABASE_LOCKED,
    DEPENDENCY_FAILED,
    ETCD_NOT_LISTENING,
    ETCD_NOT_RUNNING,
    FEW_FILES,
    MEMORY_REFUSED,
    NOTICE_IGNORED,
    OUT_OF_MEMORY,
    PEER_CERTIFICATE_WRONG,
    PROCESS_STOPPED,
    PROCESSOR_UNSUPPORTED,
    PROGRAM_INCOMPATIBLE,
    PROGRAM_UNUSABLE,
    SERVICE_TYPE_WRONG,
    SOLVED,
    THREADS_REFUSED,
    UNIT_COMMAND_FAILED,
)
from backstay.host.discovery import InstallationKind
from backstay.host.discovery.urls import port_of
from backstay.host.logs import BEGINS, Log

FEWEST_FILES = 150
"""The number of file descriptors that etcd reserves for internal use."""
SUPPORTED = ("x86_64", "amd64", "aarch64", "arm64", "ppc64le", "s390x")
REFUSALS = (
    errors.EndpointTls,
    errors.AuthenticationFailed,
    errors.PermissionDenied,
    errors.CredentialsInvalid,
    errors.CredentialsUnreadable,
)


_SHARE_THE_NETWORK = (
    "configure etcd to use the host network: set `hostNetwork: true` in its manifest, and do not set PrivateNetwork= "
    "in its unit. If it is already configured that way, check the container runtime"
)


@check("processes", "processes, ports and responses")
def processes(facts: Facts) -> Iterator[Finding]:
    """Check whether etcd is running on this host, listening on its client port and responding."""
    healths = facts.live.healths if facts.live is not None else ()
    refusals = [(health, health.problem) for health in healths if isinstance(health.problem, REFUSALS)]
    for health, problem in refusals:
        if (
            isinstance(problem, errors.EndpointTls) and facts.own_answer is not None
        ):  # The local member accepts our certificates, so the fault is with the other member.
            yield PEER_CERTIFICATE_WRONG.at(health.endpoint.host, f"{health.endpoint}: {problem.why or problem.what}")
        else:
            yield CREDENTIALS_REFUSED.at(f"member {health.endpoint}", problem.why or problem.what)
    etcd, own = facts.installation, facts.etcd_processes
    if etcd is None or etcd.data_dir is None or etcd.kind is InstallationKind.STATEFULSET:
        return
    for process in (process for process in own if process.is_stopped):
        yield PROCESS_STOPPED.at(str(etcd), f"process {process.pid} is suspended (state T)")
    port, pids = port_of(etcd.endpoint), {None, *(process.pid for process in facts.processes)} - facts.strangers
    listens = any(listener.port == port and listener.pid in pids for listener in facts.listeners)
    if etcd.has_own_network:  # etcd has its own network namespace, so its sockets are not visible on the host.
        listens = facts.own_answer is not None or bool(refusals)
    is_silent = bool(healths) and facts.own_answer is None and not refusals
    if not own and not listens and not (facts.serves and not port):
        yield ETCD_NOT_RUNNING.at(str(etcd), f"no etcd process is running and nothing is listening on port {port}")
    elif own and (is_silent or not (listens or facts.serves)):
        why = "is not responding to doctor" if listens or etcd.has_own_network else f"is not listening on port {port}"
        found = ETCD_NOT_LISTENING.at(str(etcd), f"process {own[0].pid} is running but {why}")
        if own[0].has_other_network and etcd.uses_host_network:
            evidence = f"process {own[0].pid} is not running in the host network namespace"
            found = ETCD_NOT_LISTENING.at(str(etcd), evidence, remedy=_SHARE_THE_NETWORK)
        # An etcd that is listening may be healthy, because a firewall may be blocking only doctor's connection.
        # Downgrade the finding to a warning in that case, unless the log shows that etcd has not finished starting.
        is_proven = not listens or any(map(BEGINS.search, facts.lines))
        yield found if is_proven else replace(found, severity=Severity.WARNING)


@check("machine", "binary, CPU architecture, file descriptors and locks")
def machine(facts: Facts) -> Iterator[Finding]:
    """Report problems with the host or the systemd unit that prevent etcd from starting, or that will cause systemd to
    terminate it.
    """
    if (etcd := facts.installation) is None:
        return
    # systemd can terminate a healthy etcd when the unit's start timeout expires. `Type=oneshot` is an exception because
    # it has no start timeout by default.
    is_endangered = not facts.serves or (facts.is_start_pending and etcd.service_type != "oneshot")
    if is_endangered and etcd.service_type in ("forking", "oneshot", "dbus"):
        yield SERVICE_TYPE_WRONG.at(str(etcd.found_in), f"Type={etcd.service_type}")
    if facts.serves:
        return
    if etcd.start_problem:
        yield CONTAINER_UNUSABLE.at(f"container {etcd.container}", etcd.start_problem)
    elif facts.program_problem:
        yield PROGRAM_UNUSABLE.at(str(etcd.program or etcd.found_in), facts.program_problem)
    if facts.machine and facts.machine not in SUPPORTED and "unsupported-arch" not in etcd.flags:
        yield PROCESSOR_UNSUPPORTED.at("this host", f"the CPU architecture is {facts.machine}")
    if (limit := etcd.open_files.partition(":")[0]).isdigit() and int(limit) <= FEWEST_FILES:
        yield FEW_FILES.at(str(etcd.found_in), f"LimitNOFILE={etcd.open_files}")
    for holder in (process for process in facts.processes if facts.lock and process.pid == facts.lock.pid):
        if holder not in facts.etcd_processes or (facts.lock and facts.lock.waiting):
            who = f"process {holder.pid} ({holder.name}) holds a lock on this file"
            yield DATABASE_LOCKED.at(f"{facts.data_dir}/member/snap/db", who)


def _why_down(facts: Facts) -> str:
    """Return the summary for an etcd that is not running when no rule has identified the cause. The summary may include
    etcd's last error.
    """
    if facts.is_pod and not facts.kubelet_runs:
        return "etcd is not running because the kubelet is not running"
    if service.has_no_service(facts):
        return "etcd is not running, and no unit or manifest was found to start it"
    if not isinstance(facts.log, Log):
        return (
            f"etcd is not running. Its log {'was not found' if facts.log is None else 'is unreadable'}, so the reason "
            "is unknown"
        )
    if error := facts.log.last_error:
        return f"etcd is not running, and doctor could not determine why. Last error: {error}"
    if not facts.log.lines and not facts.log.has_served:
        return "etcd is not running, and its log is empty"
    return "etcd is not running, and its log contains no errors"


@rule(Link.PROCESS, "etcd-not-running", ETCD_NOT_RUNNING, role=Role.SYMPTOM, summary=_why_down)
def not_running(facts: Facts, proof: Finding) -> Advice:
    """Suggest starting etcd, unless doctor could not check its data."""
    return facts.stored if isinstance(facts.stored, Unknown) else service.start_etcd(facts)


@rule(Link.PROCESS, "etcd-not-running", SOLVED, role=Role.SYMPTOM, needs=(ETCD_NOT_RUNNING,))
def solved(facts: Facts, proof: Finding) -> Advice:
    """Advise restarting etcd, unless doctor could not check its data."""
    return facts.stored if isinstance(facts.stored, Unknown) else service.restart(facts)


@rule(
    Link.PROCESS,
    "etcd-not-running",
    ETCD_NOT_LISTENING,
    role=Role.SYMPTOM,
    summary=lambda facts: "etcd is running but is not responding to doctor",
)
def not_listening(facts: Facts, proof: Finding) -> Advice:
    """Suggest reading etcd's log. etcd may still be starting or waiting for the other members."""
    problems = [health.problem for health in facts.live.healths if health.problem] if facts.live is not None else []
    why = (problems[0].why or problems[0].what) if problems else "doctor did not connect to it"
    unknown = Unknown("whether it is serving other clients", f"doctor's request failed: {why}" if problems else why)
    return Decision(proof.remedy, service.etcd_log(facts), unknown if proof.severity is not Severity.ERROR else None)


@rule(Link.PROCESS, "process-stopped", PROCESS_STOPPED)
def suspended(facts: Facts, proof: Finding) -> Advice:
    """Resume the suspended etcd processes."""
    return Repair("resume etcd", tuple(Resume(process.pid) for process in facts.etcd_processes if process.is_stopped))


@rule(Link.PROCESS, "settings-wrong", PROGRAM_UNUSABLE)
def program_unusable(facts: Facts, proof: Finding) -> Advice:
    """Make the etcd binary executable. A missing user, directory or binary must be fixed manually."""
    program = facts.installation.program if facts.installation is not None else None
    if program is None or facts.program_problem != "it is not executable":
        return service.by_hand(facts, proof)
    mode = stat.S_IMODE(program.stat().st_mode)
    return service.repair(facts, proof, "make the etcd binary executable", SetAccess.mode(program, mode, mode | 0o111))


@rule(Link.PROCESS, "settings-wrong", CONTAINER_UNUSABLE)
def container_unusable(facts: Facts, proof: Finding) -> Advice:
    """Copy the data out of the container first, because the operator will have to replace the container."""
    return data.rescue(facts) or service.by_hand(facts, proof)


def _unit_setting(kind: FindingKind, lines: Callable[[Facts], tuple[str, ...]]) -> Rule:
    """Return a rule whose repair adds a systemd drop-in to etcd's unit. Process settings in a drop-in do not affect an
    etcd that runs in a container.
    """

    def advise(facts: Facts, proof: Finding) -> Advice:
        if facts.installation is None or (facts.installation.image and kind is not NOTICE_IGNORED):
            return service.by_hand(facts, proof)
        title = f"set {' and '.join(lines(facts))} in the etcd unit"
        return service.repair(facts, proof, title, edit=lambda draft: draft.add_drop_in(kind.code, *lines(facts)))

    return Rule(Link.PROCESS, "settings-wrong", (kind,), advise)


def _accept_notice(facts: Facts) -> tuple[str, ...]:
    """Return the unit settings that fix etcd's readiness notification to systemd.

    Docker does not forward the notification, so a unit that runs etcd in Docker must not wait for it.
    """
    return ("Type=simple",) if facts.installation is not None and facts.installation.image else ("NotifyAccess=all",)


def _architecture(facts: Facts) -> tuple[str, ...]:
    """Return the systemd `Environment=` line that sets `ETCD_UNSUPPORTED_ARCH` to Go's name for the CPU architecture."""
    name = "arm" if facts.machine.startswith("arm") else "386" if facts.machine.endswith("86") else facts.machine
    return (f"Environment=ETCD_UNSUPPORTED_ARCH={name}",)


def _lock_holders(facts: Facts) -> Command:
    if facts.lock is not None:
        return suggest(READ_ONLY, "ps -fww -p {}", facts.lock.pid)
    return suggest(READ_ONLY, "sudo fuser -v {}/member/snap/db", facts.data_dir or ".")


few_files = _unit_setting(FEW_FILES, lambda facts: ("LimitNOFILE=65536",))
few_threads = _unit_setting(THREADS_REFUSED, lambda facts: ("TasksMax=infinity", "LimitNPROC=infinity"))
wrong_service_type = _unit_setting(SERVICE_TYPE_WRONG, lambda facts: ("Type=notify",))
notice_ignored = _unit_setting(NOTICE_IGNORED, _accept_notice)
unsupported_processor = _unit_setting(PROCESSOR_UNSUPPORTED, _architecture)
incompatible_program = Rule(Link.PROCESS, "settings-wrong", (PROGRAM_INCOMPATIBLE,), service.by_hand)
locked = manual(Link.PROCESS, "database-locked", DATABASE_LOCKED, inspect_command=_lock_holders)
out_of_memory = manual(
    Link.PROCESS, "out-of-memory", OUT_OF_MEMORY, inspect_command=lambda facts: suggest(READ_ONLY, "free -m")
)
memory_refused = manual(
    Link.PROCESS,
    "out-of-memory",
    MEMORY_REFUSED,
    inspect_command=lambda facts: suggest(READ_ONLY, "systemctl show -p LimitAS {}", service.unit_of(facts)),
)
dependency_failed = manual(
    Link.PROCESS,
    "etcd-not-running",
    DEPENDENCY_FAILED,
    inspect_command=lambda facts: suggest(READ_ONLY, "systemctl list-units --failed"),
)
command_failed = manual(
    Link.PROCESS,
    "etcd-not-running",
    UNIT_COMMAND_FAILED,
    inspect_command=lambda facts: suggest(
        READ_ONLY, "sudo systemctl status --no-pager --full {}", service.unit_of(facts)
    ),
)


@rule(Link.QUORUM, "no-access", CREDENTIALS_REFUSED, role=Role.SYMPTOM)
def credentials_refused(facts: Facts, proof: Finding) -> Advice:
    """Ask the operator for a password or different certificates. etcd's data files can still be read without either."""
    healths = facts.live.healths if facts.live is not None else ()
    unreadable = [health.problem for health in healths if isinstance(health.problem, errors.CredentialsUnreadable)]
    # The file is missing, so sudo would not help.
    if any(isinstance(problem.__cause__, FileNotFoundError) for problem in unreadable):
        return Decision("restore the missing file, or specify other credentials with --cacert, --cert and --key")
    if unreadable or facts.unreadable:
        return Decision(proof.remedy, service.DOCTOR)
    if not any(isinstance(health.problem, REFUSED_AND_ALIVE) for health in healths):
        inspect_command = service.etcd_log(facts) if facts.data_dir is not None else NO_COMMAND
        return Decision(
            "use --cacert, --cert and --key to specify certificates that etcd accepts; the etcd log shows why it "
            "rejected the current ones",
            inspect_command,
        )
    task = advice(
        "provide the password of an etcd user. If all passwords are lost, stop etcd and start a new cluster. Then "
        'copy all keys into the new cluster with `backstay restore-keys OLD-DATA-DIR --prefix ""`, which does not '
        "require a password"
    )
    return Decision(task, suggest(OWN, "sudo backstay doctor --user root"))
