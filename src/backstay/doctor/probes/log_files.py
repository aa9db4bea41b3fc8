"""Reads the end of a log where the host keeps it. The files can be read while the container runtime is down.

kubeadm, RKE2, OpenShift    /var/log/pods/NAMESPACE_etcd-*/etcd/N.log, one file for each start of etcd
systemd, k0s, k3s           the journal of the unit
all                         the file that --log-outputs or StandardOutput= names
"""

from __future__ import annotations

from backstay.doctor.facts import Facts
from backstay.doctor.probes.deadline import Probes
from backstay.host import Host
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import Installation
from backstay.host.logs import Log, parse_log
from backstay.host.member.static_pod import ETCD_LOGS, POD_LOGS, read_pod_logs
from backstay.host.probe import Probe
from backstay.host.service_commands import show_log


def journal(unit: str, facts: Facts, probes: Probes, host: Host) -> Probe[Log]:
    """Begin to read the journal of another unit."""
    place = f"the journal of {unit}"
    return probes.start(
        place, lambda: parse_log(place, host.journal(unit)), show_log(facts.services, unit), calls_program=True
    )


def api_server_log(host: Host, unit: str) -> Log | None:
    """The end of the log of the API server's `unit`, or else of its static pod; None if there is none."""
    if unit:
        restarts = host.units.restarts(unit) if host.units is not None else 0
        return parse_log(f"the journal of {unit}", host.journal(unit), restarts=restarts)
    tail = read_pod_logs(host, f"*_{API_SERVER}-*/{API_SERVER}/*.log")
    return parse_log(tail.place, tail.lines, tail.modified, tail.restarts) if tail is not None else None


def lacks_container(host: Host, etcd: Installation) -> bool:
    """Whether other pods have logs on this host, but etcd's pod has none."""
    pattern, directory = ETCD_LOGS.get(etcd.kind), host.path(POD_LOGS)
    try:
        return pattern is not None and any(directory.iterdir()) and not any(directory.glob(pattern))
    except OSError:
        return False
