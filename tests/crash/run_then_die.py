"""Runs of `backstay run --now` that get SIGKILL before a durable step; `test_break_check_killed` starts this.

Each line of the input has the number of the step, the time, and the directories in which steps count. A step gives a file its
name, or removes it. Each line of the output has the exit status. Children are forked before gRPC or a thread has started.
"""

import itertools
import json
import os
import signal
import sys
from datetime import UTC, datetime

import backstay.backups.agent.plain_destination
import backstay.backups.agent.repository_destination
import backstay.backups.agent.run_problems  # noqa: F401
from backstay.cli.app import run
from backstay.cluster import etcd_binary
from backstay.runtime.clock import SystemClock

_TARGETS = {"os.link": 1, "os.rename": 1, "os.remove": 0}
"""For each audit event, the position of the path that it changes."""


def run_until(step: int, time: str, directories: list[str]) -> int:
    steps = itertools.count(1)

    def count(event: str, arguments: tuple[object, ...]) -> None:
        path = str(arguments[_TARGETS[event]]) if event in _TARGETS else ""
        is_temporary = path.rpartition("/")[2].startswith(".")
        if path.startswith(tuple(directories)) and not is_temporary and next(steps) == step:
            os.kill(os.getpid(), signal.SIGKILL)
        if event == "os.link":  # the storage has the clock of the test too
            os.utime(arguments[0], (SystemClock().now().timestamp(),) * 2)

    ahead = datetime.fromisoformat(time) - datetime.now(UTC)
    SystemClock.now = lambda _: datetime.now(UTC) + ahead
    etcd_binary.USUAL_PLACES = ()
    os.chdir(os.environ["BACKSTAY_HOST_ROOT"])
    os.dup2(2, 1)
    sys.addaudithook(count)
    return run(["run", "--now"], dict(os.environ))


def main() -> None:
    for line in sys.stdin:
        if (child := os.fork()) == 0:
            os._exit(run_until(*json.loads(line)))
        os.write(1, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


if __name__ == "__main__":
    main()
