"""Run one program and measure it: wall-clock time and the peak of its memory, private and file-mapped apart.

Linux only: memory is sampled from /proc/PID/status (RssAnon is private, RssFile is mapped from files; clean file pages
cost nothing when memory is short), of the program and of the processes that it started, added up at each moment. A
separate thread records the exact time of the exit; sampling every few milliseconds can miss a short spike.
"""

import contextlib
import os
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path
from statistics import median

SAMPLE_MILLISECONDS = 10
_SHOWN_BYTES = 2000
_TICKS = os.sysconf("SC_CLK_TCK")


class BenchFailed(Exception):
    """A measured program ended with an error; the message holds what it said."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """Seconds and peak bytes, those of child processes included."""

    seconds: float
    processor_seconds: float
    private_bytes: int
    mapped_bytes: int


def run(
    command: Sequence[str | Path], environment: Mapping[str, str] | None = None, *, allowed: Sequence[int] = (0, 3)
) -> Measurement:
    """Run `command` to its end. Raises `BenchFailed` when its status is not `allowed`; 3 says that there were warnings."""
    environment = {**_clean_environment(), **(environment or {})}
    begun = time.perf_counter()
    with (
        tempfile.TemporaryFile() as output,  # a pipe would block a program with long output between two samples
        subprocess.Popen(
            [str(part) for part in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment
        ) as process,
    ):
        private = mapped = 0
        with ThreadPoolExecutor(1) as pool:
            exited = pool.submit(_time_of_exit, process.pid)
            while not wait([exited], SAMPLE_MILLISECONDS / 1000).done:
                now_private, now_mapped = memory(process.pid)
                private = max(private, now_private)
                mapped = max(mapped, now_mapped)
        seconds = exited.result() - begun
        _, wait_status, usage = os.wait4(process.pid, 0)
        status = process.returncode = os.waitstatus_to_exitcode(wait_status)
        if status not in allowed:
            output.seek(max(0, output.seek(0, os.SEEK_END) - _SHOWN_BYTES))
            text = output.read().decode(errors="replace")
            raise BenchFailed(f"{' '.join(map(str, command))}: status {status}\n{text}")
    return Measurement(seconds, usage.ru_utime + usage.ru_stime, private, mapped)


def _time_of_exit(process_id: int) -> float:
    """Wait until a child process exits, and return the time. The caller still has to reap the process."""
    os.waitid(os.P_PID, process_id, os.WEXITED | os.WNOWAIT)
    return time.perf_counter()


def of_several(measurements: Sequence[Measurement]) -> Measurement:
    """The median time and the worst memory."""
    return Measurement(
        median(each.seconds for each in measurements),
        median(each.processor_seconds for each in measurements),
        max(each.private_bytes for each in measurements),
        max(each.mapped_bytes for each in measurements),
    )


def memory(process_id: int) -> tuple[int, int]:
    """Private and mapped bytes of a process and those that it started, and so on."""
    private, mapped = own_memory(process_id)
    for child in _children(process_id):
        more_private, more_mapped = memory(child)
        private, mapped = private + more_private, mapped + more_mapped
    return private, mapped


def has_children(process_id: int) -> bool:
    """Whether a process has started others that still run."""
    return bool(_children(process_id))


def processor_seconds(process_id: int) -> float:
    """What a process has used, with those that it started, also when they have ended."""
    try:
        text = Path(f"/proc/{process_id}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return 0.0
    used = sum(map(int, text.rpartition(")")[2].split()[11:15])) / _TICKS  # user, system, and both of ended children
    return used + sum(map(processor_seconds, _children(process_id)))


def _children(process_id: int) -> list[int]:
    found: list[int] = []
    with contextlib.suppress(OSError):  # it may end at any moment
        # A child is listed with the thread that started it.
        for path in Path(f"/proc/{process_id}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                found += map(int, path.read_text(encoding="ascii").split())
    return found


def own_memory(process_id: int) -> tuple[int, int]:
    """Private and mapped bytes of one process."""
    try:
        text = Path(f"/proc/{process_id}/status").read_text(encoding="ascii")
    except FileNotFoundError, ProcessLookupError:
        return 0, 0
    fields = dict(line.split(":", 1) for line in text.splitlines() if line.startswith("Rss"))
    sizes = {name: int(value.split()[0]) * 1024 for name, value in fields.items()}
    return sizes.get("RssAnon", 0) + sizes.get("RssShmem", 0), sizes.get("RssFile", 0)


def _clean_environment() -> dict[str, str]:
    # An installed program has its bytecode: who forbids writing any would measure the compiler.
    unwanted = ("ETCD", "BACKSTAY", "PYTHONDONTWRITEBYTECODE")
    return {name: value for name, value in os.environ.items() if not name.startswith(unwanted)}
