"""Measures the resident memory of a process."""

from pathlib import Path

from tests.support.etcd.etcd_process import EtcdProcess


def resident(server: EtcdProcess) -> int:
    """Return the resident set size of the server process, in bytes."""
    status = Path(f"/proc/{server.pid}/status").read_text(encoding="ascii")
    return next(int(line.split()[1]) << 10 for line in status.splitlines() if line.startswith("VmRSS"))
