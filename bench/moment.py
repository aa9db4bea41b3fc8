"""Measures the way back to a second: `python -m bench.moment [--mib 350]`.

restore    `backstay restore --at SECOND`, until the file is proven
serve      `backstay serve --from REPO --at SECOND`, until it answers

Needs `make peers`. On a busy machine, compare only the processor time.
"""

import argparse
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from backstay import errors
from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.followed_cluster import CLUSTER, local_place, state_of
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness import peers

GOALS = {"restore": 8.0, "serve": 3.0}
VALUE_BYTES = 10_000
CHANGES = 1000


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if a goal was missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.moment", description=__doc__)
    parser.add_argument("--mib", type=int, default=350, help="size of the store")
    chosen = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as text:
        found = measure(Path(text), chosen.mib)
    print("| | seconds | of a processor | goal |\n|---|---:|---:|---:|")
    for name, (seconds, used) in found.items():
        print(f"| {name} | {seconds:.1f} | {used:.1f} | {GOALS[name]:g} |")
    return int(any(seconds > GOALS[name] for name, (seconds, _) in found.items()))


def measure(directory: Path, mib: int) -> dict[str, tuple[float, float]]:
    """Seconds, and those of a processor, of each command."""
    made = local_place(directory)
    state_of(made, directory / "state")
    identity = directory / "operator.key"
    identity.write_text(made.operator.secret)
    place, common = str(directory / "place"), ["--state-dir", str(directory / "state")]
    with EtcdProcess(peers.newest(), directory / "etcd") as etcd:
        second = _archive(etcd, [place, "--cluster", CLUSTER, *common], mib)
    common += ["--identity", str(identity)]
    at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))
    endpoint = f"http://127.0.0.1:{free_ports(1)[0]}"
    restore = _started("restore", place, "--to", str(directory / "restored.db"), "--at", at, "--quiet", *common)
    restored = _timed(restore, lambda _: restore.wait())
    serve = _started("serve", "--from", place, "--at", at, "--listen-client-urls", endpoint, *common)
    return {"restore": restored, "serve": _timed(serve, lambda process: _until_answered(process, endpoint))}


def _archive(etcd: EtcdProcess, options: Sequence[str], mib: int) -> int:
    """Fill etcd, and keep an archive of some changes; returns a second between them."""
    source = random.Random(1)
    keys = (mib << 20) // VALUE_BYTES
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        for number in range(keys):
            client.kv.put(b"/registry/pods/%d" % number, source.randbytes(VALUE_BYTES))
        follower = _started("archive", *options, "--endpoints", etcd.endpoint, "--quiet")
        runs = Path(options[0]) / "runs"
        while not any(runs.glob("*/log/*/*/*/*")) and follower.poll() is None:  # until the first batch
            client.kv.put(b"/registry/leases/one", b"")
            time.sleep(0.1)
        for number in range(CHANGES):
            client.kv.put(b"/registry/pods/%d" % source.randrange(keys), source.randbytes(VALUE_BYTES))
            time.sleep(0.01)
            if number == CHANGES // 2:
                second = int(time.time())
        time.sleep(3)
        follower.terminate()
        follower.wait()
    return second


def _started(*words: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, "-m", "backstay", *words])


def _timed(process: subprocess.Popen[bytes], wait: Callable[[subprocess.Popen[bytes]], object]) -> tuple[float, float]:
    begun, before = time.monotonic(), resource.getrusage(resource.RUSAGE_CHILDREN)
    wait(process)
    seconds = time.monotonic() - begun
    process.terminate()
    process.wait()
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _until_answered(process: subprocess.Popen[bytes], endpoint: str) -> None:
    while process.poll() is None:
        try:
            with Client(ConnectionOptions.of([endpoint])) as client:
                client.kv.range(b"/registry/pods/1")
                return
        except errors.BackstayError:
            time.sleep(0.05)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
