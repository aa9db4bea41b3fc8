"""Small calls in a store of two million keys, directly after its start, beside real etcd: `python -m bench.many_keys [--write]`.

It takes four minutes. The exit status is 1 if a goal is missed. Needs `make peers`, and Linux.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from bench import stores, surroundings
from bench.document import publish
from bench.server.load import Figures
from bench.server.sides import Served, sides
from bench.stalls.bystander import beside_small_calls
from bench.stalls.raw_client import RawClient

KEYS, VALUE_BYTES, PAGE = 2_000_000, 64, 500
WAIT_SECONDS = 0.1
"""The goal: small calls wait at most this long, or no longer than in etcd."""
_SECTION = """## Two million keys

The store has {keys:,} keys with values of {size} bytes. Each key is in its second version. The requests follow
the start of the server, in this order. *Wait* is the slowest small call of another client, as in the table above.

| request | wait, ms | etcd | request, s | etcd |
|---|---:|---:|---:|---:|
{rows}

Afterwards, backstay has {ours:,.0f} MiB of private memory, and etcd {theirs:,.0f} MiB. One run of each server."""


def main(arguments: list[str]) -> int:
    """Measure both sides; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.many_keys", description=__doc__)
    parser.add_argument("--keys", type=int, default=KEYS)
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    if (peer := surroundings.newest_peer()) is None:
        parser.error("bench needs a real etcd: `make peers`")
    figures, memory = dict[str, dict[str, Figures]](), dict[str, float]()
    with tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=stores.cache_directory()) as place:
        file = Path(place, "store.db")
        stores.write(file, _records(chosen.keys), chosen.keys + 1)
        for side in sides(peer):
            print(f"measuring {side.name}", file=sys.stderr)
            stores.restore(file, Path(place, side.name))
            with side.start(Path(place, side.name), None, {}) as served:
                figures[side.name] = dict(measure(served, chosen.keys))
                memory[side.name] = served.resting_bytes() / stores.MIB
    pairs = {title: (ours, figures["theirs"][title]) for title, ours in figures["ours"].items()}
    rows = [
        f"| {title} | {ours['wait'] * 1e3:,.0f} | {theirs['wait'] * 1e3:,.0f} | {ours['seconds']:.2f} | {theirs['seconds']:.2f} |"
        for title, (ours, theirs) in pairs.items()
    ]
    text = _SECTION.format(keys=chosen.keys, size=VALUE_BYTES, rows="\n".join(rows), **memory)
    missed = [title for title, (ours, theirs) in pairs.items() if ours["wait"] > max(WAIT_SECONDS, theirs["wait"])]
    missed += ["memory"] if memory["ours"] >= memory["theirs"] else []
    print(f"{text}\n\ngoals missed: {', '.join(missed) or 'none'}")
    if chosen.write:
        publish("many_keys", text)
    return 1 if missed else 0


def measure(served: Served, keys: int) -> Iterator[tuple[str, Figures]]:
    """Make each request once."""
    older = 2 * keys - keys // 100  # before the last records of the file, so that the store cannot know its count
    requests: dict[str, dict[str, Any]] = {
        f"the first range: a page of {PAGE} keys": {"limit": PAGE},
        "a page at an older revision": {"limit": PAGE, "revision": older},
        "a tenth of the keys at that revision, without values": {
            "limit": keys // 10,
            "revision": older,
            "keys_only": True,
        },
        "all keys, without values": {"keys_only": True},
    }
    with closing(RawClient(served.endpoint)) as client:
        for title, options in requests.items():
            with beside_small_calls(served) as figures:
                client.call("KV/Range", rpc.RangeRequest(key=b"/k/", range_end=b"/k0", **options))
            yield title, figures


def _records(count: int) -> Iterator[Record]:
    """The second version of each key. The order of the keys is not that of their revisions."""
    for number in range(count):
        key, revision = b"/k/%03d/%08d" % (number % 200, number), count + 2 + number
        yield Record(RevisionKey(revision, 0), KeyValue(key, number + 2, revision, 2, bytes(VALUE_BYTES)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
