"""What a megabyte of one client costs `serve` and a real etcd: `python -m bench.protocol.costs [--write] [--only WORD]`.

Each client of `clients` sends a megabyte, on further connections if the server closes one. The table has the processor time of both
servers, and the longest time that another client waited for /health meanwhile. --write puts it into docs/hostile-clients.md. The
exit status is 1 if `serve` takes more than twice etcd's time and more than 50 ms, or lets the other client wait for a second.
"""

import argparse
import selectors
import socket
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

from bench import surroundings
from bench.document import put_section
from bench.protocol.both import Running, both, is_healthy
from bench.protocol.clients import BEGIN, CLIENTS, READ_NOTHING, Frames

SENT_BYTES = 1 << 20
PIECE_BYTES = 32 << 10
MOST_SECONDS = 20.0
"""After so long a client gives up: it sends more slowly than the server lets it."""
STUCK_SECONDS = 1.0
MOST_CONNECTIONS = 1000
TIMES, ALWAYS_ALLOWED, PATIENCE = 2.0, 0.05, 1.0
DOCUMENT = Path("docs/hostile-clients.md")


class Cost(NamedTuple):
    """Of one client at one server."""

    sent: int
    processor_seconds: float
    others_waited: float


def main(arguments: list[str]) -> int:
    """Measure all clients; returns the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.protocol.costs", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--write", action="store_true", help=f"put the table into {DOCUMENT}")
    parser.add_argument("--only", default="", help="measure the clients whose name contains this")
    chosen = parser.parse_args(arguments)
    peer = surroundings.newest_peer()
    if peer is None:
        print("this needs a real etcd: `make peers`")
        return 2
    rows = [f"| client | serve | etcd {peer.version} | others waited |", "|---|---:|---:|---:|"]
    missed = 0
    with tempfile.TemporaryDirectory() as directory, both(peer, Path(directory)) as (ours, theirs):
        for name in (each for each in CLIENTS if chosen.only in each):
            own, other = _measure(ours, name), _measure(theirs, name)
            is_good = own.processor_seconds <= max(TIMES * other.processor_seconds, ALWAYS_ALLOWED)
            is_good &= own.others_waited < PATIENCE
            missed += not is_good
            row = f"| {name} | {_seconds(own)} | {_seconds(other)} | {own.others_waited * 1000:.0f} ms |"
            print(row if is_good else f"{row} MISSED", flush=True)
            rows.append(row)
    if chosen.write:
        put_section("protocol.costs", "\n".join([*rows, "", f"Measured with {surroundings.setup()}."]), DOCUMENT)
    return int(missed > 0)


def _seconds(cost: Cost) -> str:
    """The processor time for a megabyte, also if the server took less."""
    part = "" if cost.sent >= SENT_BYTES else f" for {cost.sent >> 10} KB"
    return f"{max(cost.processor_seconds, 0) * 1000:.0f} ms{part}"


def _measure(server: Running, name: str) -> Cost:
    before = _at_rest(server)
    over, waited = threading.Event(), [0.0]
    other = threading.Thread(target=_watch_health, args=(server.port, over, waited))
    other.start()
    sent, connections, until = 0, 0, time.monotonic() + MOST_SECONDS
    while sent < SENT_BYTES and time.monotonic() < until and connections < MOST_CONNECTIONS:
        more = _send(server.port, CLIENTS[name](), SENT_BYTES - sent, reads=name not in READ_NOTHING)
        if more == 0:
            break
        sent += more
        connections += 1
    over.set()
    other.join()
    asked = waited[1:]  # what the other client itself has cost is not this client's
    return Cost(sent, _at_rest(server) - before - _health_seconds(server, len(asked)), max(asked, default=0.0))


def _health_seconds(server: Running, count: int) -> float:
    """The processor time of so many checks of a server that has nothing else to do."""
    before = server.processor_seconds()
    for _ in range(count):
        is_healthy(server.port)
    return server.processor_seconds() - before


def _watch_health(port: int, over: threading.Event, waited: list[float]) -> None:
    while not over.wait(0.1):
        begun = time.monotonic()
        is_healthy(port, seconds=MOST_SECONDS)
        waited.append(time.monotonic() - begun)


def _at_rest(server: Running) -> float:
    """The processor time once the server has finished its work."""
    before, now = -1.0, server.processor_seconds()
    while now - before > 0.01:
        time.sleep(0.25)
        before, now = now, server.processor_seconds()
    return now


def _send(port: int, frames: Frames, limit: int, *, reads: bool) -> int:
    """Send at most `limit` bytes on one connection. Returns how many were sent before the server closed it, or took no more."""
    sent, waiting = 0, bytearray(BEGIN)
    with socket.create_connection(("127.0.0.1", port)) as connection, selectors.DefaultSelector() as selector:
        connection.setblocking(False)
        events = selectors.EVENT_WRITE | (selectors.EVENT_READ if reads else 0)
        selector.register(connection, events)
        while sent < limit:
            while len(waiting) < PIECE_BYTES:
                waiting += next(frames)
            ready = selector.select(STUCK_SECONDS)
            if not ready:
                break
            try:
                if ready[0][1] & selectors.EVENT_READ and not connection.recv(1 << 20):
                    break
                if ready[0][1] & selectors.EVENT_WRITE:
                    done = connection.send(waiting)
                    sent += done
                    del waiting[:done]
            except BlockingIOError:
                continue
            except ConnectionError:
                break
        _read_rest(connection, selector, reads=reads)
    return sent


def _read_rest(connection: socket.socket, selector: selectors.BaseSelector, *, reads: bool) -> None:
    """Read what still comes, so that the server does all of its work."""
    selector.modify(connection, selectors.EVENT_READ)
    while reads and selector.select(0.3):
        try:
            if not connection.recv(1 << 20):
                return
        except ConnectionError:
            return


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
