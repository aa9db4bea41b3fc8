"""The repository measured: `python -m bench.repository [--scale S] [--write]`, parts chosen with --parts.

    points   bytes that a point of the busy cluster (bench/busy.py) takes, as state and as history, restic 0.14 and zstd
             beside it; 8,640 points by the formula of `extrapolated`
    chain    restore and verify of the longest chain that the base rule allows on that cluster
    living   backup of a running etcd of 1 GiB (or --size) while a client puts, beside `etcdctl snapshot save`

`bench.files` has the backups of an idle etcd, and the restore of a point of 1 GiB. `--scale` makes the busy cluster smaller: fewer
objects and writes of the same sizes, so bytes go with it. At 0.1, the usual one, all parts take about five minutes on two idle
processors; at 1 half an hour. Needs the peers of `make peers` and Linux.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from bench import cells, stores
from bench.busy import INTERVAL_SECONDS, BusyCluster
from bench.busy_store import BusyStore, advance
from bench.document import publish
from bench.measure import Measurement
from bench.places import Place, Restic
from bench.surroundings import newest_peer

MB, MIB = 1_000_000, 1 << 20
POINTS = 8640
"""Every quarter of an hour for ninety days."""
YOUNG_POINTS = 7 * 24 * 3600 // INTERVAL_SECONDS
MERGED = 8
MOST_CHAIN = 96
"""A base is made every day at the latest."""
RATIO = 8.0
"""... and when the runs since the last one are so many times its size (`repository.continuing.BaseRule`)."""


@dataclass(slots=True)
class Results:
    """What is printed and written."""

    lines: list[str]

    def say(self, text: str = "") -> None:
        """One more line."""
        self.lines.append(text)


def main(arguments: list[str]) -> int:
    """Measure what was asked for; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.repository", description=__doc__)
    parser.add_argument("--parts", default=",".join(PARTS), help=f"of {','.join(PARTS)}")
    parser.add_argument("--scale", type=float, default=0.1, help="of the busy cluster; 1 is its full size")
    parser.add_argument("--size", type=int, default=1024, help="MiB of the store of `living`")
    parser.add_argument("--runs", type=int, default=2, help="of each command of `living`")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    results = Results(["## The repository", ""])
    with tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=stores.cache_directory().parent) as place:
        for part in chosen.parts.split(","):
            print(f"measuring {part}", file=sys.stderr)
            directory = Path(place) / part
            directory.mkdir()
            PARTS[part](chosen, directory, results)
            shutil.rmtree(directory)
    load = os.getloadavg()
    results.say(
        f"Load average of the last five and fifteen minutes: {load[1]:.1f}, {load[2]:.1f}; {os.cpu_count()} processors."
    )
    text = "\n".join(results.lines)
    print(text)
    if chosen.write:
        publish("repository", text)
    return 0


# --- the parts ---


def points(chosen: argparse.Namespace, directory: Path, results: Results) -> None:
    """Bytes a point, after `MERGED` intervals; one backup over all of them is what a merge of them leaves."""
    cluster, store = _busy(chosen.scale)
    often, rarely = Place(directory / "often"), Place(directory / "rarely")
    other, snapshot = Restic(directory / "restic"), directory / "snapshot.db"
    advance(store, cluster)  # so that the first base has a compacted history below it, as every real one
    measured: list[Measurement] = []
    packed: list[int] = []
    restic_bytes = [0]
    for number in range(MERGED + 1):
        size = store.save(snapshot)
        measured.append(often.backup("--from", snapshot))
        if number in (0, MERGED):
            rarely.backup("--from", snapshot)
        restic_bytes.append(other.backup(snapshot))
        packed.append(len(_output(["zstd", "-3", "-q", "--stdout", str(snapshot)])) if shutil.which("zstd") else 0)
        advance(store, cluster)
    runs, merged = often.runs(), rarely.runs()["state"]
    state, history = mean(runs["state"]), mean(runs["history"][1:])
    whole = 1 / chosen.scale / MB
    base = runs["base"][0] * whole
    theirs = mean(after - before for before, after in pairwise(restic_bytes[2:])) * whole
    rows = [
        ("the snapshot file", size * whole, size * whole),
        ("zstd -3 of the file", packed[0] * whole, mean(packed) * whole),
        ("restic 0.14", restic_bytes[1] * whole, theirs),
        ("**backstay**: the current keys and values", base, state * whole),
    ]
    results.say("### The size of a backup\n")
    results.say(
        f"A generated busy cluster is backed up every quarter of an hour. We measured it at {chosen.scale:g} of its size,"
        " and scaled the figures up to the full size."
    )
    results.say("\n| what | first backup, MB | each further backup, MB |\n|---|---:|---:|")
    for what, first, each in rows:
        results.say(f"| {what} | {first:,.1f} | {each:,.2f} |")
    results.say(f"| **backstay**, in addition: the old revisions | not measured | {history * whole:,.2f} |")
    results.say(
        "\nWhen you delete a backup, its data files stay as long as later backups need them."
        f" If you keep only one backup in {MERGED}, you can [merge {MERGED} data files into one]"
        "(guide/retention.md#reduce-storage-usage)."
        f" The current keys and values then take {merged[-1] * whole / MERGED:.2f} MB for each quarter of an hour,"
        f" instead of {state * whole:.2f} MB.\n"
    )
    total = extrapolated(base, state * whole, history * whole, merged[-1] * whole / MERGED)
    results.say(
        f"The next table is calculated for {POINTS:,} backups: one every quarter of an hour for ninety days. It assumes at least"
        f" one full backup a day. A full backup comes sooner if the changes have grown to {RATIO:g} times the size of the last"
        " full backup.\n"
    )
    results.say("| kept | GB |\n|---|---:|")
    for what, size_gb in (
        ("every backup, with old revisions for seven days (the rule `15m for 90d`)", total.kept),
        ("every backup, with all old revisions (`--all-within 90d`)", total.with_history),
        (f"after seven days only one backup in {MERGED}", total.thinned),
        ("restic, every backup", (restic_bytes[1] * whole + POINTS * theirs) / 1000),
        ("plain files", POINTS * size * whole / 1000),
    ):
        results.say(f"| {what} | {size_gb:,.0f} |")
    results.say()
    cpu = mean(each.processor_seconds for each in measured[1:])
    results.say(
        f"One backup of a snapshot file of {size / MIB:.0f} MiB uses {cpu:.2f} s of processor time and "
        f"{max(each.private_bytes for each in measured) / MIB:.0f} MiB of private memory.\n"
    )


class Extrapolated(NamedTuple):
    """GB of `POINTS` points: all of them, all with their history, and thinned."""

    kept: float
    with_history: float
    thinned: float


def extrapolated(base: float, state: float, history: float, merged: float) -> Extrapolated:
    """From MB of one point: states + bases + histories.

    A base is made whenever the states since the last are `RATIO` times its size, but at least one a day. Points of the last seven
    days have their history. Thinned: of the points older than that one of `MERGED` stays, with one run for the states between.
    """

    def bases(each: float) -> float:
        return max(each * POINTS / (RATIO * base), POINTS / MOST_CHAIN) * base

    old = POINTS - YOUNG_POINTS
    states = POINTS * state + bases(state)
    thinned = YOUNG_POINTS * (state + history) + old * merged + bases(merged)
    return Extrapolated((states + YOUNG_POINTS * history) / 1000, (states + POINTS * history) / 1000, thinned / 1000)


def chain(chosen: argparse.Namespace, directory: Path, results: Results) -> None:
    """Back up until a new base is due; restore and verify the point before it."""
    cluster, store = _busy(chosen.scale)
    place, snapshot = Place(directory / "repository"), directory / "snapshot.db"
    size = store.save(snapshot)
    place.backup("--from", snapshot)
    while True:
        runs = place.runs()
        if len(runs["state"]) == MOST_CHAIN - 1 or sum(runs["state"]) > RATIO * runs["base"][0]:
            break
        advance(store, cluster)
        size = store.save(snapshot)
        place.backup("--from", snapshot)
    restored = place.restore(directory / "restored.db")
    verified = place.verify()
    results.say(
        f"### The longest chain\n\nA *chain* is a full backup and the incremental backups after it. "
        f"This one has {len(runs['state'])} incremental backups of a store of {size / MIB:.0f} MiB. "
        f"A restore of the last one reads {(runs['base'][0] + sum(runs['state'])) / MB:.0f} MB.\n"
    )
    results.say("| command | seconds | CPU s | private MiB |\n|---|---:|---:|---:|")
    for what, each in (("restore to a file", restored), ("`verify --level rebuilt`", verified)):
        results.say(f"| {what} {_row(each)} |")
    results.say()


def living(chosen: argparse.Namespace, directory: Path, results: Results) -> None:
    """A backup while a client puts."""
    peer = newest_peer()
    assert peer is not None
    store = stores.prepare(chosen.size * MIB, stores.cache_directory())
    bench = cells.Bench(peer, directory, chosen.runs)
    place = Place(directory / "place")
    losses: list[list[tuple[float, float]]] = [[], []]
    with cells.serving(bench, store, directory / "serving") as etcd:
        place.backup("--endpoints", etcd.endpoint)

        def ours() -> Measurement:
            return place.backup("--endpoints", etcd.endpoint)

        theirs = partial(cells.saved_by_etcdctl, bench, etcd)
        busy, saved = bench.alternate(
            lambda: cells.under_load(etcd, ours, losses[0]), lambda: cells.under_load(etcd, theirs, losses[1])
        )
    verified = place.verify()
    results.say(f"### A running etcd of {store.label} while a client puts\n")
    results.say("| command | seconds | CPU s | private MiB | puts/s before the command | puts/s during it |")
    results.say("|---|---:|---:|---:|---:|---:|")
    for what, each, rates in (("backup", busy, losses[0]), ("etcdctl snapshot save", saved, losses[1])):
        before, during = mean(rate[0] for rate in rates), mean(rate[1] for rate in rates)
        results.say(f"| {what} {_row(each)} | {before:,.0f} | {during:,.0f} |")
    results.say(f"| `verify --level rebuilt` of the newest backup {_row(verified)} | | |")
    results.say()


PARTS: dict[str, Callable[[argparse.Namespace, Path, Results], None]] = {
    "points": points,
    "chain": chain,
    "living": living,
}


def _busy(scale: float) -> tuple[BusyCluster, BusyStore]:
    cluster, store = BusyCluster(scale=scale), BusyStore()
    for key, value in cluster.preload():
        store.write(key, value)
    advance(store, cluster)
    return cluster, store


def _output(command: list[str]) -> bytes:
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def _row(each: Measurement) -> str:
    return f"| {each.seconds:.2f} | {each.processor_seconds:.2f} | {each.private_bytes / MIB:.0f}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
