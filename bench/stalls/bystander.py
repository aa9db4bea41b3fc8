"""Gets, puts and renews leases until its input ends, and prints what it saw: `python -m bench.stalls.bystander ENDPOINT PID`.

It is a process of its own, so that the large answers do not delay it.
"""

import itertools
import json
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
from google.protobuf.message import Message

from backstay.etcd.pb import rpc_pb2 as rpc
from bench import measure
from bench.server.load import Figures
from bench.server.sides import Served
from bench.stalls.raw_client import RawClient

LEASES, LEASE_SECONDS = 5, 5
PAUSE_SECONDS = 0.01
AFTERMATH_SECONDS = 0.8
"""Both servers look for expired leases twice a second."""


@contextmanager
def beside_small_calls(served: Served) -> Iterator[Figures]:
    """Run a bystander during the block. Afterwards, the dictionary has what it saw, and the `seconds` of the block."""
    figures: Figures = {}
    command = [sys.executable, "-m", "bench.stalls.bystander", served.endpoint, str(served.pid)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as bystander:
        assert bystander.stdout is not None
        bystander.stdout.readline()
        begun = time.monotonic()
        yield figures
        figures["seconds"] = time.monotonic() - begun
        figures |= json.loads(bystander.communicate()[0])


def main(endpoint: str, pid: int) -> None:
    """Print an empty line when the calls begin, and the figures at the end. A failed call ends the program."""
    client, is_over = RawClient(endpoint), threading.Event()
    grants = (client.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=LEASE_SECONDS)) for _ in range(LEASES))
    leases = [rpc.LeaseGrantResponse.FromString(grant).ID for grant in grants]
    for lease in leases:
        client.call("KV/Put", rpc.PutRequest(key=b"/held/%d" % lease, lease=lease))
    before = measure.memory(pid)[0]

    def longest(method: str, request: Message) -> float:
        seconds = 0.0
        while not is_over.wait(PAUSE_SECONDS):
            begun = time.monotonic()
            try:
                client.call(method, request)
            except grpc.RpcError as problem:
                if "etcdserver: request timed out" not in str(
                    problem
                ):  # etcd gives up after 7 s, which count as its wait
                    raise
            seconds = max(seconds, time.monotonic() - begun)
        return seconds

    def growth() -> int:
        peak = before
        while not is_over.wait(4 * PAUSE_SECONDS):
            peak = max(peak, measure.memory(pid)[0])
        return peak - before

    def lost_leases() -> int:
        with client.stream("Lease/LeaseKeepAlive") as (send, _):
            turns = itertools.cycle(leases)
            while not is_over.wait(LEASE_SECONDS / 3 / LEASES):  # each after a third of its time, as etcd's client does
                send(rpc.LeaseKeepAliveRequest(ID=next(turns)))
        return sum(not client.count(b"/held/%d" % lease).count for lease in leases)

    with ThreadPoolExecutor(4) as pool:
        get = pool.submit(longest, "KV/Range", rpc.RangeRequest(key=b"/small"))
        put = pool.submit(longest, "KV/Put", rpc.PutRequest(key=b"/small", value=b"x"))
        memory, lost = pool.submit(growth), pool.submit(lost_leases)
        print(flush=True)
        sys.stdin.read()
        time.sleep(AFTERMATH_SECONDS)
        is_over.set()
    wait = max(get.result(), put.result())
    print(json.dumps({"wait": wait, "memory": memory.result(), "lost": lost.result()}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
