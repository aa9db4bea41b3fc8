"""Commands for the program that runs etcd on this host: the kubelet, a service or docker.

Pure. Called by `rules`, and by the modules that correct something and start etcd afterwards.
"""

from __future__ import annotations

from pathlib import Path

from backstay.doctor.facts import Facts
from backstay.doctor.log_lines import last_error
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest
from backstay.host import UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import InstallationKind, KubernetesServer
from backstay.host.service_commands import ServiceManager, control, restart_changed, show_log

STATIC_PODS = (InstallationKind.STATIC_POD, InstallationKind.OPENSHIFT, InstallationKind.KUBEADM_FILES)
_LOG_OF_RKE2 = "agent/logs/kubelet.log"
"""The log of RKE2's kubelet, below --data-dir."""


def start_etcd(facts: Facts) -> str:
    """Start the service that runs etcd. If the service runs already, show the log with the reason why etcd ends."""
    if is_pod(facts):
        if not kubelet_runs(facts):
            is_tried = facts.units.get(KUBELET) in (UnitState.CHANGING, UnitState.FAILED)
            return (
                show_log(facts.services, _kubelet(facts))
                if is_tried
                else control(facts.services, "start", _kubelet(facts))
            )
        if facts.start.last_words is None:
            return show_log(facts.services, _kubelet(facts))
        if is_left_stopped(facts):
            return suggest(
                "{}", control(facts.services, "restart", _kubelet(facts)), note="running pods continue to run"
            )
        return _log_of_pod(facts, "etcd")
    server = server_of(facts)
    if server is not None and server.kind is InstallationKind.RKE2 and kubelet_runs(facts):
        why = "RKE2's kubelet has not started etcd; this log shows why"
        return suggest("sudo tail -n 50 {}", server.directory.parent / _LOG_OF_RKE2, note=why)
    if (container := _container_of(facts)) is not None:
        return suggest("sudo docker start {}", container, note=f"if it ends again: {show_etcd_log(facts)}")
    if has_no_service(facts):
        why = (
            "one of these files may start etcd; if there is none, install etcd with a systemd unit, and start this unit"
        )
        return suggest(
            "sudo grep -rlsw etcd /etc --include={} --include={} --include={}", "*.service", "*.yaml", "*.sh", note=why
        )
    unit = unit_of(facts)
    if facts.units.get(unit, UnitState.INACTIVE) is UnitState.INACTIVE:
        start = control(facts.services, "start", unit.removesuffix(".service"))
        at_boot = f"systemd does not start it at boot; to change this: {suggest('sudo systemctl enable {}', unit)}"
        return suggest("{}", start, note=at_boot if is_forgotten(facts) else "")
    return show_log(facts.services, unit)


def start_again(facts: Facts) -> str:
    """Start an etcd whose problem is solved. The kubelet waits up to five minutes before it starts a failed container again."""
    if is_pod(facts) and kubelet_runs(facts):
        return suggest("{}", control(facts.services, "restart", _kubelet(facts)), note="running pods continue to run")
    if (changed := restart(facts)) or server_of(facts) is None:
        return changed or start_etcd(facts)
    return control(facts.services, "restart", unit_of(facts))


def is_forgotten(facts: Facts) -> bool:
    """Whether etcd's unit is stopped, and systemd does not start it at boot."""
    is_disabled = facts.installation is not None and not facts.installation.is_enabled
    is_stopped = facts.units.get(unit_of(facts), UnitState.INACTIVE) is UnitState.INACTIVE
    return is_disabled and is_stopped and facts.services is ServiceManager.SYSTEMD


def is_pod(facts: Facts) -> bool:
    """Whether a kubelet runs etcd as a static pod."""
    return facts.installation is not None and facts.installation.kind in STATIC_PODS


def _kubelet(facts: Facts) -> str:
    """The name of the kubelet's service."""
    is_okd = facts.discovery is not None and "/etc/origin/" in str(facts.discovery.manifests)
    return "origin-node" if is_okd else KUBELET.removesuffix(".service")


def kubelet_runs(facts: Facts) -> bool:
    """Whether a kubelet runs on this host."""
    return any(
        "kubelet" in (process.name, Path(process.arguments[0]).name, *process.arguments[1:2])
        for process in facts.processes
    )


def has_no_service(facts: Facts) -> bool:
    """Whether this host uses systemd and has a settings file of etcd, but no unit that starts etcd."""
    is_settings_file = facts.installation is not None and facts.installation.kind is InstallationKind.SETTINGS_FILE
    return is_settings_file and facts.services is ServiceManager.SYSTEMD


def is_left_stopped(facts: Facts) -> bool:
    """Whether etcd ended without an error, and the kubelet does not start it again."""
    words = facts.start.last_words
    return kubelet_runs(facts) and words is not None and not last_error(words.lines)


def journal_of_starter(facts: Facts) -> str:
    """Show the journal of the kubelet or unit that starts and ends etcd."""
    return show_log(facts.services, _kubelet(facts)) if is_pod(facts) else show_etcd_log(facts)


def read_etcd_log(facts: Facts) -> str:
    """Show the end of etcd's log."""
    if facts.installation is not None and facts.installation.kind not in STATIC_PODS:
        return show_etcd_log(facts)
    return _log_of_pod(facts, "etcd")


def show_etcd_log(facts: Facts) -> Command:
    """Show the newest log lines of the service or container that runs etcd."""
    container = _container_of(facts)
    return (
        suggest("sudo docker logs --tail 50 {}", container) if container else show_log(facts.services, unit_of(facts))
    )


def read_api_server_log(facts: Facts) -> str:
    """Show the end of the API server's log."""
    unit = facts.api_server.unit if facts.api_server is not None else ""
    return show_log(facts.services, unit) if unit else _log_of_pod(facts, "kube-apiserver")


def restart(facts: Facts) -> Command:
    """Restart etcd after its settings have changed; empty for a pod, which the kubelet starts again by itself."""
    has_service = (InstallationKind.SYSTEMD, InstallationKind.SETTINGS_FILE)
    if (container := _container_of(facts)) is not None and facts.installation is not None:
        is_composed = facts.installation.found_in.suffix != ".json"
        found = facts.installation.found_in
        return (
            suggest("sudo docker compose -f {} up -d", found)
            if is_composed
            else suggest("sudo docker restart {}", container)
        )
    if facts.installation is None or facts.installation.kind not in has_service or facts.installation.process:
        return Command("")
    has_no_majority = 2 * sum(member.is_running for member in facts.others) < len(facts.others)
    return restart_changed(facts.services, unit_of(facts), waits=not has_no_majority)


def and_start(facts: Facts) -> Command:
    """` && ` and the command of `restart`, to follow a command that has changed the settings."""
    changed = restart(facts)
    return suggest(" && {}", changed) if changed else changed


def then_start(facts: Facts) -> str:
    """The end of a note that tells people to restart etcd after they have changed its settings."""
    changed = restart(facts)
    return f"; then: {changed}" if changed else ""


def server_of(facts: Facts) -> KubernetesServer | None:
    """The k3s or RKE2 of this host."""
    return facts.discovery.server if facts.discovery is not None else None


def unit_of(facts: Facts) -> str:
    """The service that runs etcd."""
    if (server := server_of(facts)) is not None:
        return server.unit
    return (facts.installation.unit if facts.installation is not None else "") or "etcd.service"


def _container_of(facts: Facts) -> str | None:
    return (facts.installation.container or None) if facts.installation is not None else None


def _log_of_pod(facts: Facts, container: str) -> str:
    """Show the end of a container's log, or the kubelet's journal if the host has no crictl."""
    if "crictl" in facts.missing_programs:
        return show_log(facts.services, _kubelet(facts))
    return suggest("sudo crictl logs --tail 30 $(sudo crictl ps -a --name {} -q | head -1)", container)
