"""Counts the runs in a row that have found no member of etcd serving. The note exists only during an outage."""

import json
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, remove_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.runtime.clock import boot_id

RUNS_BEFORE_ALERT = 3
"""A restart of etcd, as in an upgrade, is over before the third run."""


def count_run(state: Path, cluster: str, *, is_outage: bool) -> int:
    """Add the present run, and return the count.

    A reboot begins it anew: the runs of the shutdown and of the start come within seconds, and both find etcd down.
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
