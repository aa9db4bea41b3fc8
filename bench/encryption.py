"""What encryption at rest costs: `python -m bench.encryption [--rounds 2] [--write]`. Two minutes, on a quiet machine.

The store with and without --encryption-config, and a real etcd without encryption, run at the same time and are loaded in turns,
each for less than a second: gets and puts of 1 KiB over 16 streams. Needs `make peers`, cargo for the load generator, Linux.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from statistics import median

from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Certificates
from bench import stores, surroundings
from bench.document import publish
from bench.server import load
from bench.server.sides import Served, Side, sides

VALUE_BYTES = 1024
OPTIONS = {"connections": 4, "streams": 4, "seconds": 0.6, "warm_up": 0.1, "value_size": VALUE_BYTES}
JOBS = ("get", "put")
"""Gets come first, because after many puts the servers make checkpoints."""
TURNS = 9


def encrypted(plain: Side, keys: Path) -> Side:
    """The same server with keys."""

    @contextmanager
    def start(directory: Path, files: Certificates | None, flags: Mapping[str, str]) -> Iterator[Served]:
        with plain.start(directory, files, {**flags, "encryption-config": str(keys)}) as served:
            yield served

    return Side("encrypted", start)


def main(arguments: list[str]) -> int:
    """Measure, and print the table; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.encryption")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a real etcd: `make peers`")
        return 1
    load.build()
    found: dict[tuple[str, str], list[load.Figures]] = {}
    with tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=stores.cache_directory()) as directory:
        place = Path(directory)
        keys = place / "keys"
        keys.write_text(new_key_file(bytes(range(32))))
        plain, etcd = sides(peer)
        all_sides = (plain, encrypted(plain, keys), etcd)
        for number in range(chosen.rounds):
            with ExitStack() as running:
                served = [
                    (each, running.enter_context(each.start(place / f"{each.name}-{number}", None, {})))
                    for each in all_sides
                ]
                for _, server in served:
                    load.fill(server, value_size=VALUE_BYTES)
                for job, turn in product(JOBS, range(TURNS)):
                    for side, server in served if turn % 2 == 0 else reversed(served):
                        found.setdefault((job, side.name), []).append(load.run(server, job, **OPTIONS))
    text = table(found)
    method = f"Medians of {chosen.rounds * TURNS} turns of {OPTIONS['seconds']} s"
    text += f"\n\n{method}; {surroundings.load()}."
    text += "\nThe last column is the median of the ratios in the single turns, so it can differ from the ratio of the two medians."
    print(text)
    if chosen.write:
        publish("encryption", text)
    return 0


def table(found: Mapping[tuple[str, str], list[load.Figures]]) -> str:
    """The medians in Markdown. The ratio is that of the two stores in one turn, because the machine may change between turns."""
    lines = [
        "## Encryption at rest",
        "",
        "| values of 1 KiB, 16 calls at a time | plain store | encrypted | etcd, plain | median of the ratios encrypted / plain |",
        "| --- | --- | --- | --- | --- |",
    ]
    for job in JOBS:
        ours, sealed, theirs = (found[job, name] for name in ("ours", "encrypted", "theirs"))
        for what, unit, digits in (("rate", "/s", 1.0), ("processor", " µs", 1e6)):
            cells = [median(each[what] for each in side) * digits for side in (ours, sealed, theirs)]
            ratio = median(two[what] / one[what] for one, two in zip(ours, sealed, strict=True))
            name = f"{job}s" if what == "rate" else f"CPU time of a {job}"
            lines.append(f"| {name} | " + " | ".join(f"{each:,.0f}{unit}" for each in cells) + f" | {ratio:.2f} |")
    return "\n".join(lines)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
