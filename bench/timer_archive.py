"""What `keep_changes` costs: `python -m bench.timer_archive --beside COMMIT [--nodes 100]`.

First a real etcd gets two minutes of a busy cluster's writes before each run. Then the rest of a day is added as batches.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from bench import surroundings
from bench.busy import Write
from bench.busy_day import RUNS_A_DAY, BusyDay
from bench.idle_run import Host
from bench.measure import Measurement, of_several
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

_RUN = ("run", "--once")


def main(arguments: list[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.timer_archive", description=__doc__)
    parser.add_argument("--beside", metavar="COMMIT", required=True, help="a backstay that keeps no changes")
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--runs", type=int, default=5, help="the table gives medians")
    parser.add_argument("--directory", type=Path, help="leave the hosts and their repositories there")
    chosen = parser.parse_args(arguments)
    day = BusyDay(chosen.nodes)
    with (
        tempfile.TemporaryDirectory() as scratch,
        EtcdProcess(peers.newest(), Path(scratch, "etcd")) as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        directory = chosen.directory or Path(scratch)
        _write(client, day.preload)
        own = Host(directory / "own", etcd.endpoint)
        other = Host(directory / "other", etcd.endpoint, commit=chosen.beside)

        def both(*words: str) -> tuple[Measurement, Measurement]:
            return own.measure(*words), other.measure(*words)

        print("| command | CPU s | beside | ratio | private MiB | beside |\n|---|---:|---:|---:|---:|---:|")
        pairs = []
        for _ in range(chosen.runs):
            _write(client, day.next_run())
            pairs.append(both(*_RUN))
        _print_row("`run`, with two minutes of changes", pairs)
        _print_row("`run`, without changes", [both(*_RUN) for _ in range(chosen.runs)])
        day.store_batches(own.environment, RUNS_A_DAY - chosen.runs)
        for command in ("status", "list"):
            _print_row(f"`{command}`, after a day", [both(command) for _ in range(chosen.runs)])
        stored = sum(batch.stat().st_size for batch in (directory / "own" / "near").glob("**/log/0*/*/*/*"))
    print(f"\n{chosen.nodes} nodes, {stored / 1e6:.0f} MB a day; medians of {chosen.runs} runs; {surroundings.load()}.")


def _write(client: Client, writes: Iterable[Write]) -> None:
    for key, value in writes:
        if value is None:
            client.kv.delete_range(key)
        else:
            client.kv.put(key, value)


def _print_row(case: str, pairs: Sequence[tuple[Measurement, Measurement]]) -> None:
    own, other = map(of_several, zip(*pairs, strict=True))
    ratio = own.processor_seconds / other.processor_seconds
    seconds = f"{own.processor_seconds:.2f} | {other.processor_seconds:.2f} | {ratio:.2f}"
    print(f"| {case} | {seconds} | {own.private_bytes >> 20} | {other.private_bytes >> 20} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
