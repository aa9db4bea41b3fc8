"""Generates golden data for three hosts that took backups in turn and were then recovered together. See
tests/data/hosts/README.md.

Run this with the release whose output is to be recorded:

    python -m tests.support.samples.golden_three_hosts DIRECTORY
"""

import contextlib
import io
import json
import shutil
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

from backstay.cli.app import run
from backstay.runtime.clock import SystemClock
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts
from tests.support.incidents.recoveries import break_database, fill, save

STATE = "/var/lib/backstay"
KEPT_OF_STATE = ("history", "hosts", "recover")
NIGHTS = 3
KEYS = 20


def backstay(plane: ControlPlane, now: datetime, *words: object) -> Any:
    """Run a backstay command on the host `plane` with the clock set to `now`, and return its JSON output."""
    environment = {
        "BACKSTAY_HOST_ROOT": str(plane.root),
        "BACKSTAY_STATE_DIR": str(plane.path(STATE)),
        "PATH": str(peers.newest().etcd.parent),
    }
    with (
        mock.patch.object(SystemClock, "now", return_value=now),
        mock.patch("socket.gethostname", return_value=plane.name),
        contextlib.redirect_stdout(io.StringIO()) as printed,
    ):
        status = run([*map(str, words), "-o", "json", "--quiet"], environment)
    if status:
        raise SystemExit(f"{words}: status {status}: {printed.getvalue()}")
    return json.loads(printed.getvalue())


def take_turns(hosts: Hosts, night: datetime) -> None:
    """Simulate three scheduled runs on every host, starting at the time `night`."""
    for minutes in (0, 4, 5):
        for plane in hosts:
            backstay(plane, night + timedelta(minutes=minutes), "run", "--once")


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""
    today = datetime.now(UTC).replace(hour=2, minute=0, second=0, microsecond=0)
    begin, scratch = today - timedelta(days=NIGHTS, hours=12), directory / "scratch"
    with contextlib.chdir(directory), Hosts(scratch, peers.newest()) as hosts:
        hosts.wait_ready()
        first, *others = hosts
        fill(first, KEYS)
        backstay(first, begin, "config", "init", "--to", "near", "--schedule", "02:00", "--timezone", "UTC")
        for plane in others:
            backstay(plane, begin, "admit", "near", "--root-key", "recovery-near.txt", "--writer", plane.name)
        for night in range(NIGHTS, -1, -1):
            fill(first, KEYS)
            take_turns(hosts, today - timedelta(days=night))
        hosts.power_cut()
        for plane in hosts:
            break_database(plane)
        hosts.power_on()
        report = Laptop(scratch).json("recover", "--yes")
        save(first, directory / "recovered.db")
        expected = {"recovery": report, "points": backstay(first, datetime.now(UTC), "list", "near")}
        for plane in hosts:
            for name in KEPT_OF_STATE:
                shutil.copytree(plane.path(STATE) / name, directory / plane.name / name)
    for leftover in ("backstay.toml", "recovery-near.txt"):
        (directory / leftover).unlink()
    shutil.rmtree(scratch)
    (directory / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]).resolve())
