"""Count the consecutive scheduled runs that found no healthy etcd member. The counter file exists only during an outage."""

import json
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, remove_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.runtime.clock import boot_id

RUNS_BEFORE_ALERT = 3
"""The number of consecutive runs that must normally detect an outage before an alert is sent. An etcd restart, for
example during an upgrade, completes before the third run.
"""


def count_run(state: Path, cluster: str, *, is_outage: bool) -> int:
    """Update and return the number of consecutive runs that detected an etcd outage.

    A reboot resets the count. Otherwise, one reboot would count twice, because the runs at shutdown and at startup
    occur within seconds of each other and both find etcd down.
    """
    file = StateDirectory(state).cluster(cluster).outage
    if not is_outage:
        remove_note(file)
        return 0
    boot = boot_id()
    runs = 1
    with suppress(OSError, ValueError, TypeError, KeyError):
        stored = json.loads(read_note(file))
        if stored["boot"] == boot:
            runs += int(stored["runs"])
    with suppress(errors.BackstayError):
        write_note(LocalDisk(), file, json.dumps({"boot": boot, "runs": runs}).encode())
    return runs
