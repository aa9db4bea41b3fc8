"""Which etcd this host has, what doctor could not find out about it, and whether a recovery or a repair is unfinished."""

from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.steps import Move, Repair, RestartUnit
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import OWN, READ_ONLY, Command, advice, options, suggest
from backstay.errors.unknown import Unknown, known
from backstay.host.discovery import InstallationKind, docker, microk8s
from backstay.text.values import hex_id

CHECK_NOT_RUN = declare(
    "check-not-run",
    Severity.NOTE,
    "doctor has skipped a check, because it could not read a file or reach a server that the check needs.",
    "run `sudo backstay doctor` on the host where etcd runs; if etcd's data is in an unusual directory, add "
    "--data-dir DIR",
)
NO_INSTALLATION = declare(
    "no-installation",
    Severity.ERROR,
    "No etcd was found in the usual places of this host. It may run on another host, or somebody may have moved its manifest "
    "away.",
    "run doctor on the host where etcd runs; or add --endpoints URL for a running etcd, --data-dir DIR for its data, or "
    "--snapshot FILE for a backup",
)
MANAGER_WAITS = declare(
    "manager-waits",
    Severity.ERROR,
    "The etcd-manager of kops has not started etcd yet.",
    "read the end of /var/log/etcd.log: etcd-manager may be waiting for its volume, for the other hosts, or for a command to "
    "restore a backup",
)
NOTHING_STARTS_ETCD = declare(
    "nothing-starts-etcd",
    Severity.ERROR,
    "Nothing on this host starts etcd: its container, systemd unit or manifest is gone. Its data still exists.",
    "copy the data directory first, because an installer may delete it; then install etcd again with the original installer of "
    "this cluster, and specify the same data directory",
)
UNIT_UNREADABLE = declare(
    "unit-unreadable",
    Severity.ERROR,
    "systemd cannot start etcd, because etcd's unit has a mistake, or names a file that does not exist.",
    "create the missing file, or correct the unit; then run `sudo systemctl daemon-reload`, and start etcd",
)
SEVERAL_INSTALLATIONS = declare(
    "several-installations",
    Severity.WARNING,
    "This host has more than one etcd or data directory. If you repair the wrong one, you can lose data.",
    "run doctor with --data-dir DIR, where DIR is the data directory of the etcd that you mean; --etcd-servers in the API "
    "server's manifest shows which etcd Kubernetes uses",
)
NO_ETCD_HERE = declare(
    "no-etcd-here",
    Severity.NOTE,
    "This k3s or RKE2 server stores its Kubernetes objects in another database or on other hosts, so there is no etcd to check "
    "here.",
    "back up that database; if it is SQLite, stop the server and copy `server/db` and `server/token` from the "
    "server's data directory",
)
SERVER_NOT_RUNNING = declare(
    "server-not-running",
    Severity.ERROR,
    "The k3s or RKE2 server of this host does not run.",
    "start the server with `sudo systemctl start UNIT`, where UNIT is its systemd unit; if it exits again, `sudo journalctl -u "
    "UNIT` shows why",
)
PERMISSION_MISSING = declare(
    "permission-missing",
    Severity.WARNING,
    "This user has no permission to read etcd's settings or data, so doctor cannot check them.",
    "run `sudo backstay doctor`",
)
UNIT_MASKED = declare(
    "unit-masked",
    Severity.ERROR,
    "systemd does not start etcd, because somebody has masked etcd's unit. etcd's data still exists.",
    "if this unit should run etcd, remove the mask with `sudo backstay doctor --fix`",
)
RECOVERY_OPEN = declare(
    "recovery-open",
    Severity.ERROR,
    "A recovery of this host was started with `backstay recover`, but is not finished. It may have moved manifests or "
    "data.",
    "to finish an interrupted recovery, run `sudo backstay recover --resume`. To undo it, or to finish an interrupted rollback, "
    "run `sudo backstay recover --rollback`. If this host only waits after --stand-by, continue the recovery on the other "
    "hosts",
)
PKI_NOT_RESTORED = declare(
    "pki-not-restored",
    Severity.WARNING,
    "The recovered cluster runs with other keys than it had, so its nodes and users are locked out. A new installation has "
    "made these keys, and the recovery has left them in place.",
    "`sudo backstay recover --pki restore` puts the saved keys back. If all nodes and users have the new ones, add this code to "
    "`accept_warnings` instead",
)
REPAIR_OPEN = declare(
    "repair-open",
    Severity.ERROR,
    "A repair of this host was started with `backstay doctor --fix`, but is not finished.",
    "`sudo backstay doctor --fix` finishes the repair; `sudo backstay doctor --undo` takes it back",
)


@check("installation", "the installation, and an unfinished recovery or repair")
def installation(facts: Facts) -> Iterator[Finding]:
    """Report what the search for an etcd has found."""
    found, server = facts.discovery, facts.server
    if found is None:
        return
    yield from found.findings
    if facts.open_repair:
        yield REPAIR_OPEN.at("this host", facts.open_repair)
    if facts.open_recovery:
        go_on = suggest(OWN, "backstay recover {}", Command(facts.open_recovery))
        yield RECOVERY_OPEN.at("this host", f"`{go_on}` finishes the recovery")
    if facts.is_pki_half_changed:
        yield replace(
            PKI_NOT_RESTORED.at("this host", "the change of its keys was interrupted"), severity=Severity.ERROR
        )
    elif facts.lacks_saved_pki:
        yield PKI_NOT_RESTORED.at("this host", "it does not have the CA and the key for tokens of the backup")
    if facts.unreadable and not facts.serves:
        yield PERMISSION_MISSING.at("this host", f"no permission to read {', '.join(map(str, facts.unreadable))}")
    if server is not None and not server.has_etcd:
        where = f" ({server.database})" if server.database is not None else ""
        yield NO_ETCD_HERE.at(server.program, f"this server stores its objects in {server.datastore}{where}")
    if len(here := [etcd for etcd in found.found if etcd.data_dir is not None]) > 1 and not found.is_selected:
        yield SEVERAL_INSTALLATIONS.at(
            "this host", "; ".join(f"{etcd} with its data in {etcd.data_dir}" for etcd in here)
        )
    yield from _why_no_etcd(facts)


@check("masks", "a masked unit of etcd")
def masks(facts: Facts) -> Iterator[Finding]:
    """A finding only if this host has data of etcd, and nothing else that starts etcd."""
    has_starter = facts.kind not in (None, InstallationKind.SETTINGS_FILE) or facts.etcd_processes or facts.server_runs
    if facts.masked_unit is not None and (known(facts.other_stores) or facts.revision) and not has_starter:
        yield UNIT_MASKED.at(facts.masked_unit.name, "the unit is a link to /dev/null")


@check("probes", "what doctor could not find out")
def probes(facts: Facts) -> Iterator[Finding]:
    """These are warnings, because the exit status 0 means that doctor has looked at everything."""
    for unknown in facts.unknowns:
        remedy = f"run `{unknown.look}`" if unknown.look else advice("run `sudo backstay doctor` again")
        yield replace(CHECK_NOT_RUN.at(unknown.what, unknown.why, remedy=remedy), severity=Severity.WARNING)


def _why_no_etcd(facts: Facts) -> Iterator[Finding]:
    found, server, stores = facts.discovery, facts.server, known(facts.other_stores)
    assert found is not None
    is_silent = not facts.etcd_processes and facts.own_answer is None
    has_no_starter = facts.installation is None or (service.has_no_service(facts) and is_silent)
    units = [finding for finding in found.findings if finding.subject.endswith(".service")]
    if server is not None:
        if not facts.server_runs and (found.chosen is None or not server.has_etcd):
            yield SERVER_NOT_RUNNING.at(server.program, f"no process runs; the systemd unit is {server.unit}")
    elif (managers := found.pods_running("etcd-manager")) and not facts.etcd_processes:
        yield MANAGER_WAITS.at(str(managers[0].path), "etcd does not run")
    elif units and has_no_starter and not facts.unreadable:
        yield UNIT_UNREADABLE.at(units[0].subject, units[0].evidence)
    elif stores and facts.data_dir is None and is_silent and not _uses_other_hosts(facts):
        yield NOTHING_STARTS_ETCD.at(
            str(stores[0].directory), f"the data of an etcd is here, at revision {stores[0].revision}"
        )
    elif found.has_dqlite and facts.live is None:
        yield NO_INSTALLATION.at("MicroK8s", microk8s.WHY, remedy=microk8s.NEXT_STEP)
    elif found.cluster_node and facts.live is None:
        why, next_step = docker.hint_about_node(found.cluster_node)
        yield NO_INSTALLATION.at("this host", why, remedy=next_step)
    elif found.chosen is None and facts.live is None:
        yield NO_INSTALLATION.at(
            "this host", "no manifest, unit or data of etcd was found, and nothing answers on port 2379"
        )


def _uses_other_hosts(facts: Facts) -> bool:
    here = {*facts.addresses, "127.0.0.1", "localhost"}
    return facts.live is not None and here.isdisjoint(health.endpoint.host for health in facts.live.healths)


@rule(Link.HOST, "repair-open", REPAIR_OPEN, role=Role.URGENT)
def repair_open(facts: Facts, proof: Finding) -> Advice:
    """Finish the repair."""
    return suggest(OWN, "sudo backstay doctor --fix --cause repair-open", note="--undo takes it back instead")


def _role_of_pki(facts: Facts, proof: Finding) -> Role:
    """Half changed files look like wrong certificates, whose repair would do harm."""
    return Role.URGENT if facts.is_pki_half_changed else Role.RISK


@rule(Link.KUBECTL, PKI_NOT_RESTORED.code, PKI_NOT_RESTORED, role=_role_of_pki)
def pki_not_restored(facts: Facts, proof: Finding) -> Advice:
    """Put the saved keys back, on all hosts at once."""
    if hosts := recovery.all_hosts(facts):
        return suggest(OWN, "backstay recover --hosts {} --pki restore", hosts)
    return suggest(OWN, "sudo backstay recover --pki restore")


@rule(Link.HOST, "recovery-open", RECOVERY_OPEN, role=Role.URGENT)
def recovery_open(facts: Facts, proof: Finding) -> Advice:
    """Finish the recovery. A host that stands by waits for a decision about the whole cluster."""
    if facts.open_recovery == "--stand-by":
        return suggest(
            OWN, "sudo backstay recover --stand-by", note="the join has failed for good; this command ends it"
        )
    if "--join" not in facts.open_recovery:
        return suggest(OWN, "sudo backstay recover {}", Command(facts.open_recovery))
    if facts.serving_peers:
        peer = facts.serving_peers[0]
        if (
            peer.ids and facts.identity.node_id and facts.identity.node_id not in peer.ids
        ):  # so it is not the old cluster
            return suggest(OWN, "sudo backstay recover --join {} --founder {}", peer.url, hex_id(min(peer.ids)))
        return recovery.restore(facts)
    alone = suggest(OWN, "sudo backstay recover{}", options("--gone", [peer.name for peer in facts.peers]))
    task = advice(
        "this host stands by: run the --join command from the report of the first recovered host; if no other host is left, "
        "run `{}`; `sudo backstay recover --rollback` starts etcd as it was",
        alone,
    )
    return Decision(task, suggest(OWN, "sudo backstay recover --look"))


@rule(Link.PROCESS, "etcd-not-running", UNIT_MASKED, explains=(NOTHING_STARTS_ETCD, NO_INSTALLATION))
def masked(facts: Facts, proof: Finding) -> Advice:
    """systemd ignores a link whose name is not that of a unit."""
    assert facts.masked_unit is not None
    move = Move.aside(facts.masked_unit, facts.masked_unit.with_name(f".{facts.masked_unit.name}.mask"))
    return Repair("remove the mask of etcd's unit", (move, RestartUnit(facts.masked_unit.name)))


@rule(Link.PROCESS, "no-installation", NO_INSTALLATION)
def no_installation(facts: Facts, proof: Finding) -> Advice:
    """Only a person knows where etcd runs."""
    return Decision(proof.remedy)


@rule(Link.PROCESS, "nothing-starts-etcd", NOTHING_STARTS_ETCD)
def nothing_starts_etcd(facts: Facts, proof: Finding) -> Advice:
    """Only a person knows how etcd was installed."""
    return Decision(proof.remedy, suggest(OWN, "sudo backstay doctor --data-dir {}", proof.subject))


@rule(Link.PROCESS, "settings-wrong", UNIT_UNREADABLE)
def unit_unreadable(facts: Facts, proof: Finding) -> Advice:
    """Show the unit."""
    return Decision(proof.remedy, suggest(READ_ONLY, "sudo cat -n {}", proof.subject))


@rule(Link.PROCESS, "no-access", PERMISSION_MISSING)
def permission_missing(facts: Facts, proof: Finding) -> Advice:
    """Root can read everything."""
    return service.DOCTOR


@rule(Link.PROCESS, "server-not-running", SERVER_NOT_RUNNING, role=Role.SYMPTOM)
def server_not_running(facts: Facts, proof: Finding) -> Advice:
    """Start k3s or RKE2, unless its data may be somewhere else: it would create a new cluster."""
    return facts.other_stores if isinstance(facts.other_stores, Unknown) else service.start_etcd(facts)


manager_waits = manual(
    Link.PROCESS,
    "manager-waits",
    MANAGER_WAITS,
    look=lambda facts: suggest(READ_ONLY, "sudo tail -n 50 /var/log/etcd.log"),
)
