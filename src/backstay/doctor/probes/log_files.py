"""Reads the end of a log where the host keeps it. The files can be read while the container runtime is down.

kubeadm, RKE2, OpenShift    /var/log/pods/NAMESPACE_etcd-*/etcd/N.log, one file for each start of etcd
systemd, k0s, k3s           the journal of the unit
all                         the file that --log-outputs or StandardOutput= names
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from backstay.doctor.facts import Facts
from backstay.doctor.logs import KLOG, Log, parse_log
from backstay.doctor.probes.deadline import Probe, Probes
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.host import Host
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.discovery.systemd import UNIT
from backstay.host.service_commands import show_log

READ_BYTES = 1 << 20
LINES = 2000

_POD_LOGS = "/var/log/pods"
_PODS = {
    InstallationKind.OPENSHIFT: "openshift-etcd_etcd-*/etcd/*.log",
    InstallationKind.STATIC_POD: "*_*etcd-*/etcd/*.log",
    InstallationKind.RKE2: "*_etcd-*/etcd/*.log",
    InstallationKind.KUBEADM_FILES: "*_etcd-*/etcd/*.log",
}
_USUAL_FILES = {InstallationKind.K3S: ("/var/log/k3s.log",), InstallationKind.SYSTEMD: ("/var/log/etcd.log",)}
_NO_FILES = ("", "default", "stderr", "stdout", "systemd/journal")


def of_etcd(host: Host, etcd: Installation) -> Log | None:
    """The end of etcd's log; None if it is in none of the usual places."""
    return next((parse_log(place, lines) for place, lines in _sources(host, etcd) if lines), None)


def journal(unit: str, facts: Facts, probes: Probes, host: Host) -> Probe[Log]:
    """Begin to read the journal of another unit."""
    place = f"the journal of {unit}"
    return probes.start(
        place, lambda: parse_log(place, host.journal(unit)), show_log(facts.services, unit), calls_program=True
    )


def lacks_container(host: Host, etcd: Installation) -> bool:
    """Whether other pods have logs on this host, but etcd's pod has none."""
    pattern, directory = _PODS.get(etcd.kind), host.path(_POD_LOGS)
    try:
        return pattern is not None and any(directory.iterdir()) and not any(directory.glob(pattern))
    except OSError:
        return False


def _sources(host: Host, etcd: Installation) -> Iterator[tuple[str, Sequence[str]]]:
    named = [output.strip() for output in etcd.flags.get("log-outputs", "").split(",")]
    for path in [host.path(output) for output in named if output not in _NO_FILES] + [etcd.output]:
        if path is not None:
            yield str(path), _end_of(path)
    if (pattern := _PODS.get(etcd.kind)) is not None:
        # An etcd that has just restarted has written little, so the log before its own counts too.
        paths = sorted(host.path(_POD_LOGS).glob(pattern), key=_modified)[-2:]
        yield str(paths[-1]) if paths else "", [line for path in paths for line in _end_of(path)]
    elif unit := etcd.unit or (UNIT if etcd.kind is InstallationKind.SETTINGS_FILE else ""):
        command = suggest(READ_ONLY, "journalctl -u {}", unit.removesuffix(".service"))
        yield command, [line for line in host.journal(unit) if _is_of_etcd(line, unit)]
    for name in _USUAL_FILES.get(etcd.kind, ()):
        yield name, [line for line in _end_of(host.path(name)) if _is_of_etcd(line, etcd.unit)]


def _modified(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0  # the kubelet has just deleted it


def _end_of(path: Path) -> Sequence[str]:
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - READ_BYTES))
            return file.read(READ_BYTES).decode(errors="replace").splitlines()[-LINES:]
    except OSError:
        return ()


def _is_of_etcd(line: str, unit: str) -> bool:
    """k0s and k3s write the logs of several programs into one journal. k0s also writes its own last message."""
    if unit.startswith("k3s"):
        return KLOG.search(line) is None
    return "component=etcd" in line or "Error: failed to start " in line or not unit.startswith("k0s")
