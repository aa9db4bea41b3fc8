"""Advice about the program that runs etcd on this host: the kubelet, a unit or docker. The subjects build theirs from it."""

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
    """Change etcd's `settings`, `edit` its files, run `steps`, and restart etcd. If an edit is impossible, a person must make it.

    An etcd that has lost its data would start as a new, empty cluster. So it also gets the flag that forbids that, unless the
    repair gives it the data in `keys_from`.
    """
    if isinstance(facts.stored, Unknown):
        return facts.stored
    etcd = facts.installation
    if etcd is None or (etcd.start_command and not etcd.process):  # no repair could start that one
        return by_hand(facts, proof)
    # Several members in the settings may be waiting for their first start, unless the cluster has had backups.
    is_first_start = facts.is_new or (etcd.member_count > 1 and not facts.remembered_members)
    would_bootstrap = facts.has_no_log and not is_first_start and keys_from is None
    draft = Draft(facts.root, etcd)
    is_possible = edit(draft) and (not settings or draft.change(settings))
    is_possible = is_possible and (not would_bootstrap or draft.change({STATE: EXISTING}))
    steps = (*steps, *draft.steps)
    loses_data = bool(etcd.container and draft.steps) and "data-dir" in etcd.unmounted  # compose replaces the container
    if not is_possible or not steps or loses_data:
        return by_hand(facts, proof)
    return Repair(title, (*steps, *restart_steps(facts, etcd, steps)), keys_from=keys_from)


def forbid_new_cluster(facts: Facts) -> Advice | None:
    """The step before any that lets the kubelet start an etcd which has lost its log; None if etcd needs no such step.

    That etcd would create an empty cluster, whose API server tells the nodes to end their Pods.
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
    """The advice if several moved manifests of `program` differ. An old one may name an older release."""
    if not (paths := facts.differing_manifests.get(program)):
        return None
    task = (
        f"found several different {program} manifests; move the correct one back into the kubelet's manifest directory"
    )
    return Decision(task, suggest(READ_ONLY, "sudo ls -l {}", arguments(paths)))


def restart_steps(facts: Facts, etcd: Installation, changes: tuple[Step, ...]) -> tuple[Step, ...]:
    """The step that restarts etcd after the `changes`; none if somebody has started it by hand."""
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
    """The remedy of a finding, with a command that shows the files with etcd's settings."""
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
    """Start the service that runs etcd. If the service runs or has failed, its log says why etcd does not."""
    etcd, name = facts.installation, KUBELET if facts.is_pod else unit_of(facts)
    if etcd is not None and etcd.start_command:
        if known(facts.breaks) and facts.is_recoverable:  # its directory has the data from after a loss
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
    """Return `the kubelet` or the name of etcd's unit if it is stopped, so that nothing starts etcd; otherwise return ""."""
    if facts.server is not None:
        return ""
    if facts.is_pod:
        return "" if facts.kubelet_runs else "the kubelet"
    if facts.kind is not InstallationKind.SYSTEMD or isinstance(facts.units, Unknown):
        return ""
    return unit_of(facts) if facts.units.get(unit_of(facts)) is UnitState.INACTIVE else ""


def restart(facts: Facts) -> Advice:
    """Start an etcd whose problem is solved. The kubelet waits up to five minutes before it starts a failed container again."""
    if facts.is_pod and facts.kubelet_runs:
        return fragment("{}", control(facts.services, "restart", _kubelet(facts)), note="running pods are not affected")
    if facts.kind is InstallationKind.SYSTEMD or facts.server is not None:
        return restart_changed(facts.services, unit_of(facts), waits=_completes_majority(facts))
    return start_etcd(facts)


def doctor_on(host: str, facts: Facts) -> Command:
    """Run doctor on another host, or on the StatefulSet of a pod."""
    if pod := _POD_ADDRESS.fullmatch(host):
        return suggest(OWN, "backstay doctor --statefulset {}", f"{pod['namespace']}/{pod['statefulset']}")
    if not host or "ssh" in facts.missing_programs:
        return fragment("{}", DOCTOR, note=f"on {host or 'that host'}")
    return on_host(host, DOCTOR)


def is_pod_address(host: str) -> bool:
    """Whether `host` is the name of a StatefulSet's pod in the DNS of Kubernetes."""
    return _POD_ADDRESS.fullmatch(host) is not None


def etcd_log(facts: Facts) -> Command:
    """Show the end of etcd's log."""
    if facts.installation is not None and facts.installation.container:
        return suggest(READ_ONLY, "sudo docker logs --tail 50 {}", facts.installation.container)
    if isinstance(facts.log, Log) and facts.log.place.startswith("/"):
        return suggest(READ_ONLY, "sudo tail -n 30 {}", facts.log.place)
    if facts.kind is InstallationKind.MANUAL:  # it logs to its terminal
        return NO_COMMAND
    return pod_log(facts, ETCD) if facts.is_pod else show_log(facts.services, unit_of(facts))


def pod_log(facts: Facts, container: str) -> Command:
    """Show the end of a static pod's log, or the kubelet's journal if the host has no crictl."""
    if "crictl" in facts.missing_programs:
        return kubelet_log(facts)
    return suggest(READ_ONLY, "sudo crictl logs --tail 30 $(sudo crictl ps -a --name {} -q | head -1)", container)


def kubelet_log(facts: Facts) -> Command:
    """Show the end of the log of the kubelet, or of the server that contains it."""
    return show_log(facts.services, facts.server.unit if facts.server is not None else _kubelet(facts))


def unit_of(facts: Facts) -> str:
    """The service that runs etcd."""
    if facts.server is not None:
        return facts.server.unit
    return (facts.installation.unit if facts.installation is not None else "") or "etcd.service"


def has_no_service(facts: Facts) -> bool:
    """Whether this host uses systemd and has a settings file of etcd, but no unit that starts etcd."""
    return facts.kind is InstallationKind.SETTINGS_FILE and facts.services is ServiceManager.SYSTEMD


def _completes_majority(facts: Facts) -> bool:
    """Whether a majority runs once this member has started. Only then does etcd tell systemd that it is ready."""
    return 2 * sum(peer.listens for peer in facts.peers) >= len(facts.peers)


def _kubelet(facts: Facts) -> str:
    is_okd = facts.discovery is not None and "/etc/origin/" in str(facts.discovery.manifests)
    return "origin-node" if is_okd else KUBELET.removesuffix(".service")
