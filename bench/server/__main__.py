"""The server side by side with real etcd: `python -m bench.server [--jobs put,get] [--continue] [--write]`.

Both servers take turns in each cell, on the same disk; the table gives medians. The whole run takes less than ten minutes,
and a machine that does nothing else. What an interruption left goes on with --continue; --write makes the first screen of
bench/results.md and the chart. Needs `make peers`, cargo for the load generator, Linux.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from bench import stores, surroundings
from bench.document import publish
from bench.server import chart, goals, load, page
from bench.server.record import Record, Wish
from bench.server.sessions import JOBS, SESSIONS, Place
from bench.server.sides import Side, earlier, sides

ROUNDS, SECONDS, MINUTES = 5, 1.0, 9.5


def main(arguments: list[str]) -> int:
    """Measure what was asked for; returns the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.server", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--jobs", default=",".join(JOBS), help=f"of {','.join(JOBS)}")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="in which both servers take turns")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="that most cells are measured for")
    parser.add_argument("--minutes", type=float, default=MINUTES, help="after which nothing new is begun")
    parser.add_argument(
        "--continue", dest="goes_on", action="store_true", help="go on with the last run, as it was asked for"
    )
    parser.add_argument("--beside", metavar="SRC", help="also measure the backstay in this `src` directory")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    jobs = tuple(chosen.jobs.split(","))
    if unknown := set(jobs) - set(JOBS):
        parser.error(f"there is no job {', '.join(sorted(unknown))}; there are {', '.join(JOBS)}")
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a real etcd with etcdutl: `make peers`")
        return 1
    path = stores.cache_directory() / "server-run.jsonl"
    record = Record.go_on(path) if chosen.goes_on else None
    if record is None:
        record = Record.begin(path, Wish(jobs, chosen.rounds, chosen.seconds, str(peer)))
    try:
        load.build()
        more = [earlier(chosen.beside)] if chosen.beside else []
        is_whole = measure(record, [*sides(peer), *more], time.monotonic() + chosen.minutes * 60)
    except load.LoadFailed as problem:
        print(problem, file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        is_whole = False
    found = list(goals.reached(record))
    print(f"{page.goals(found)}\n\n{page.details(record)}\n\n{surroundings.machine()}; {surroundings.load()}")
    if chosen.beside and is_whole:
        print(f"\n{page.ratios(list(goals.reached(record, 'earlier')), 'earlier')}")
    if not is_whole:
        print(f"\nnot everything was measured {record.wish.rounds} times; --continue goes on", file=sys.stderr)
    if chosen.write:
        chart.write(found, record.wish.peer)
        publish("server", page.section(record, found))
    return 0


def measure(record: Record, servers: Sequence[Side], deadline: float) -> bool:
    """Do what the record does not have yet, as long as there is time; whether everything was done."""
    wish = record.wish
    with tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=stores.cache_directory()) as directory:
        place = Place(Path(directory), wish.seconds)
        for number in range(wish.rounds):
            for session in SESSIONS:
                wanted = [job for job in session.cells if job in wish.jobs]
                cells = [cell for job in wanted for cell in session.cells[job]]
                if all(record.has(number, side.name, cells) for side in servers):
                    continue
                if time.monotonic() > deadline:
                    return False
                print(f"round {number + 1} of {wish.rounds}: {', '.join(wanted)}", file=sys.stderr)
                order = servers if number % 2 == 0 else servers[::-1]
                with ExitStack() as stack:
                    runs = [stack.enter_context(closing(session.run(side, place, wanted))) for side in order]
                    for turn in zip(*runs, strict=True):
                        for side, (cell, figures) in zip(order, turn, strict=True):
                            record.add(number, side.name, cell, figures)
    return True


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
