"""Whether etcd runs on this host, listens on its client port, and answers."""

from __future__ import annotations

from collections.abc import Iterator

from backstay import errors
from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.doctor.kubelet_log import last_error_about_etcd
from backstay.doctor.supervisor import kubelet_runs
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.etcd.connection_options import Endpoint

ETCD_NOT_RUNNING = findings.declare(
    "etcd-not-running",
    Severity.ERROR,
    "etcd is installed on this host, but does not run.",
    "first repair what the other findings report; then start etcd (static pod: `sudo systemctl restart kubelet`; "
    "systemd: `sudo systemctl start etcd`)",
)
ETCD_NOT_LISTENING = findings.declare(
    "etcd-not-listening",
    Severity.ERROR,
    "etcd runs, but does not answer clients yet: it is still starting, or waits for the other members.",
    "wait a minute; if etcd still does not answer, read the end of its log",
)
POD_NOT_STARTED = findings.declare(
    "pod-not-started",
    Severity.ERROR,
    "The kubelet runs and etcd's manifest exists, but the kubelet has never started etcd's container.",
    "read `journalctl -u kubelet`: the image of etcd may be missing, or the container runtime may not run",
)
PROCESS_STOPPED = findings.declare(
    "process-stopped",
    Severity.ERROR,
    "A signal has suspended the process of etcd: the process still exists, but does nothing.",
    "resume the process with `sudo kill -CONT PID`",
)
MEMBER_UNREACHABLE = findings.declare(
    "member-unreachable",
    Severity.ERROR,
    "A member of etcd does not answer at its client address.",
    "run `sudo backstay doctor` on the host of this member; if etcd runs on that host, check the network and the "
    "firewall between the hosts",
)
NO_QUORUM = findings.declare(
    "no-quorum",
    Severity.ERROR,
    "etcd runs, but cannot read or write, because it has no leader. To elect a leader, more than half of all members "
    "must run and reach each other.",
    "start the other members first; only if their data is lost for good, recover the cluster with `sudo backstay "
    "recover --from SOURCE`, where SOURCE is the data directory of this member or a backup",
)
CREDENTIALS_REFUSED = findings.declare(
    "credentials-refused",
    Severity.ERROR,
    "etcd answers, but the TLS handshake or the login fails with the credentials that doctor uses.",
    "run `sudo backstay doctor`, because only root can read etcd's certificates; or name other credentials with "
    "--cacert, --cert and --key, or with --user",
)

_REFUSALS = (
    errors.EndpointTls,
    errors.AuthenticationFailed,
    errors.PermissionDenied,
    errors.CredentialsInvalid,
    errors.CredentialsUnreadable,
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check the processes, the ports on which they listen, and the answers of the members."""
    installation = facts.installation
    if installation is not None and installation.data_dir is not None:
        yield from _local_process(facts)
    if facts.live is None:
        return
    for health in facts.live.healths:
        if health.problem is None:
            continue
        why = health.problem.why or health.problem.what
        if isinstance(health.problem, _REFUSALS):
            yield CREDENTIALS_REFUSED.at(f"member {health.endpoint}", why)
        elif health.status is None:
            yield MEMBER_UNREACHABLE.at(f"member {health.endpoint}", why)
        elif not (health.status.is_learner and health.status.leader):  # the check `member_state` reports learners
            yield NO_QUORUM.at(f"member {health.endpoint}", why)


def _local_process(facts: Facts) -> Iterator[Finding]:
    assert facts.installation is not None
    for process in facts.etcd_processes:
        if process.is_stopped:
            yield PROCESS_STOPPED.at(str(facts.installation), f"process {process.pid} is suspended (state T)")
    port = Endpoint.parse(facts.installation.endpoint).port
    own = {process.pid for process in facts.etcd_processes}
    pids = {process.pid for process in facts.processes}
    known = pids - facts.strangers
    listening = [
        listener
        for listener in facts.listeners
        if listener.port == port and (listener.pid is None or listener.pid in known)
    ]
    if not own and not listening:
        yield ETCD_NOT_RUNNING.at(
            str(facts.installation), f"no process of etcd runs, and no program listens on port {port}"
        )
        if facts.start.has_no_container and kubelet_runs(facts):
            error = last_error_about_etcd(facts.start.kubelet_lines)
            more = f"; the kubelet's last error about etcd: {error}" if error else ""
            yield POD_NOT_STARTED.at(
                str(facts.installation), f"other pods have logs on this host, but etcd's pod has none{more}"
            )
    elif own and (not listening or _is_silent(facts)):
        why = "it does not answer yet" if listening else f"does not listen on port {port}"
        yield ETCD_NOT_LISTENING.at(str(facts.installation), f"process {min(own)} runs, but {why}")
        missing = [member.name for member in facts.others if not member.is_running]
        if 2 * len(missing) > len(facts.others):
            yield NO_QUORUM.at(str(facts.installation), f"etcd waits for {', '.join(missing)}")


def _is_silent(facts: Facts) -> bool:
    """Whether etcd does not answer. It opens its port first, but answers only when it has read its data and has a leader.

    doctor learns the addresses of the other members from this etcd. So if any member answers, this one does too.
    """
    if facts.live is None or facts.live.answers:
        return False
    problems = [health.problem for health in facts.live.healths]
    return bool(problems) and all(problem is not None and not isinstance(problem, _REFUSALS) for problem in problems)


CHECK = Check("processes", "processes, ports and answers", examine)
