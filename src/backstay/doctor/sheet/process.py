"""The fact sheet rows for the etcd process: its state, supervisor, last exit and log."""

import re
from datetime import timedelta

from backstay.doctor.facts import Facts
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, quoted
from backstay.doctor.vitals.episodes import clock_text
from backstay.doctor.vitals.log_events import Complaint, EventKind, commonest_complaint
from backstay.doctor.vitals.member import HOUR, Vitals
from backstay.doctor.vitals.symptoms import quick_restarts
from backstay.errors.unknown import Unknown
from backstay.host import UnitState
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.discovery.etcd_flags import EVERYWHERE
from backstay.host.discovery.urls import host_of, listening, needs_socket, port_of
from backstay.host.journald import KLOG
from backstay.host.logs import SHORT_LIFE_SECONDS, Log, is_error, message_of
from backstay.text.plural import counted
from backstay.text.times import age_text

_PROBE_FAILED = "Probe failed"
_ABOUT_ETCD = re.compile(r"\betcd\b")
_ABOUT_API_SERVER = re.compile(r"status|mirror pod|\bevent\b", re.IGNORECASE)
"""Matches kubelet messages that mention etcd's pod only because the kubelet cannot report on it to the API server."""
_KLOG_ORIGIN = re.compile(r"^.*?\S+\.go:\d+\] ")
_ERROR_FIELD = re.compile(r'\b(?:err|output)="((?:[^"\\]|\\.)*)"')
_POD_FIELDS = re.compile(r" (?:container|pod)=\S+")


def start_text(seconds_ago: float | None) -> str:
    """Describe how long ago a process started, or return an empty string if that is unknown."""
    return f"started {age_text(timedelta(seconds=max(0, seconds_ago)))} ago" if seconds_ago is not None else ""


def process_cells(facts: Facts, own: str) -> list[Cell]:
    """Return the fact sheet cells for this host's etcd process."""
    member = next((member for member in facts.vitals if member.is_local), None)
    is_restarting = member is not None and quick_restarts(member) > 0 and _is_unplanned(member, facts)
    return [
        *_process(facts, member, is_restarting=is_restarting).cells(Row.PROCESS, own),
        *_supervisor(facts, is_failing=is_restarting or not facts.serves).cells(Row.SUPERVISOR, own),
        *_last_end(facts, member, is_restarting=is_restarting).cells(Row.LAST_END, own),
        *log_draft(facts.log if isinstance(facts.log, Log) else None, member).cells(Row.LOG, own),
    ]


def start_cells(member: Vitals) -> list[Cell]:
    """Return a cell with the start time of a member's process, taken from its metrics."""
    draft = CellDraft()
    if member.reading is not None and member.reading.started:
        draft.add(start_text(member.now - member.reading.started))
    return draft.cells(Row.PROCESS, member.name, is_local=False)


def _is_unplanned(member: Vitals, facts: Facts) -> bool:
    """Check whether there is evidence that the restarts were not part of planned maintenance."""
    is_probe_wrong = facts.installation is not None and _misses_etcd(facts.installation)
    has_probe_failed = bool(facts.probe_failure) or _PROBE_FAILED in _kubelet_words(facts)
    return bool(member.events(EventKind.CRASH)) or is_probe_wrong or has_probe_failed


def _process(facts: Facts, member: Vitals | None, *, is_restarting: bool) -> CellDraft:
    draft = CellDraft()
    if facts.kind is InstallationKind.STATEFULSET:  # A Job cannot see the processes of another pod.
        return draft
    if not facts.etcd_processes and facts.own_answer is None:
        draft.mark("not running")
        draft.mark(_holder_of_port(facts))
    for process in facts.etcd_processes:
        draft.mark(f"pid {process.pid} is suspended" if process.is_stopped else "")
        draft.add(", ".join(filter(None, (f"pid {process.pid}", start_text(process.started_seconds_ago)))))
    if restarts := _count_restarts(facts, member):
        draft.add(counted(restarts, "restart"), is_unusual=is_restarting or not facts.serves)
    if facts.program_problem and facts.installation is not None:
        draft.mark(f"{facts.installation.program or 'binary'}: {facts.program_problem}")
    return draft


def _holder_of_port(facts: Facts) -> str:
    """Describe the process that is listening on one of etcd's ports, or return an empty string."""
    if facts.installation is None or facts.installation.has_own_network:
        return ""
    names = {process.pid: process.name for process in facts.processes}
    for other in facts.listeners:
        if other.pid is not None and other.pid in names and needs_socket(facts.flags, other.address, other.port):
            return f"pid {other.pid} ({names[other.pid]}) is listening on port {other.port}"
    return ""


def _count_restarts(facts: Facts, member: Vitals | None) -> int:
    counts = [facts.log.restarts if isinstance(facts.log, Log) else 0]
    if facts.last_exit is not None:
        counts.append(facts.last_exit.restarts)
    if member is not None and member.log is not None:
        counts += [member.log.restarts, len(member.events(EventKind.CRASH, EventKind.STOP))]
    return max(counts)


def _supervisor(facts: Facts, *, is_failing: bool) -> CellDraft:
    draft = CellDraft()
    etcd = facts.installation
    if facts.masked_unit is not None and not facts.serves:
        draft.mark(f"{facts.masked_unit.name} is masked")
    if etcd is None:
        draft.mark("no etcd manifest, unit or container found")
        return draft
    if etcd.kind is InstallationKind.KUBEADM_FILES:
        moved = f"; found one at {facts.moved_manifest}" if facts.moved_manifest is not None else ""
        draft.add(f"the kubelet has no etcd manifest{moved}", is_unusual=is_failing)
    if facts.is_pod and not facts.kubelet_runs and facts.server is None:
        draft.add("the kubelet is not running", is_unusual=is_failing)
    units = {} if isinstance(facts.units, Unknown) else facts.units
    for unit, state in units.items():
        draft.add(f"{unit} is {state.value}", is_unusual=is_failing and state is not UnitState.ACTIVE)
    # Add the probe failure first, because the end of the cell is cut off on a small screen.
    if is_failing and facts.probe_failure:
        draft.mark(_kubelet_words(facts))
    _add_probe(draft, etcd, is_failing=is_failing)
    if is_failing:
        draft.mark(quoted(etcd.start_problem))
        draft.mark(_kubelet_words(facts))
    draft.add(etcd.kind.value)
    return draft


def _add_probe(draft: CellDraft, etcd: Installation, *, is_failing: bool) -> None:
    """Add the address of the liveness probe, and also etcd's listen addresses if the probe does not match any of them."""
    host, port = _probe_address(etcd)
    if not _misses_etcd(etcd):
        draft.add(f"liveness probe at {host}:{port}" if etcd.liveness_url else "")
        return
    sockets = sorted(listening(etcd.flags), key=lambda socket: (socket[2] != port, socket[0] != "listen-metrics-urls"))
    listens = ", ".join(dict.fromkeys(f"{address}:{own_port}" for _, address, own_port in sockets))
    draft.add(f"the liveness probe checks {host}:{port}, but etcd listens on {listens}", is_unusual=is_failing)


def _probe_address(etcd: Installation) -> tuple[str, int]:
    return host_of(etcd.liveness_url).replace("localhost", "127.0.0.1"), port_of(etcd.liveness_url)


def _misses_etcd(etcd: Installation) -> bool:
    """Check whether the liveness probe targets an address on which etcd does not listen. If the probe has no host, only
    the port is compared.
    """
    host, port = _probe_address(etcd)
    addresses = [address for _, address, own_port in listening(etcd.flags) if own_port == port]
    return bool(etcd.liveness_url) and not any(not host or address in (host, *EVERYWHERE) for address in addresses)


def _kubelet_words(facts: Facts) -> str:
    """Return a recent kubelet error about etcd, or the kubelet's last error of any kind if it is not running."""
    if facts.probe_failure:
        return f"kubelet: {quoted(facts.probe_failure)}"
    log = facts.kubelet_log
    if not isinstance(log, Log):
        return ""
    recent = log.since(facts.now - timedelta(seconds=SHORT_LIFE_SECONDS))
    if not facts.kubelet_runs:
        return f"kubelet: {quoted(recent.last_words)}" if recent.last_words else ""
    return _complaint_about_etcd(recent)


def _complaint_about_etcd(recent: Log) -> str:
    about_etcd = [line for line in recent.lines if _ABOUT_ETCD.search(line) and not _ABOUT_API_SERVER.search(line)]
    probes = [line for line in about_etcd if _PROBE_FAILED in line]
    errors = [line for line in about_etcd if (level := KLOG.search(line)) is not None and level[1] in "EF"]
    relevant = [line for line in errors if "CrashLoopBackOff" not in line and "connection refused" not in line]
    lines = probes or relevant or [line for line in errors if "CrashLoopBackOff" in line]
    return f"kubelet: {quoted(_klog_message(lines[-1]))}" if lines else ""


def _klog_message(line: str) -> str:
    """Extract the error message from a structured klog line, dropping the other fields."""
    found = _ERROR_FIELD.search(line)
    words = found[1].replace('\\"', "") if found is not None else _KLOG_ORIGIN.sub("", line)
    return message_of((f"{_PROBE_FAILED}: " if _PROBE_FAILED in line else "") + _POD_FIELDS.sub("", words))


def _last_end(facts: Facts, member: Vitals | None, *, is_restarting: bool) -> CellDraft:
    draft = CellDraft()
    is_down = not facts.etcd_processes and facts.own_answer is None
    is_unusual = is_down or is_restarting
    if is_down:
        for log in (facts.log, facts.server_log):
            draft.mark(log.how_ended(quoted) if isinstance(log, Log) else "")
    ends = member.events(EventKind.CRASH, EventKind.STOP) if member is not None else []
    for end in ends[-1:]:
        how = "stopped by a signal" if end.kind is EventKind.STOP else quoted(end.detail) or "no message logged"
        draft.add(f"{how}, before {clock_text(end.time)}", is_unusual=is_unusual)
    if facts.last_exit is not None:
        draft.add(str(facts.last_exit), is_unusual=is_unusual)
    if member is not None and member.log is not None and not ends:
        draft.add("none in the last hour")
    return draft


def log_draft(log: Log | None, member: Vitals | None) -> CellDraft:
    """Build the cell that summarises etcd's log in `doctor`'s table of observations.

    For a running member, the summary covers the last hour (`member.log`). Otherwise, it covers the lines since etcd
    last served requests (`log`).
    """
    draft = CellDraft()
    if member is not None and member.log is not None:
        recent = [one for one in (member.log.fatal, member.log.complaint) if one and member.now - one.last < HOUR]
        for one in recent:
            draft.add(_complaint_text(one))
        draft.add("" if recent else "no warnings in the last hour")
    elif log is not None:
        errors = [message_of(line) for line in log.lines if is_error(line)]
        draft.mark(quoted(errors[-1]) if errors and errors[-1] not in log.how_ended() else "")
        complaint = commonest_complaint(log.dated)
        draft.add(_complaint_text(complaint) if complaint is not None else "")
        if not log.lines and not log.has_served:
            draft.mark("empty")
        elif complaint is None:
            draft.add("no warnings")
    return draft


def _complaint_text(complaint: Complaint) -> str:
    return f"{quoted(complaint.words)} {counted(complaint.times, 'time')}, last at {clock_text(complaint.last)}"
