"""Read the tail of a log from wherever the host stores it. Log files can be read even while the container runtime is
down.

* kubeadm, RKE2 and OpenShift: `/var/log/pods/NAMESPACE_etcd-*/etcd/N.log`, with one file per etcd start
* systemd, k0s and k3s: the unit's journal
* any installation: the file specified by `--log-outputs` or `StandardOutput=`
"""

from dataclasses import replace
from functools import partial

from backstay.doctor.facts import Facts
from backstay.doctor.probes.deadline import Probes
from backstay.doctor.probes.kubelet_events import read_probe_failure
from backstay.doctor.vitals.log_events import EventKind
from backstay.errors.unknown import Unknown
from backstay.host import Host
from backstay.host.container_exit import last_exit
from backstay.host.control_plane import API_SERVER, ETCD, KUBELET
from backstay.host.discovery import Installation
from backstay.host.logs import Log, parse_log
from backstay.host.member.static_pod import ETCD_LOGS, POD_LOGS, read_pod_logs
from backstay.host.probe import Probe
from backstay.host.service_commands import show_log
from backstay.runtime import file_status

_LAST_END_SECONDS = 5.0


def journal(unit: str, facts: Facts, probes: Probes, host: Host) -> Probe[Log]:
    """Start a probe that reads the journal of a systemd unit other than etcd's."""
    place = f"the {unit} journal"
    return probes.start(
        place, lambda: parse_log(place, host.journal(unit)), show_log(facts.services, unit), calls_program=True
    )


def with_last_end(facts: Facts, host: Host) -> Facts:
    """Add what the container runtime and kubelet report about an etcd that is down or has restarted. No rule requires
    this information.
    """
    etcd = facts.installation
    has_restarted = any(member.events(EventKind.CRASH, EventKind.STOP) for member in facts.vitals if member.is_local)
    if etcd is None or not facts.has_own_etcd or (facts.serves and not has_restarted):
        return facts
    probes = Probes(_LAST_END_SECONDS)
    ended = probes.start("how the etcd container exited", lambda: last_exit(host, etcd, ETCD))
    if etcd.manifest is not None and facts.serves:
        failure = probes.start("the kubelet events", partial(read_probe_failure, facts)).result()
        facts = replace(facts, probe_failure="" if isinstance(failure, Unknown) else failure)
    if etcd.manifest is not None and facts.kubelet_log is None:
        log = probes.start("the kubelet journal", lambda: parse_log(KUBELET, host.journal(KUBELET))).result()
        facts = replace(facts, kubelet_log=None if isinstance(log, Unknown) else log)
    found = ended.result()
    return replace(facts, last_exit=None if isinstance(found, Unknown) else found)


def api_server_log(host: Host, unit: str) -> Log | None:
    """Return the tail of the API server's log from its systemd `unit` or its static pod, or None if the pod has no log."""
    if unit:
        restarts = host.units.restarts(unit) if host.units is not None else 0
        return parse_log(f"the {unit} journal", host.journal(unit), restarts=restarts)
    tail = read_pod_logs(host, f"*_{API_SERVER}-*/{API_SERVER}/*.log")
    return parse_log(tail.place, tail.lines, tail.modified, tail.restarts) if tail is not None else None


def lacks_container(host: Host, etcd: Installation) -> bool:
    """Check whether this host has logs for other pods but none for etcd's pod."""
    pattern, directory = ETCD_LOGS.get(etcd.kind), host.path(POD_LOGS)
    try:
        return pattern is not None and any(directory.iterdir()) and not any(file_status.glob(directory, pattern))
    except OSError:
        return False
