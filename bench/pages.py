"""Everything that a store holds, read in pages as an API server reads it: `python -m bench.pages [--mebibytes 8192] [--rounds 3]`.

Each page has 1,000 keys of the same revision, and the next one begins behind the last key. One client asks backstay and real etcd
in turns, which serve the same data directory, one after the other. For each page etcd counts all keys behind it, so it takes a
quarter of an hour for 8 GiB. Needs `make peers`, Linux, and twice the store of disk.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from bench import stores, surroundings
from bench.server.sides import Served, Side, sides

PAGE_KEYS = 1_000
_KEYS_FIELD = 2


def main(arguments: list[str]) -> int:
    """Measure; with --read be the client."""
    parser = argparse.ArgumentParser(prog="python -m bench.pages", description=__doc__)
    parser.add_argument("--mebibytes", type=int, default=1024, help="of the store")
    parser.add_argument("--rounds", type=int, default=1, help="in which both servers take turns")
    parser.add_argument("--read", metavar="ENDPOINT", help=argparse.SUPPRESS)
    chosen = parser.parse_args(arguments)
    if chosen.read:
        print(json.dumps(read_all(chosen.read)))
        return 0
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a real etcd with etcdutl: `make peers`")
        return 1
    directory = stores.cache_directory()
    store = stores.prepare(chosen.mebibytes * stores.MIB, directory)
    found: dict[str, list[dict[str, float]]] = {"ours": [], "theirs": []}
    with tempfile.TemporaryDirectory(prefix="backstay-bench-", dir=directory) as scratch:
        data = Path(scratch) / "data"
        command = ["snapshot", "restore", str(store.path), "--data-dir", str(data), "--keep-revision"]
        subprocess.run([sys.executable, "-m", "backstay", *command], check=True, capture_output=True)
        for number in range(chosen.rounds):
            both = sides(peer)
            for side in both if number % 2 == 0 else reversed(both):
                found[side.name].append(_measured(side, data))
                print(f"{side.name}: {found[side.name][-1]}", file=sys.stderr)
    print(_table(found, store))
    print(f"\n{surroundings.machine()}; {surroundings.load()}")
    return 0


def _measured(side: Side, data: Path) -> dict[str, float]:
    with side.start(data, None, {}) as served:
        with (data / "member" / "snap" / "db").open("rb") as database:  # into the kernel's cache
            while database.read(1 << 20):
                pass
        before = served.processor_seconds()
        return {**_ask(served), "processor": served.processor_seconds() - before}


def _ask(served: Served) -> dict[str, float]:
    """In a process of its own: gRPC and new processes do not go together."""
    command = [sys.executable, "-m", "bench.pages", "--read", served.endpoint]
    answer: dict[str, float] = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)
    return answer


def read_all(endpoint: str) -> dict[str, float]:
    """Read every key; seconds of all pages and of the slowest. Answers stay bytes, of which only the last key is looked at."""
    import grpc

    from backstay.formats.protowire import bytes_field, int_field, read_fields

    options = [("grpc.max_receive_message_length", -1)]
    with grpc.insecure_channel(endpoint.removeprefix("http://"), options) as channel:
        call = channel.unary_unary("/etcdserverpb.KV/Range")
        key, revision, count, size, slowest = b"\0", 0, 0, 0, 0.0
        begun = time.perf_counter()
        while True:
            request = bytes_field(1, key) + bytes_field(2, b"\0") + int_field(3, PAGE_KEYS) + int_field(4, revision)
            asked = time.perf_counter()
            answer: bytes = call(request)
            slowest = max(slowest, time.perf_counter() - asked)
            fields = list(read_fields(answer))
            items = [content for number, _, content in fields if number == _KEYS_FIELD and isinstance(content, bytes)]
            count, size = count + len(items), size + len(answer)
            if not revision:
                header = next(content for number, _, content in fields if number == 1 and isinstance(content, bytes))
                revision = next(int(content) for number, _, content in read_fields(header) if number == 3)
            if len(items) < PAGE_KEYS:
                break
            last = next(content for number, _, content in read_fields(items[-1]) if number == 1)
            assert isinstance(last, bytes)
            key = last + b"\0"
        return {"seconds": time.perf_counter() - begun, "slowest": slowest, "keys": count, "bytes": size}


def _table(found: dict[str, list[dict[str, float]]], store: stores.Store) -> str:
    ours, theirs = found["ours"], found["theirs"]
    assert {(each["keys"], each["bytes"]) for each in ours} == {(each["keys"], each["bytes"]) for each in theirs}
    rows = [
        f"{ours[0]['keys']:,.0f} keys of {store.label} in pages of {PAGE_KEYS:,}:",
        "",
        "| | ours | etcd | ratio |",
        "|---|---:|---:|---:|",
    ]
    for name, words in (
        ("seconds", "seconds"),
        ("processor", "processor time of the server"),
        ("slowest", "the slowest page"),
    ):
        mine, other = (median(each[name] for each in side) for side in (ours, theirs))
        rows.append(f"| {words} | {mine:.2f} | {other:.2f} | {mine / other:.2f} |")
    return "\n".join(rows)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
