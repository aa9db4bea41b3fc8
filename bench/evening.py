"""`kube lost`, `kube get` and the plan of `kube restore` after a day of changes: `python -m bench.evening [--days-ago 6]`.

A namespace is deleted at the end of a busy day. The day's batches are written without etcd, which would need hours. Then etcd
is restored from them, so that it continues the archive. backstay's clock is moved on by two minutes for each batch.
"""

import argparse
import shutil
import sys
import tempfile
from collections.abc import Sequence
from contextlib import redirect_stdout
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

from backstay.cli.app import run
from backstay.config.parser import load
from backstay.etcd import Client, ConnectionOptions
from backstay.history import fingerprint
from backstay.jobs.backup.deletions import note_deletions
from backstay.jobs.backup.recent_changes import save_recent_changes
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from bench import surroundings
from bench.busy_day import RUNS_A_DAY, BusyDay
from bench.idle_run import Host
from bench.measure import of_several
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_api_server import small_api_server

_LATER_PROGRAM = """
from datetime import UTC, datetime, timedelta
from backstay.__main__ import main
from backstay.runtime.clock import SystemClock
SystemClock.now = lambda _: datetime.now(UTC) + timedelta(seconds={seconds})
main()
"""


class LaterClock:
    """A clock that can be moved on, also for the commands of `host`."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._seconds = 0

    def now(self) -> datetime:
        """The time that backstay sees."""
        return datetime.now(UTC) + timedelta(seconds=self._seconds)

    def advance(self, seconds: int) -> None:
        """Let time pass."""
        self._seconds += seconds
        self._host.program = (sys.executable, "-P", "-c", _LATER_PROGRAM.format(seconds=self._seconds))


def main(arguments: Sequence[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.evening", description=__doc__)
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--days-ago", type=int, default=0, help="also measure after so many more days")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--directory", type=Path, help="leave the host and its repository there")
    chosen = parser.parse_args(arguments)
    day = BusyDay(chosen.nodes)
    with tempfile.TemporaryDirectory() as scratch:
        directory = chosen.directory or Path(scratch)
        with (
            EtcdProcess(peers.newest(), directory / "etcd") as etcd,
            Client(ConnectionOptions.of([etcd.endpoint])) as client,
        ):
            cluster = Namespaces(client, lambda: SystemClock().now())
            for key, value in day.preload:
                client.kv.put(key, value or b"")
            for name in ("default", "kube-system", "blog", "shop"):
                cluster.create(name, 12, days_ago=30)
            host = Host(directory / "host", etcd.endpoint)
            clock = LaterClock(host)
            print("| deleted | command | CPU s | private MiB |\n|---|---|---:|---:|")
            with mock.patch.object(SystemClock, "now", clock.now):
                cluster.delete("blog")
                _save(host, client)
                _measure("in the morning", "blog", host, etcd, chosen.runs)
                cluster.create("blog", 12)
                _save(host, client)
                _add_day(day, host, clock, etcd, client)
                cluster.delete("shop")
                _save(host, client)
                _measure("in the evening", "shop", host, etcd, chosen.runs)
                for _ in range(chosen.days_ago):
                    _back_up(host)
                    _add_day(day, host, clock, etcd, client)
                if chosen.days_ago:
                    _measure(f"{chosen.days_ago} days ago", "shop", host, etcd, chosen.runs)
    print(f"\n{chosen.nodes} nodes; medians of {chosen.runs} runs; {surroundings.load()}.")


def _add_day(day: BusyDay, host: Host, clock: LaterClock, etcd: EtcdProcess, client: Client) -> None:
    etcd.stop()
    day.store_batches(host.environment, RUNS_A_DAY, clock.advance)
    file = etcd.data_dir.with_name("evening.db")
    host.measure("restore", "near", "--to", str(file))
    shutil.rmtree(etcd.data_dir)
    member = ("--name", etcd.name, "--initial-advertise-peer-urls", etcd.peer_url)
    members = ("--initial-cluster", f"{etcd.name}={etcd.peer_url}")
    host.measure(
        "snapshot", "restore", str(file), "--data-dir", str(etcd.data_dir), "--bump-revision", "0", *member, *members
    )
    file.unlink()
    etcd.start()
    _save(host, client)


def _back_up(host: Host) -> None:
    """The nightly backup. The raft index would show that etcd was restored, so it is hidden."""
    with mock.patch.object(fingerprint, "raft_index_of", return_value=0), redirect_stdout(sys.stderr):
        run(["backup"], host.environment)
    lineages = list(Path(host.environment["BACKSTAY_HOST_ROOT"], "near", "manifests").iterdir())
    assert len(lineages) == 1, "the backup does not continue the last one"


def _save(host: Host, client: Client) -> None:
    """Do what a run does with the changes. A whole run would see that etcd was restored, and make a backup."""
    configuration = load(Path(host.environment["BACKSTAY_CONFIG"]))
    access = Access.from_arguments((), host.environment).of(configuration)
    (cluster,) = configuration.clusters.values()
    assert not save_recent_changes(cluster, access, lambda: client.options)["near"].paused
    note_deletions(cluster, access.state_directory, lambda: client.options)


def _measure(when: str, namespace: str, host: Host, etcd: EtcdProcess, runs: int) -> None:
    with small_api_server(etcd.endpoint, etcd.data_dir.with_name("kubeconfig")) as server:
        host.environment["KUBECONFIG"] = str(server.kubeconfig)
        for words in (("lost",), ("restore", "-n", namespace, "--dry-run"), ("get", "near", "namespaces")):
            measured = of_several([host.measure("kube", *words) for _ in range(runs)])
            figures = f"{measured.processor_seconds:.1f} | {measured.private_bytes >> 20}"
            print(f"| {when} | `kube {words[0]}` | {figures} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
