"""Reads the kernel's statistics on host load. A statistic that the kernel does not provide is returned as 0 or an empty string."""

import contextlib
import os
import re
from collections.abc import Iterable

from backstay.host.interface import Host
from backstay.runtime import file_status

_RESOURCES = {"cpu": "CPU", "memory": "memory", "io": "I/O"}
_LAST_MINUTE = re.compile(r"some .*?avg60=(\d+)")
_HIGH_PERCENT = 25
_STEAL_COLUMN = 8


def processor_wait_seconds(host: Host, pids: Iterable[int]) -> float:
    """Return the total time, in seconds, that these processes have spent waiting for a CPU. This is the run queue wait
    time of all their threads, plus the average steal time per CPU.
    """
    seconds = 0.0
    with contextlib.suppress(OSError, ValueError, IndexError):
        ticks = int(host.path("/proc/stat").read_text(encoding="ascii").split()[_STEAL_COLUMN])
        seconds += ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)
        for file in (file for pid in pids for file in file_status.glob(host.path(f"/proc/{pid}/task"), "*/schedstat")):
            seconds += int(file.read_text(encoding="ascii").split()[1]) / 1e9
    return seconds


def pressure_text(host: Host) -> str:
    """Describe the resources under high pressure in the last minute, based on pressure stall information (PSI). Return
    an empty string if there are none.
    """
    waits = []
    for name, resource in _RESOURCES.items():
        with contextlib.suppress(OSError):
            found = _LAST_MINUTE.match(host.path(f"/proc/pressure/{name}").read_text(encoding="ascii"))
            if found is not None and int(found[1]) >= _HIGH_PERCENT:
                waits.append(f"{resource} pressure {found[1]}%")
    return f"host {', '.join(waits)}" if waits else ""
