"""Checks of the etcd installation on this host, including unfinished recoveries or repairs and anything that doctor
could not determine.
"""

from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.steps import Move, Repair, RestartUnit
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, READ_ONLY, Command, advice, options, suggest
from backstay.errors.unknown import Unknown, known
from backstay.findings.doctor_host import (
    CHECK_NOT_RUN,
    MANAGER_WAITS,
    NO_ETCD_HERE,
    NO_INSTALLATION,
    NOTHING_STARTS_ETCD,
    PERMISSION_MISSING,
    PKI_NOT_RESTORED,
    RECOVERY_OPEN,
    REPAIR_OPEN,
    SERVER_NOT_RUNNING,
    SEVERAL_INSTALLATIONS,
    UNIT_MASKED,
    UNIT_UNREADABLE,
)
from backstay.host.discovery import InstallationKind, docker, microk8s
from backstay.text.values import hex_id


@check("installation", "the installation and any unfinished recovery or repair")
def installation(facts: Facts) -> Iterator[Finding]:
    """Report the results of etcd discovery and any unfinished repair or recovery."""
    found, server = facts.discovery, facts.server
    if found is None:
        return
    yield from found.findings
    if facts.open_repair:
        yield REPAIR_OPEN.at("this host", facts.open_repair)
    if facts.open_recovery:
        go_on = suggest(OWN, "backstay recover {}", Command(facts.open_recovery))
        yield RECOVERY_OPEN.at("this host", f"run `{go_on}` to finish the recovery")
    if facts.is_pki_half_changed:
        yield replace(
            PKI_NOT_RESTORED.at("this host", "replacing the PKI keys was interrupted"), severity=Severity.ERROR
        )
    elif facts.lacks_saved_pki:
        yield PKI_NOT_RESTORED.at(
            "this host",
            "this host is not using the CA and the service account signing key that are stored in the backup",
        )
    if facts.unreadable and not facts.serves:
        yield PERMISSION_MISSING.at(
            "this host", f"permission denied when reading {', '.join(map(str, facts.unreadable))}"
        )
    if server is not None and not server.has_etcd:
        where = f" ({server.database})" if server.database is not None else ""
        yield NO_ETCD_HERE.at(server.program, f"this server stores its objects in {server.datastore}{where}")
    if len(here := [etcd for etcd in found.found if etcd.data_dir is not None]) > 1 and not found.is_selected:
        yield SEVERAL_INSTALLATIONS.at("this host", "; ".join(f"{etcd} with data in {etcd.data_dir}" for etcd in here))
    yield from _why_no_etcd(facts)


@check("masks", "whether the etcd unit is masked")
def masks(facts: Facts) -> Iterator[Finding]:
    """Report a masked etcd unit, but only if this host has etcd data and nothing else starts etcd."""
    has_starter = facts.kind not in (None, InstallationKind.SETTINGS_FILE) or facts.etcd_processes or facts.server_runs
    if facts.masked_unit is not None and (known(facts.other_stores) or facts.revision) and not has_starter:
        yield UNIT_MASKED.at(facts.masked_unit.name, "the unit is a symlink to /dev/null")


@check("probes", "anything that doctor could not determine")
def probes(facts: Facts) -> Iterator[Finding]:
    """Report the facts that are recorded as unknown. Each one is reported as a warning, so that doctor does not exit
    with status 0 in that case.
    """
    for unknown in facts.unknowns:
        remedy = (
            f"run `{unknown.inspect_command}`"
            if unknown.inspect_command
            else advice("run `sudo backstay doctor` again")
        )
        yield replace(CHECK_NOT_RUN.at(unknown.what, unknown.why, remedy=remedy), severity=Severity.WARNING)


def _why_no_etcd(facts: Facts) -> Iterator[Finding]:
    found, server, stores = facts.discovery, facts.server, known(facts.other_stores)
    assert found is not None
    is_silent = not facts.etcd_processes and facts.own_answer is None
    has_no_starter = facts.installation is None or (service.has_no_service(facts) and is_silent)
    units = [finding for finding in found.findings if finding.subject.endswith(".service")]
    if server is not None:
        if not facts.server_runs and (found.chosen is None or not server.has_etcd):
            yield SERVER_NOT_RUNNING.at(server.program, f"no process is running; the systemd unit is {server.unit}")
    elif (managers := found.pods_running("etcd-manager")) and not facts.etcd_processes:
        yield MANAGER_WAITS.at(str(managers[0].path), "etcd is not running")
    elif units and has_no_starter and not facts.unreadable:
        yield UNIT_UNREADABLE.at(units[0].subject, units[0].evidence)
    elif stores and facts.data_dir is None and is_silent and not _uses_other_hosts(facts):
        yield NOTHING_STARTS_ETCD.at(str(stores[0].directory), f"contains etcd data at revision {stores[0].revision}")
    elif found.has_dqlite and facts.live is None:
        yield NO_INSTALLATION.at("MicroK8s", microk8s.WHY, remedy=microk8s.NEXT_STEP)
    elif found.cluster_node and facts.live is None:
        why, next_step = docker.hint_about_node(found.cluster_node)
        yield NO_INSTALLATION.at("this host", why, remedy=next_step)
    elif found.chosen is None and facts.live is None:
        yield NO_INSTALLATION.at(
            "this host", "no etcd manifest, unit or data was found, and there is no response on port 2379"
        )


def _uses_other_hosts(facts: Facts) -> bool:
    here = {*facts.addresses, "127.0.0.1", "localhost"}
    return facts.live is not None and here.isdisjoint(health.endpoint.host for health in facts.live.healths)


@rule(Link.HOST, "repair-open", REPAIR_OPEN, role=Role.URGENT)
def repair_open(facts: Facts, proof: Finding) -> Advice:
    """Suggest the command that finishes the interrupted repair."""
    return suggest(OWN, "sudo backstay doctor --fix --cause repair-open", note="use --undo to undo it instead")


def _role_of_pki(facts: Facts, proof: Finding) -> Role:
    """Treat an unfinished replacement of the cluster's certificates as urgent, so that it is reported first. It could
    otherwise be diagnosed as invalid certificates, and the repair for that diagnosis would do harm.
    """
    return Role.URGENT if facts.is_pki_half_changed else Role.RISK


@rule(Link.KUBECTL, PKI_NOT_RESTORED.code, PKI_NOT_RESTORED, role=_role_of_pki)
def pki_not_restored(facts: Facts, proof: Finding) -> Advice:
    """Suggest restoring the backed-up PKI keys on all hosts at once."""
    if hosts := recovery.all_hosts(facts):
        return suggest(OWN, "backstay recover --hosts {} --pki restore", hosts)
    return suggest(OWN, "sudo backstay recover --pki restore")


@rule(Link.HOST, "recovery-open", RECOVERY_OPEN, role=Role.URGENT)
def recovery_open(facts: Facts, proof: Finding) -> Advice:
    """Suggest how to finish an interrupted recovery. If this host's etcd was stopped so that it can join the recovered
    cluster, the advice depends on the state of the other hosts.
    """
    if facts.open_recovery == "--stand-by":
        return suggest(
            OWN, "sudo backstay recover --stand-by", note="the join has failed permanently; this command aborts it"
        )
    if "--join" not in facts.open_recovery:
        return suggest(OWN, "sudo backstay recover {}", Command(facts.open_recovery))
    if facts.serving_peers:
        peer = facts.serving_peers[0]
        if peer.ids and facts.identity.node_id and facts.identity.node_id not in peer.ids:
            # The peer does not list this member, so the peer is no longer part of the old cluster. Suggest joining its
            # new cluster.
            return suggest(OWN, "sudo backstay recover --join {} --founder {}", peer.url, hex_id(min(peer.ids)))
        return recovery.restore(facts)
    alone = suggest(OWN, "sudo backstay recover{}", options("--gone", [peer.name for peer in facts.peers]))
    task = advice(
        "this host was stopped so that it can join a recovered cluster. Run the --join command that was printed when "
        "you recovered the first host. If all other hosts are lost, run `{}` instead. To cancel and restart etcd "
        "with its existing data, run `sudo backstay recover --rollback`",
        alone,
    )
    return Decision(task, suggest(OWN, "sudo backstay recover --look"))


@rule(Link.PROCESS, "etcd-not-running", UNIT_MASKED, explains=(NOTHING_STARTS_ETCD, NO_INSTALLATION))
def masked(facts: Facts, proof: Finding) -> Advice:
    """Unmask the etcd unit by renaming its symlink, and restart the unit. systemd ignores a symlink whose name is not a
    valid unit name.
    """
    assert facts.masked_unit is not None
    move = Move.aside(facts.masked_unit, facts.masked_unit.with_name(f".{facts.masked_unit.name}.mask"))
    return Repair("unmask the etcd unit", (move, RestartUnit(facts.masked_unit.name)))


@rule(Link.PROCESS, "no-installation", NO_INSTALLATION)
def no_installation(facts: Facts, proof: Finding) -> Advice:
    """Refer the problem to the operator, because doctor cannot determine where etcd runs."""
    return Decision(proof.remedy)


@rule(Link.PROCESS, "nothing-starts-etcd", NOTHING_STARTS_ETCD)
def nothing_starts_etcd(facts: Facts, proof: Finding) -> Advice:
    """Refer the problem to the operator, because doctor cannot determine how etcd was installed."""
    return Decision(proof.remedy, suggest(OWN, "sudo backstay doctor --data-dir {}", proof.subject))


@rule(Link.PROCESS, "settings-wrong", UNIT_UNREADABLE)
def unit_unreadable(facts: Facts, proof: Finding) -> Advice:
    """Suggest inspecting the systemd unit file that could not be read."""
    return Decision(proof.remedy, suggest(READ_ONLY, "sudo cat -n {}", proof.subject))


@rule(Link.PROCESS, "no-access", PERMISSION_MISSING)
def permission_missing(facts: Facts, proof: Finding) -> Advice:
    """Suggest running doctor again as root."""
    return service.DOCTOR


@rule(Link.PROCESS, "server-not-running", SERVER_NOT_RUNNING, role=Role.SYMPTOM)
def server_not_running(facts: Facts, proof: Finding) -> Advice:
    """Suggest starting k3s or RKE2, unless its data might be in another directory. Starting it without its data would
    create a new cluster.
    """
    return facts.other_stores if isinstance(facts.other_stores, Unknown) else service.start_etcd(facts)


manager_waits = manual(
    Link.PROCESS,
    "manager-waits",
    MANAGER_WAITS,
    inspect_command=lambda facts: suggest(READ_ONLY, "sudo tail -n 50 /var/log/etcd.log"),
)
