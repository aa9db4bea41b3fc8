"""Helpers that build advice involving the supervisor that runs etcd on this host: the kubelet, a systemd unit or
Docker. They are used by the modules in `subjects`.
"""

import re
from collections.abc import Callable
from pathlib import Path

from backstay.doctor.facts import ApiServerFacts, Facts
from backstay.doctor.repairs.settings import Changes, Draft
from backstay.doctor.repairs.steps import Repair, RestartContainer, RestartPod, RestartUnit, Step, WriteFile
from backstay.doctor.rule import Advice, Decision
from backstay.errors.findings import Finding
from backstay.errors.suggest import (
    NO_COMMAND,
    OWN,
    READ_ONLY,
    ROUTINE,
    Command,
    advice,
    arguments,
    fragment,
    on_host,
    suggest,
)
from backstay.errors.unknown import Unknown, known
from backstay.host import UnitState
from backstay.host.bootstrap_guard_manifest import EXISTING, STATE, is_guarded
from backstay.host.control_plane import API_SERVER, ETCD, KUBELET
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.logs import Log
from backstay.host.member.find import data_directories_of
from backstay.host.service_commands import ServiceManager, control, restart_changed, show_log

_POD_ADDRESS = re.compile(r"(?P<statefulset>[^.]+)-\d+\.[^.]+\.(?P<namespace>[^.]+)\.svc(\..*)?")
DOCTOR = suggest(OWN, "sudo backstay doctor")


def repair(
    facts: Facts,
    proof: Finding,
    title: str,
    *steps: Step,
    settings: Changes | None = None,
    edit: Callable[[Draft], bool] = lambda draft: True,
    keys_from: Path | None = None,
) -> Advice:
    """Build a repair that changes etcd's `settings`, applies `edit` to its files, runs `steps` and restarts etcd. If
    the files cannot be edited, return manual instructions instead.

    An etcd that has lost its data would create a new, empty cluster when restarted, so the repair then also sets
    `--initial-cluster-state=existing`. This is skipped if etcd may be starting for the first time, or if the repair
    gives it the data in the directory `keys_from`.
    """
    if isinstance(facts.stored, Unknown):
        return facts.stored
    etcd = facts.installation
    # A repair cannot start an etcd that is run manually.
    if etcd is None or (etcd.start_command and not etcd.process):
        return by_hand(facts, proof)
    # A missing WAL does not always mean data loss. If a multi-member cluster has never been backed up, it may not have
    # started yet.
    is_first_start = facts.is_new or (etcd.member_count > 1 and not facts.remembered_members)
    would_bootstrap = facts.has_no_log and not is_first_start and keys_from is None
    draft = Draft(facts.root, etcd)
    is_possible = edit(draft) and (not settings or draft.change(settings))
    is_possible = is_possible and (not would_bootstrap or draft.change({STATE: EXISTING}))
    steps = (*steps, *draft.steps)
    # Changing the settings makes Docker Compose recreate the container, which loses the data if the data directory is
    # not mounted from the host.
    loses_data = bool(etcd.container and draft.steps) and "data-dir" in etcd.unmounted
    if not is_possible or not steps or loses_data:
        return by_hand(facts, proof)
    return Repair(title, (*steps, *restart_steps(facts, etcd, steps)), keys_from=keys_from)


def forbid_new_cluster(facts: Facts) -> Advice | None:
    """Return the step that prevents an etcd without a WAL from creating an empty cluster, or None if no step is needed.

    The step must be taken before the kubelet starts etcd. With an empty cluster, the API server would instruct the
    nodes to terminate their pods.
    """
    etcd = facts.installation
    if etcd is None or etcd.manifest is None or facts.server is not None or facts.etcd_processes:
        return None
    if not facts.has_no_log or is_guarded(facts.flags):
        return None
    draft = Draft(facts.root, etcd)
    if not draft.change({STATE: EXISTING}):
        return Decision(
            f"first add --{STATE}={EXISTING} to {etcd.manifest}; otherwise, etcd will create an empty cluster"
        )
    return Repair("prevent etcd from creating an empty cluster when the kubelet starts it", draft.steps)


def choose_manifest(program: str, facts: Facts) -> Decision | None:
    """Return a request for the operator to choose the correct static pod manifest for `program`, or None unless several
    different manifests were found. The choice matters because an old manifest may run an older version.
    """
    if not (paths := facts.differing_manifests.get(program)):
        return None
    task = (
        f"found several different {program} manifests; move the correct one back into the kubelet's manifest directory"
    )
    return Decision(task, suggest(READ_ONLY, "sudo ls -l {}", arguments(paths)))


def restart_steps(facts: Facts, etcd: Installation, changes: tuple[Step, ...]) -> tuple[Step, ...]:
    """Return the step that restarts etcd after `changes`, or an empty tuple if etcd was started manually."""
    if facts.server is not None:
        return (RestartUnit(facts.server.unit),)
    is_changed = any(isinstance(step, WriteFile) and step.path == etcd.found_in for step in changes)
    if etcd.manifest is not None:
        return (RestartPod(ETCD, etcd.manifest, is_changed=is_changed, data_dirs=data_directories_of(etcd)),)
    if etcd.container:
        return (RestartContainer(etcd.container, str(etcd.found_in) if is_changed else ""),)
    return () if etcd.start_command else (RestartUnit(unit_of(facts)),)


def restart_api_server(server: ApiServerFacts, *, is_changed: bool = False) -> Step:
    """Return the step that restarts the API server's unit or static pod. `is_changed` is true if its manifest has changed."""
    return RestartUnit(server.unit) if server.unit else RestartPod(API_SERVER, server.manifest, is_changed=is_changed)


def by_hand(facts: Facts, proof: Finding) -> Decision:
    """Return a finding's remedy as a manual task, usually with a command that shows etcd's settings."""
    etcd = facts.installation
    if etcd is not None and etcd.container and etcd.found_in.suffix == ".json":
        inspect_command = suggest(
            READ_ONLY, "sudo docker inspect --format {} {}", "{{.Path}} {{.Args}} {{.Mounts}}", etcd.container
        )
        risk = (
            "; the data is stored inside the container and will be lost if the container is removed"
            if "data-dir" in etcd.unmounted
            else ""
        )
        return Decision(f"{proof.remedy}; with Docker, this requires recreating the container{risk}", inspect_command)
    if etcd is not None and etcd.start_command:
        return Decision(f"{proof.remedy}. This etcd was started manually with `{etcd.start_command}`")
    sources = (etcd.sources or (etcd.found_in,)) if etcd is not None else ()
    return Decision(proof.remedy, suggest(READ_ONLY, "sudo cat -n {}", arguments(sources)) if sources else NO_COMMAND)


def start_etcd(facts: Facts) -> Advice:
    """Return the advice to start the service that runs etcd. If the service is already running or has failed, the
    advice is usually to check its log instead.
    """
    etcd, name = facts.installation, KUBELET if facts.is_pod else unit_of(facts)
    if etcd is not None and etcd.start_command:
        # etcd has lost data, and restarting it would not bring that data back.
        if known(facts.breaks) and facts.is_recoverable:
            return suggest(OWN, "sudo backstay recover", note="a backup contains data that this etcd has lost")
        return Command(etcd.start_command)
    if etcd is not None and etcd.container:
        return suggest(
            ROUTINE, "sudo docker start {}", etcd.container, note=advice("if it exits again: {}", etcd_log(facts))
        )
    if facts.is_pod and facts.kubelet_runs:
        if facts.last_exit is not None and facts.last_exit.status and not facts.lines:
            return Decision("the etcd container exits without logging anything; check its image and command")
        if isinstance(facts.log, Log) and not facts.log.last_error:
            return restart(facts)
        return Decision("fix the problem reported in the log", etcd_log(facts) if facts.lines else kubelet_log(facts))
    if facts.server is not None and facts.kind is InstallationKind.RKE2 and facts.kubelet_runs:
        log = facts.server.directory.parent / "agent/logs/kubelet.log"
        return Decision(
            "find out why the RKE2 kubelet has not started etcd", suggest(READ_ONLY, "sudo tail -n 50 {}", log)
        )
    if has_no_service(facts):
        inspect_command = suggest(READ_ONLY, "sudo grep -rlsw etcd /etc --include={} --include={}", "*.service", "*.sh")
        return Decision(
            "find out how etcd was started previously, or install etcd with a systemd unit", inspect_command
        )
    if isinstance(facts.units, Unknown):
        return facts.units
    if facts.units.get(name) in (UnitState.CHANGING, UnitState.FAILED, *([] if facts.is_pod else [UnitState.ACTIVE])):
        return Decision("fix the problem reported in the log", kubelet_log(facts) if facts.is_pod else etcd_log(facts))
    unit = _kubelet(facts) if facts.is_pod else name.removesuffix(".service")
    start = control(facts.services, "start", unit, waits=facts.is_pod or _completes_majority(facts))
    if etcd is not None and not etcd.is_enabled and facts.services is ServiceManager.SYSTEMD:
        enable = suggest(ROUTINE, "sudo systemctl enable {}", name)
        return fragment("{}", start, note=f"the unit is not enabled at boot; to enable it, run: {enable}")
    return start


def stopped_starter(facts: Facts) -> str:
    """Return `the kubelet` or the name of etcd's unit if that supervisor is stopped, or an empty string otherwise. k3s
    and RKE2 are not checked.
    """
    if facts.server is not None:
        return ""
    if facts.is_pod:
        return "" if facts.kubelet_runs else "the kubelet"
    if facts.kind is not InstallationKind.SYSTEMD or isinstance(facts.units, Unknown):
        return ""
    return unit_of(facts) if facts.units.get(unit_of(facts)) is UnitState.INACTIVE else ""


def restart(facts: Facts) -> Advice:
    """Return the advice to start etcd after its problem has been fixed. For a static pod, the kubelet is restarted to
    skip its restart backoff of up to five minutes.
    """
    if facts.is_pod and facts.kubelet_runs:
        return fragment("{}", control(facts.services, "restart", _kubelet(facts)), note="running pods are not affected")
    if facts.kind is InstallationKind.SYSTEMD or facts.server is not None:
        return restart_changed(facts.services, unit_of(facts), waits=_completes_majority(facts))
    return start_etcd(facts)


def doctor_on(host: str, facts: Facts) -> Command:
    """Return the command that runs `doctor` on another host, or on the StatefulSet if `host` is a pod's DNS name."""
    if pod := _POD_ADDRESS.fullmatch(host):
        return suggest(OWN, "backstay doctor --statefulset {}", f"{pod['namespace']}/{pod['statefulset']}")
    if not host or "ssh" in facts.missing_programs:
        return fragment("{}", DOCTOR, note=f"on {host or 'that host'}")
    return on_host(host, DOCTOR)


def is_pod_address(host: str) -> bool:
    """Check whether `host` is the cluster DNS name of a StatefulSet pod."""
    return _POD_ADDRESS.fullmatch(host) is not None


def etcd_log(facts: Facts) -> Command:
    """Return the command that shows the tail of etcd's log."""
    if facts.installation is not None and facts.installation.container:
        return suggest(READ_ONLY, "sudo docker logs --tail 50 {}", facts.installation.container)
    if isinstance(facts.log, Log) and facts.log.place.startswith("/"):
        return suggest(READ_ONLY, "sudo tail -n 30 {}", facts.log.place)
    if facts.kind is InstallationKind.MANUAL:  # A manually started etcd logs to its terminal.
        return NO_COMMAND
    return pod_log(facts, ETCD) if facts.is_pod else show_log(facts.services, unit_of(facts))


def pod_log(facts: Facts, container: str) -> Command:
    """Return the command that shows the tail of a static pod's log, or the kubelet's journal if crictl is not installed."""
    if "crictl" in facts.missing_programs:
        return kubelet_log(facts)
    return suggest(READ_ONLY, "sudo crictl logs --tail 30 $(sudo crictl ps -a --name {} -q | head -1)", container)


def kubelet_log(facts: Facts) -> Command:
    """Return the command that shows the tail of the kubelet's log, or the log of the k3s or RKE2 server that runs the kubelet."""
    return show_log(facts.services, facts.server.unit if facts.server is not None else _kubelet(facts))


def unit_of(facts: Facts) -> str:
    """Return the name of the service unit that runs etcd."""
    if facts.server is not None:
        return facts.server.unit
    return (facts.installation.unit if facts.installation is not None else "") or "etcd.service"


def has_no_service(facts: Facts) -> bool:
    """Check whether this host uses systemd and has an etcd configuration file but no unit that starts etcd."""
    return facts.kind is InstallationKind.SETTINGS_FILE and facts.services is ServiceManager.SYSTEMD


def _completes_majority(facts: Facts) -> bool:
    """Check whether the cluster would have quorum once this member has started. Until it has quorum, etcd does not
    notify systemd that it is ready.
    """
    return 2 * sum(peer.listens for peer in facts.peers) >= len(facts.peers)


def _kubelet(facts: Facts) -> str:
    is_okd = facts.discovery is not None and "/etc/origin/" in str(facts.discovery.manifests)
    return "origin-node" if is_okd else KUBELET.removesuffix(".service")
