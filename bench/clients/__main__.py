"""Runs `jobs` with each client on one real etcd, restarts that etcd during the watch, and makes the table.

    python -m bench.clients             prints it; twenty seconds
    python -m bench.clients --write     puts it into docs/guide/client.md

etcd does not wait for its disk here: a client is measured, not a disk. Each takes its turn alone.
"""

import json
import queue
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import Any

from bench.document import put_section
from bench.surroundings import load, newest_peer, setup
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

JOBS = Path(__file__).with_name("jobs.py")
PAGE = Path(__file__).resolve().parents[2] / "docs" / "guide" / "client.md"
NAMES = ("backstay", "etcd3", "aetcd", "etcd3gw")
WAIT_SECONDS = 20.0
TITLES = {
    "write": "write a key and read it back",
    "prefix": "read all keys with a prefix",
    "add": "increment a counter with compare-and-swap",
    "lock": "run code while holding a lock",
    "watch": "watch a prefix and print each change",
}


def main(arguments: list[str]) -> int:
    """Measure all of them; returns the exit status."""
    peer = newest_peer()
    if peer is None:
        sys.stderr.write("no etcd is here: `make peers` installs one\n")
        return 1
    found = {}
    for name in NAMES:
        with (
            tempfile.TemporaryDirectory() as place,
            EtcdProcess(peer, Path(place) / "data", extra_args=["--unsafe-no-fsync"]) as etcd,
        ):
            found[name] = measured(name, etcd)
    text = f"{table(found)}\n\nMeasured with {setup()}; {load()}."
    sys.stdout.write(f"{text}\n")
    if "--write" in arguments:
        put_section("clients", text, PAGE)
    return 0


def measured(name: str, etcd: EtcdProcess) -> dict[str, Any]:
    """What `jobs` said, and what its watch did when the server restarted."""
    command, environment = [sys.executable], None
    if name != "backstay":
        tool = peers.tool("python-clients")
        command, environment = (
            [str(tool.program)],
            {**tool.environment, "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"},
        )
    port = etcd.http_port if name == "etcd3gw" else etcd.address.rpartition(":")[2]
    lines: queue.Queue[str] = queue.Queue()
    with subprocess.Popen(
        [*command, str(JOBS), name, str(port)],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    ) as process:
        assert process.stdout is not None
        threading.Thread(target=lambda: [lines.put(line.strip()) for line in process.stdout or ()], daemon=True).start()
        try:
            said: dict[str, Any] = json.loads(lines.get(timeout=60))
            said["restart"] = restarted(etcd, lines)
        finally:
            process.kill()
    return said


def restarted(etcd: EtcdProcess, lines: queue.Queue[str]) -> str:
    """Write until the watch sees something, restart the server, write once at once, and see what arrives."""
    for number in range(100):
        etcd.etcdctl("put", "events/before", f"before-{number}")
        try:
            lines.get(timeout=0.2)
            break
        except queue.Empty:
            continue
    etcd.stop()
    etcd.start()
    etcd.etcdctl("put", "events/after", "first-after")
    while True:
        try:
            line = lines.get(timeout=WAIT_SECONDS)
        except queue.Empty:
            return "hangs without an error"
        if line == "first-after":
            return "resumes without missing events"
        if line.startswith("RAISED "):
            return f"raises `{line.removeprefix('RAISED ')}`"
        if line == "ENDED":
            return "stops without an error"


def table(found: dict[str, dict[str, Any]]) -> str:
    """Markdown: a column for each client."""
    rows = [["", *(f"`{name}`" for name in found)], ["---", *("---:" for _ in found)]]
    for job, title in TITLES.items():
        cells = [f"{each['lines'][job]}" + (" (fails)" if job in each["failed"] else "") for each in found.values()]
        rows.append([f"lines of code to {title}", *cells])
    for call in ("put", "get"):
        rows.append([f"sequential `{call}` calls per second", *(f"{each[call]:,.0f}" for each in found.values())])
    for call in ("put", "get"):
        rows.append([f"CPU time per {call}", *(f"{each[f'{call} cost']:,.0f} µs" for each in found.values())])
    rows.append(["behaviour of a watch when the server restarts", *(each["restart"] for each in found.values())])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
