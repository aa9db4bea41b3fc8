"""Reads the end of etcd's log where the host keeps it. Called by `start`.

    kubeadm, RKE2, OpenShift    /var/log/pods/NAMESPACE_etcd-*/etcd/N.log    one file for each start of etcd
    systemd, k0s, k3s           the journal of the unit
    all                         the file that --log-outputs or StandardOutput= names

The files can be read while the container runtime is down. If etcd has served clients, all lines up to that moment are ignored.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from datetime import datetime
from itertools import pairwise
from pathlib import Path

from backstay.doctor.log_lines import STAMP, last_error, moment_of
from backstay.doctor.start_facts import LastWords
from backstay.errors.suggest import fragment as suggest
from backstay.host import Host
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.discovery.systemd import UNIT

READ_BYTES = 1 << 20
LINES = 2000
SHORT_LIFE_SECONDS = 600
"""If etcd does not serve within some minutes after its start, the kubelet or systemd ends it."""

_PODS = {
    InstallationKind.OPENSHIFT: "openshift-etcd_etcd-*/etcd/*.log",
    InstallationKind.STATIC_POD: "*_*etcd-*/etcd/*.log",
    InstallationKind.RKE2: "*_etcd-*/etcd/*.log",
    InstallationKind.KUBEADM_FILES: "*_etcd-*/etcd/*.log",
}
_USUAL_FILES = {InstallationKind.K3S: ("/var/log/k3s.log",), InstallationKind.SYSTEMD: ("/var/log/etcd.log",)}
_NO_FILES = ("", "default", "stderr", "stdout", "systemd/journal")
_SERVES = "ready to serve client requests"
BEGINS = re.compile(r"starting an etcd server|etcd Version: ")
_ENDS_K0S = "Error: failed to start "
"""k0s writes this when it ends, for example because its cluster refuses the new member."""
_OF_KUBERNETES = re.compile(r"(?:^|\s)[IWE]\d{4} \d\d:\d\d:\d\d\.\d+ ")
"""The beginning of a message of the kubelet or the API server, which k3s writes into the same log."""
_SIGNAL = re.compile(r"received (?:\w+ )?signal[;,] shutting down")
_PANIC = re.compile(r'"level":"panic".*?"msg":"([^"]*)"')
"""Go repeats the message of a panic in a later line, but without the field `error`, which has the reason."""
_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d")


def read(host: Host, installation: Installation) -> LastWords | None:
    """The end of the log; None if there is none, or if this user may not read it."""
    for origin, lines in _sources(host, installation):
        if lines:
            return of_lines(origin, lines)
    return None


def lacks_container(host: Host, installation: Installation) -> bool:
    """Whether other pods have logs on this host, but etcd's pod has none."""
    pattern, directory = _PODS.get(installation.kind), host.path("/var/log/pods")
    try:
        return pattern is not None and any(directory.iterdir()) and not any(directory.glob(pattern))
    except OSError:
        return False


def of_lines(origin: str, lines: Sequence[str]) -> LastWords:
    """The relevant part of `lines`."""
    plain = [_plain(line) for line in lines]
    served = max((number for number, line in enumerate(plain) if _SERVES in line), default=-1)
    repeated = {f"panic: {found[1]}" for line in plain[served + 1 :] if (found := _PANIC.search(line))}
    kept = [
        number for number in range(served + 1, len(plain)) if plain[number].strip() and plain[number] not in repeated
    ]
    return LastWords(origin, tuple(plain[number] for number in kept), _killed(plain), served >= 0, _times(lines, kept))


def _times(lines: Sequence[str], kept: Iterable[int]) -> tuple[datetime | None, ...]:
    """The time of each kept line. A line without a time continues the line before it."""
    times: list[datetime | None] = []
    for number in kept:
        times.append(moment_of(lines[number]) or (times[-1] if times else None))
    return tuple(times)


def _sources(host: Host, installation: Installation) -> Iterable[tuple[str, Sequence[str]]]:
    named = [output.strip() for output in installation.flags.get("log-outputs", "").split(",")]
    files = [host.path(output) for output in named if output not in _NO_FILES]
    if installation.output is not None:
        files.append(installation.output)
    for path in files:
        yield str(path), _end_of(path)
    if (pattern := _PODS.get(installation.kind)) is not None:
        yield _of_pods(host.path("/var/log/pods"), pattern)
    elif unit := installation.unit or (UNIT if installation.kind is InstallationKind.SETTINGS_FILE else ""):
        command = suggest(
            "journalctl -u {}", unit.removesuffix(".service")
        )  # a script that was not understood may run it
        yield command, [line for line in host.journal(unit) if _is_of_etcd(line, unit)]
    for name in _USUAL_FILES.get(installation.kind, ()):
        yield name, [line for line in _end_of(host.path(name)) if _is_of_etcd(line, installation.unit)]


def _of_pods(directory: Path, pattern: str) -> tuple[str, Sequence[str]]:
    """The path of the newest log; and the last lines of the previous log, followed by the last lines of the newest log.

    An etcd that has just restarted has written little, so its own log may not show the problem.
    """
    try:
        found = sorted(directory.glob(pattern), key=lambda path: path.stat().st_mtime_ns)[-2:]
    except OSError:
        return "", ()
    return (str(found[-1]), [line for path in found for line in _end_of(path)]) if found else ("", ())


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
        return _OF_KUBERNETES.search(line) is None
    return "component=etcd" in line or _ENDS_K0S in line or not unit.startswith("k0s")


def _plain(line: str) -> str:
    """The line as etcd wrote it, without the additions of the container runtime or k0s."""
    line = STAMP.sub("", line)
    if line.startswith('{"log":'):  # dockershim's files
        try:
            line = str(json.loads(line)["log"]).rstrip()
        except (ValueError, KeyError, TypeError):
            return line
    return line.replace('\\"', '"') if "component=etcd" in line else line


def _killed(lines: Sequence[str]) -> int:
    """How many times in a row etcd was ended soon after its start, for example by a probe or by systemd's start timeout.

    etcd logs a signal only while it serves. Before that, its log ends without an error. The latest run counts only if its log shows
    a signal, because etcd may still be running.
    """
    begins = [number for number, line in enumerate(lines) if BEGINS.search(line)]
    lives = [lines[start:end] for start, end in pairwise([*begins, len(lines)])]
    count = 0
    for number, life in reversed(list(enumerate(lives))):
        times = [datetime.fromisoformat(found[0]) for line in life if (found := _TIME.search(line))]
        is_short = bool(times) and (times[-1] - times[0]).total_seconds() < SHORT_LIFE_SECONDS
        if not is_short or not (any(map(_SIGNAL.search, life)) or last_error(life) == ""):
            break
        count += any(map(_SIGNAL.search, life)) or number < len(lives) - 1
    return count
