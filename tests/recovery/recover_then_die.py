"""A recovery that dies as soon as a line of its journal is on disk; `test_recover_killed` runs this as a program.

    python -m tests.recovery.recover_then_die ROOT SNAPSHOT ETCD VERSION LINE [LATE]

Lines are counted from 1, the plan; of 0 it lives, and its status is that of the command. It begins LATE seconds after it has
planned. The process ends as `kill -9` ends one: nothing is cleaned up.
"""

import os
import sys
import time
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.errors import BackstayError
from backstay.host import LocalHost
from backstay.recover import RecoverOptions
from tests.support.faults.faulty_disk import DEAD
from tests.support.incidents.recoveries import plan_on, recovery_on


def main(root: str, snapshot: str, etcd: str, version: str, line: str, late: str = "0") -> int:
    """Recover, and die."""
    host = LocalHost(Path(root))
    written = 0

    def die_in_time(kind: str, step: str) -> None:
        nonlocal written
        written += 1
        if written == int(line):
            os._exit(DEAD)

    options = RecoverOptions(Path(snapshot), program=EtcdProgram(Path(etcd), version))
    try:
        began = recovery_on(host).moment()
        with recovery_on(host).planning():
            plan = plan_on(host, options, began=began)
        time.sleep(float(late))
        recovery_on(host, die_in_time).begin(plan)
    except BackstayError as problem:
        sys.stderr.write(f"{problem}\n")
        return int(problem.kind.exit_status)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
