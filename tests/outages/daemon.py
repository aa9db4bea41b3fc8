"""A program that a supervisor of a machine runs, and whose output it logs."""

import shlex
import subprocess
import threading
from collections.abc import Callable, Mapping

from tests.support.life.machine import CAPTURED, Machine

_GO = {"GOGC": "400", "GOMAXPROCS": "2"}
"""These save a third of the API server's processor time."""


def start_daemon(
    machine: Machine, script: str, variables: Mapping[str, str], cgroup: str, log: Callable[[str], None]
) -> subprocess.Popen[bytes]:
    """Run a shell script that ends with `exec`. No cgroup is created: only the machine's /proc shows the process in `cgroup`."""
    disguise = f"echo 0::{shlex.quote(cgroup)} > /run/cgroup-$$; mount -c --bind /run/cgroup-$$ /proc/$$/cgroup"
    process = machine.start_daemon(["sh", "-ec", f"{disguise}\n{script}"], {**_GO, **variables}, **CAPTURED)

    def copy_output() -> None:
        assert process.stdout is not None
        with process.stdout as lines:
            for line in lines:
                log(line.decode(errors="replace").rstrip("\n"))

    threading.Thread(target=copy_output, daemon=True).start()
    return process
