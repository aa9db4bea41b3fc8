"""README's `run`, beside `etcdctl snapshot save` and the same job by hand: `python -m bench.nightly [--write]`.

Needs zstd, and eight times the size of the store on the disk.
"""

import argparse
import contextlib
import json
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pytest

from backstay.backups.assessment.checks import assess
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.live_snapshot import NamedStore
from backstay.backups.create.settings import BackupSettings
from backstay.crypto.key_slots import identity_of
from backstay.etcd import Client, ConnectionOptions
from backstay.snapshot.opened import open_file
from bench import commits, measure, stores, surroundings
from bench.document import publish
from bench.measure import Measurement
from bench.stores import GIB, MIB
from tests.support.backups.installation import SERVICE, History, Installation, documents_read_once
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness import peers
from tests.support.kubernetes.encrypted_values import configuration, encrypt

SECRETS_PER_GIB, KEY = 20_000, "aescbc:one:a"
PUT_SECONDS = 0.02
HOURLY = "0 * * * *"
RUNS = {"the first run": 0, "a later run": 60}
"""The minute of each kind of run."""
SAVE = "`etcdctl snapshot save`"
INTRODUCTION = """## The nightly run

In this benchmark, `run` backs up to two local repositories while a client writes to etcd. The first run of each day also performs
a restore test for both repositories. The *manual* job is a script that saves a snapshot, compresses it with zstd, encrypts it with
age, stores two copies, and tests one restore by starting etcd. *Read* is the amount of data read from the repositories.

The repositories and the scratch directory are on the same disk as etcd. To avoid slowing etcd down, `run` keeps its temporary
files [in memory](reference/host.md#memory). The *private* column includes these files, and counts a file again each time it is
memory-mapped.

| database | job | seconds | ratio | CPU s | private MiB | read MiB | slowest put, ms |
|---|---|---:|---:|---:|---:|---:|---:|"""
BY_HAND = """
etcdctl --endpoints "$SOURCE" snapshot save saved.db
zstd -c saved.db | age --encrypt --identity key > near.age
cp near.age far.age
sync near.age far.age
age --decrypt --identity key near.age | zstd -d > back.db
etcdutl snapshot restore back.db --data-dir restored
etcd --data-dir restored --listen-client-urls "$CLIENTS" --advertise-client-urls "$CLIENTS" --listen-peer-urls "$PEERS" &
trap 'kill $!; wait' EXIT
until etcdctl --endpoints "$CLIENTS" get / --prefix --count-only -w fields; do kill -0 $!; done
"""


class Cost(NamedTuple):
    """The cost of one job."""

    process: Measurement
    read_bytes: int = 0
    slowest_put: float = 0.0


class Program(NamedTuple):
    """A backstay. `path` is empty for the one of this tree."""

    suffix: str = ""
    path: tuple[Path, ...] = ()

    def run(self, words: Sequence[str], environment: Mapping[str, str], at: datetime | None = None) -> Cost:
        """Run a command, whose clock begins `at` another time."""
        shift = 0.0 if at is None else at.timestamp() - time.time()
        python_path = os.pathsep.join(map(str, (*self.path, commits.ROOT)))
        with tempfile.NamedTemporaryFile() as counts:
            command = [sys.executable, "-m", "bench.counted_run", counts.name, str(shift), *words]
            return Cost(
                measure.run(command, {**environment, "PYTHONPATH": python_path}, allowed=(0,)), sum(map(int, counts))
            )


def add_secrets(endpoint: str, count: int) -> None:
    """Store encrypted Secrets of 3 kB."""
    plain = json.dumps({"apiVersion": "v1", "kind": "Secret", "data": {"key": "A" * 3000}}).encode()
    keys = (b"/registry/secrets/bench/%d" % number for number in range(count))
    with Client(ConnectionOptions.of([endpoint])) as client, ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda key: client.kv.put(key, encrypt(KEY, key, plain)), keys))


def beside_puts(members: Sequence[EtcdProcess], job: Callable[[], Cost]) -> Cost:
    """Do `job` while a client puts on each member. The disk begins without the writes of earlier jobs."""
    is_done = threading.Event()

    def slowest_put(client: Client) -> float:
        slowest = 0.0
        while not is_done.wait(PUT_SECONDS):
            began = time.perf_counter()
            client.kv.put(b"/bench/put", bytes(300))
            slowest = max(slowest, time.perf_counter() - began)
        return slowest

    os.sync()
    with contextlib.ExitStack() as stack:
        patient = [replace(ConnectionOptions.of([member.endpoint]), command_timeout_seconds=120) for member in members]
        clients = [stack.enter_context(Client(options)) for options in patient]
        for client in clients:
            client.maintenance.status()  # connects
        putting = stack.enter_context(ThreadPoolExecutor(len(clients))).map(slowest_put, clients)
        try:
            cost = job()
        finally:
            is_done.set()
        return cost._replace(slowest_put=max(putting))


@contextlib.contextmanager
def new_directory() -> Iterator[Path]:
    """Work in a temporary directory."""
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as name, contextlib.chdir(name):
        yield Path(name)


def measure_peers(etcd: EtcdProcess) -> dict[str, Cost]:
    """The jobs with etcd's own tools."""
    clients, others = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    programs = (etcd.peer.etcd.parent, peers.tool("age").directory, os.environ["PATH"])
    variables = {
        "SOURCE": etcd.endpoint,
        "CLIENTS": clients,
        "PEERS": others,
        "PATH": os.pathsep.join(map(str, programs)),
    }

    def script(text: str) -> Cost:
        with new_directory():
            Path("key").write_text(f"{identity_of(os.urandom(32)).secret}\n")
            command = ["bash", "-eo", "pipefail", "-c", text]
            return beside_puts([etcd], lambda: Cost(measure.run(command, variables, allowed=(0,))))

    return {SAVE: script(BY_HAND.splitlines()[1]), "manual": script(BY_HAND)}


def measure_runs(etcd: EtcdProcess, program: Program, keys: Path, jobs: Sequence[str]) -> dict[str, Cost]:
    """Set up two repositories, and measure these `RUNS`."""
    # Both backups are on one day. etcd's start is hours ago by then, or the watch of etcd would examine its election.
    first = (datetime.now(UTC) + timedelta(days=1)).replace(hour=2, minute=5)
    with new_directory() as directory:
        environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "PATH": str(etcd.peer.etcd.parent)}
        init = ["config", "init", "--to", "near", "--to", "far", "--schedule", HOURLY, "--endpoints", etcd.endpoint]
        program.run(init, environment, first)
        settings = directory / "backstay.toml"
        settings.write_text(
            settings.read_text().replace("[clusters.etcd]", f'[clusters.etcd]\ncompanions = ["{keys}"]')
        )

        def run(minutes: int) -> Cost:
            at = first + timedelta(minutes=minutes)
            return beside_puts([etcd], lambda: program.run(["run", "--once"], environment, at))

        costs = {job: run(RUNS[job]) for job in jobs}
        if (made := len(list(directory.glob("far/manifests/*/*")))) != min(2, len(jobs)):
            raise measure.BenchFailed(f"{len(jobs)} runs have made {made} backups")
    return {job + program.suffix: cost for job, cost in costs.items()}


def measure_checks(etcd: EtcdProcess, keys: Path, secrets: int) -> float:
    """The processor seconds for judging a snapshot readable and complete."""
    with new_directory() as directory:
        etcd.etcdctl("snapshot", "save", str(directory / "saved.db"))
        used = time.process_time()
        with open_file(directory / "saved.db") as store, Computing() as computing:
            settings = BackupSettings("etcd", companions=(str(keys),))
            assessed = assess(NamedStore(store, directory, computing), store, settings)
        if assessed.report.secrets != secrets:
            raise measure.BenchFailed(f"only {assessed.report.secrets} Secrets were decrypted")
        return time.process_time() - used


def measure_store(size: int, programs: Sequence[Program], runs: int, jobs: Sequence[str]) -> tuple[list[str], str]:
    """The rows for a store of `size` bytes, and a sentence about the checks."""
    store, secrets = stores.prepare(size, stores.cache_directory()), SECRETS_PER_GIB * size // GIB
    rounds = []
    with new_directory() as directory:
        keys = directory / "encryption.yaml"
        keys.write_text(configuration(KEY, "identity"))
        stores.restore(store.path, directory / "data")
        with EtcdProcess(peers.newest(), directory / "data") as etcd:
            add_secrets(etcd.endpoint, secrets)
            for _ in range(runs):
                rounds.append(measure_peers(etcd))
                for program in programs:
                    rounds[-1] |= measure_runs(etcd, program, keys, jobs)
            checks = measure_checks(etcd, keys, secrets)
    peer = median(costs[SAVE].process.seconds for costs in rounds)
    rows = [row(store.label, job, [costs[job] for costs in rounds], peer) for job in rounds[0]]
    return (
        rows,
        f"[Checking a backup](reference/assessment.md) of {store.label} with {secrets:,} encrypted Secrets "
        f"takes {checks:.1f} s of CPU.",
    )


def row(store: str, job: str, costs: Sequence[Cost], peer_seconds: float) -> str:
    """One row of the table."""
    process = measure.of_several([cost.process for cost in costs])
    cells = (
        store,
        job,
        f"{process.seconds:.1f}",
        f"{process.seconds / peer_seconds:.2f}",
        f"{process.processor_seconds:.1f}",
        f"{process.private_bytes / MIB:.0f}",
        f"{median(cost.read_bytes for cost in costs) / MIB:.0f}",
        f"{median(cost.slowest_put for cost in costs) * 1000:.0f}",
    )
    return f"| {' | '.join(cells)} |"


def measure_idle_run(days: int) -> str:
    """The cost of a run with nothing due, after `days` of hourly backups of a small store."""
    end = datetime.now(UTC).replace(minute=30)
    begin = end - timedelta(days=days, hours=-1)
    with (
        new_directory() as directory,
        pytest.MonkeyPatch.context() as patch,
        Installation(directory, History(begin, begin)).running(patch) as host,
        documents_read_once(),
    ):
        words = host.init_words()
        words[words.index(host.s3.location("etcd"))] = host.folders[1]
        host.must(*words, "--schedule", HOURLY)
        host.must("deploy", "systemd", "--start")
        host.live_until(end)
        costs = [Program().run(host.command(SERVICE)[1:], host.of_units, end) for _ in range(9)]
    process = measure.of_several([cost.process for cost in costs])
    return (
        f"{process.seconds:.2f} s, {process.processor_seconds:.2f} s of CPU, {process.private_bytes / MIB:.0f} MiB and "
        f"{median(cost.read_bytes for cost in costs):,} bytes read on day {days}"
    )


def main(arguments: list[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.nightly", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="*", default=[100, 1024], metavar="MIB")
    parser.add_argument("--days", type=int, nargs="*", default=[1, 30], help="of hourly backups before an idle run")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--beside", metavar="COMMIT", help="also measure the backstay of this commit or checkout")
    parser.add_argument("--first-only", action="store_true", help="leave out the runs without a drill")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    programs = [Program()]
    if chosen.beside:
        programs.append(Program(f", {commits.name_of(chosen.beside)}", (commits.install(chosen.beside),)))
    lines, checks = [INTRODUCTION], ""
    for size in chosen.sizes:
        rows, checks = measure_store(size * MIB, programs, chosen.runs, list(RUNS)[: 1 if chosen.first_only else None])
        lines += rows
    lines += ["", f"{surroundings.method(chosen.runs, Path(tempfile.gettempdir()))} {checks}"]
    document = "\n".join(lines)
    print(document)
    if chosen.write:
        publish("nightly", document)
    if chosen.days:  # the page has the cost of an idle run from `bench.idle_run`
        idle = "; ".join(map(measure_idle_run, chosen.days))
        print(f"With hourly backups of a small store, a run with nothing due takes {idle}.")


if __name__ == "__main__":
    main(sys.argv[1:])
