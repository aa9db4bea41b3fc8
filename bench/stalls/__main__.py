"""Small calls during large requests, beside real etcd: `python -m bench.stalls [--jobs sorted,delete] [--continue] [--write]`.

A round takes about eight minutes and 8 GiB of memory. The exit status is 1 if a goal is missed. Needs `make peers`, and Linux.
"""

import argparse
import itertools
import math
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

from bench import stores, surroundings
from bench.document import publish
from bench.server.load import Figures
from bench.server.record import Record, Wish
from bench.server.sides import Side, sides
from bench.stalls.bystander import beside_small_calls
from bench.stalls.jobs import JOBS, KEYS, SESSIONS, fill
from bench.stalls.raw_client import RawClient

MIB = 1 << 20
WAIT_SECONDS, WAIT_RATIO, NEWEST_BYTES = 0.1, 2, 50 * MIB
"""The goals: a wait within one of the first two limits, and the memory for the newest ten keys."""
REQUEST_RATIO = 1.2
"""The goal for the time of each request, against etcd's."""
_COLUMNS = (("wait", 1e3, ",.0f"), ("seconds", 1, ".2f"), ("memory", 1 / MIB, ",.0f"), ("lost", 1, "g"))
_SECTION = """## Small calls during a large request

The store has {keys:,} keys of 2 KiB. One client makes the request. Another one gets and puts a small key every 10 ms, and renews
five leases of 5 s. *Wait* is its slowest call. *MiB* is the growth of the server's private memory; the jobs share a process, which
may reuse what an earlier job has freed. Each column *etcd* has the figure of {peer} for the column to its left.

| request | wait, ms | etcd | request, s | etcd | MiB | etcd | leases lost | etcd |
|---|---:|---:|---:|---:|---:|---:|---:|---:|
{rows}

{rounds}. [How the store splits requests](../docs/store.md#large-requests)."""


def main(arguments: list[str]) -> int:
    """Measure what was asked for; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.stalls", description=__doc__)
    parser.add_argument("--jobs", default=",".join(JOBS), help=f"of {','.join(JOBS)}")
    parser.add_argument("--rounds", type=int, default=1, help="in which both servers take turns")
    parser.add_argument("--minutes", type=float, default=math.inf, help="after which no further server is started")
    parser.add_argument("--continue", dest="goes_on", action="store_true", help="go on with the last run")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    jobs, peer = tuple(chosen.jobs.split(",")), surroundings.newest_peer()
    if unknown := set(jobs) - set(JOBS):
        parser.error(f"there is no job {', '.join(sorted(unknown))}")
    if peer is None:
        parser.error("bench needs a real etcd: `make peers`")
    path = stores.cache_directory() / "stalls-run.jsonl"
    record = Record.go_on(path) if chosen.goes_on else None
    record = record or Record.begin(path, Wish(jobs=jobs, rounds=chosen.rounds, seconds=0, peer=str(peer)))
    deadline = time.monotonic() + chosen.minutes * 60
    for number, session, side in itertools.product(range(record.wish.rounds), SESSIONS, sides(peer)):
        names = [name for name in session if name in record.wish.jobs]
        if record.has(number, side.name, names):
            continue
        if time.monotonic() > deadline:
            print("not everything was measured; --continue goes on", file=sys.stderr)
            return 1
        for name, figures in measure(side, names):
            print(f"{side.name}, {name}: {figures['wait'] * 1e3:.0f} ms", file=sys.stderr)
            record.add(number, side.name, name, figures)
    missed = [name for name in record.cells() if not meets_goals(record, name)]
    print(f"{section(record)}\n\ngoals missed: {', '.join(missed) or 'none'}")
    if chosen.write:
        publish("stalls", section(record))
    return 1 if missed else 0


def measure(side: Side, names: list[str]) -> Iterator[tuple[str, Figures]]:
    """Start and fill a server, and run these jobs on it."""
    with (
        tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=stores.cache_directory()) as directory,
        side.start(Path(directory) / "data", None, {}) as served,
        closing(RawClient(served.endpoint)) as client,
    ):
        fill(client)
        served.wait_for_rest()
        for name in names:
            JOBS[name].prepare(client)
            with beside_small_calls(served) as figures:
                JOBS[name].run(client)
            yield name, figures


def meets_goals(record: Record, name: str) -> bool:
    """Whether the request and the wait are short enough, no lease is lost, and the memory follows the limit."""
    ours, theirs = partial(record.median, "ours", name), partial(record.median, "theirs", name)
    is_quick = ours("wait") <= max(WAIT_SECONDS, WAIT_RATIO * theirs("wait"))
    is_quick &= ours("seconds") <= REQUEST_RATIO * theirs("seconds")
    return is_quick and not ours("lost") and (name != "newest" or ours("memory") <= NEWEST_BYTES)


def section(record: Record) -> str:
    """The section of bench/results.md."""
    rows = []
    for name in filter(record.cells().__contains__, JOBS):
        cells = [
            format(record.median(side, name, figure) * scale, form)
            for figure, scale, form in _COLUMNS
            for side in ("ours", "theirs")
        ]
        rows.append(f"| {JOBS[name].title} | {' | '.join(cells)} |")
    rounds = f"Medians of {record.rounds()} rounds" if record.rounds() > 1 else "One run of each server"
    return _SECTION.format(keys=KEYS, peer=record.wish.peer, rows="\n".join(rows), rounds=rounds)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
