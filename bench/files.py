"""Snapshots and data directories, side by side with etcd's own tools: `python -m bench.files [--write]`.

Needs the peers of `make peers`, Linux, five times the largest store of disk beside the cache, and a machine that does nothing else.
To see a processor without SHA instructions, set `OPENSSL_ia32cap=:~0x20000000 GODEBUG=cpu.sha=off`. This does not reach the Rust
extension, which hashes for `backup` and `restore`.
"""

import argparse
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from bench import cells, cells_objects, stores, table
from bench.document import publish
from bench.surroundings import file_system, load, newest_peer

SIZES = {"10MiB": 10 * stores.MIB, "100MiB": 100 * stores.MIB, "1GiB": stores.GIB, "8GiB": 8 * stores.GIB}
USUAL_SIZES = "10MiB,100MiB,1GiB"
CELLS = {**cells.CELLS, "objects": cells_objects.objects}


Cell = Callable[[cells.Bench, stores.Store], Iterator[cells.Row]]


def main(
    arguments: list[str], name: str = "files", known: Mapping[str, Cell] = CELLS, introduction: str = table.INTRODUCTION
) -> int:
    """Measure what was asked for, for the section `name` of the page; returns the exit status."""
    parser = argparse.ArgumentParser(prog=f"python -m bench.{name}", description=__doc__)
    parser.add_argument("--sizes", default=USUAL_SIZES, help=f"of {','.join(SIZES)}")
    parser.add_argument("--cells", default=",".join(known), help=f"of {','.join(known)}")
    parser.add_argument("--runs", type=int, default=3, help="of each command, except for 8GiB; the table gives medians")
    parser.add_argument("--beside", metavar="SRC", help="also measure the backstay in this `src` directory")
    parser.add_argument("--directory", type=Path, default=stores.cache_directory(), help="for what the commands write")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    peer = newest_peer()
    if peer is None or not sys.platform.startswith("linux"):
        print("bench needs Linux and a release of etcd with etcdutl; `make peers` installs them")
        return 1
    directory = stores.cache_directory()
    earlier = ("env", f"PYTHONPATH={chosen.beside}", *cells.OURS) if chosen.beside else None
    rows, measured_stores = [], []
    for size in chosen.sizes.split(","):
        print(f"preparing the store of {size}", file=sys.stderr)
        store = stores.prepare(SIZES[size], directory)
        measured_stores.append(store)
        bench = cells.Bench(peer, chosen.directory, 1 if store.size > table.LARGEST_REPEATED else chosen.runs, earlier)
        for cell in chosen.cells.split(","):
            print(f"measuring {cell} on {size}", file=sys.stderr)
            for row in known[cell](bench, store):
                rows.append(row)
                print(
                    table.line(row) + table.beside_earlier(row), file=sys.stderr
                )  # a later cell may fail, after an hour
    method = [f"runs of each command: {chosen.runs}", file_system(chosen.directory), load()]
    document = table.render(introduction, rows, measured_stores, "; ".join(method))
    print(document)
    if chosen.write:
        publish(name, document)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
