"""Simulates reverting a real etcd to a VM snapshot after its later changes have been archived. Backups are configured
as in the README.
"""

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.repository import object_names
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

ORDERS = 10
"""The number of keys that are lost when etcd is reverted to an earlier state, and that then exist only in the change archive."""
LOST = "Data loss detected in cluster etcd"


class RevertedEtcd:
    """The steps and assertions of a VM revert scenario. The last host in `names` runs the change archive."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess) -> None:
        self.hosts = hosts
        self.etcd = etcd
        self.names: Sequence[str] = ()
        self._snapshot = hosts.root.parent / "snapshot"

    def set_up(self, names: Sequence[str] = ("cp1",)) -> None:
        self.names = names
        self.write("/lasting/", 20)
        self.hosts.set_up(["--endpoints", self.etcd.endpoint], names)

    def write(self, prefix: str, count: int = 1) -> None:
        with Client(ConnectionOptions.of([self.etcd.endpoint])) as client:
            for number in range(count):
                client.kv.put(f"{prefix}{number}".encode(), b"value")

    def compact(self) -> None:
        with Client(ConnectionOptions.of([self.etcd.endpoint])) as client:
            client.kv.compact(client.kv.range(b"/").header.revision, physical=True)

    def run_timers(self, count: int = 1, names: Sequence[str] = ()) -> None:
        for _ in range(count):
            self.hosts.wait(minutes=2)
            for name in names or self.names:
                self.hosts.type(*self.hosts.command_of_timer(name), host=name)

    def take_snapshot(self) -> None:
        self.etcd.stop()
        shutil.copytree(self.etcd.data_dir, self._snapshot / "etcd")
        for name in self.names:
            shutil.copytree(self.hosts.root / name, self._snapshot / name)
        self.etcd.start()

    def save_orders(self, *, hours_later: int = 0) -> None:
        """Take the VM snapshot, then write and archive the `/orders/` keys."""
        for _ in range(2):
            self.write("/morning/")
            self.run_timers()
        self.take_snapshot()
        self.hosts.wait(hours=hours_later)
        self.write("/orders/", ORDERS)
        self.run_timers()

    def revert(self, *, with_state: bool) -> None:
        """Revert etcd's data directory, and optionally the state directories too."""
        self.etcd.kill()
        self.hosts.wait(minutes=1)
        _replace(self.etcd.data_dir, self._snapshot / "etcd")
        self.etcd.start()
        for name in self.names if with_state else ():
            self.revert_state(name)

    def revert_state(self, name: str) -> None:
        _replace(self.hosts.root / name, self._snapshot / name)

    def subjects(self) -> list[str]:
        """Return the first line of each alert so far."""
        return [alert["text"].partition("\n")[0] for alert in self.hosts.alerts]

    def holds(self) -> list[Any]:
        return list(json.loads(self.hosts.must("hold", "list", "near", "-o", "json")))

    def lineages(self) -> set[str]:
        return {path.name for path in (self.hosts.root / "near/manifests").iterdir()}

    def restored_keys(self, *options: object) -> str:
        """Restore from the repository on a machine that has only the private key, and return the listing of restored keys."""
        file = self.hosts.root / "restored.db"
        said = self.hosts.type("restore", "near", *options, "--to", file, "-i", self.hosts.key, host="laptop")
        assert file.exists(), said.err
        keys = self.hosts.must("keys", file)
        file.unlink()
        return keys

    def require_one_chain_per_backup(self) -> None:
        near = self.hosts.root / "near"
        names = (object_names.parse_batch(str(path.relative_to(near))) for path in near.glob("runs/*/log/*/*/*/*"))
        positions = [(name.lineage, name.root, name.number) for name in names if name is not None]
        assert len(positions) == len(set(positions))

    def require_reported_loss(self) -> None:
        """Assert that the data loss was handled: a retention hold was created, a new backup chain (lineage) was
        started, and `status` suggests a restore point that contains the lost keys.
        """
        status = self.hosts.type("status")
        assert status.status == 3, status.out
        (time,) = re.findall(r"recover --at ([0-9T:Z-]+)", " ".join(status.out.split()))
        keys = self.restored_keys("--at", time)
        assert (keys.count("/orders/"), keys.count("/after/")) == (ORDERS, 0)
        assert len(self.holds()) == 1
        assert len(self.lineages()) == 2
        self.require_one_chain_per_backup()

    def require_archive_continues(self) -> None:
        self.write("/latest/")
        self.run_timers()
        assert "/latest/0" in self.restored_keys()
        self.require_one_chain_per_backup()

    def play(self, *, with_state: bool, writes: int, compacts: bool, hours_later: int = 0) -> None:
        """Run the whole scenario, in which etcd is reverted to an earlier state, and assert that exactly one alert is
        sent. `writes` is the number of new keys to write between the revert and the next scheduled run.
        """
        self.set_up()
        self.save_orders(hours_later=hours_later)
        self.revert(with_state=with_state)
        self.write("/after/", writes)
        if compacts:
            self.compact()
        self.run_timers(3)
        self.require_archive_continues()
        assert self.subjects() == [LOST]
        self.require_reported_loss()


@contextmanager
def reverted_etcd(directory: Path) -> Iterator[RevertedEtcd]:
    with (
        pytest.MonkeyPatch.context() as patch,
        EtcdProcess(peers.newest(), directory / "etcd") as etcd,
        timer_hosts(directory / "hosts") as hosts,
    ):
        patch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
        yield RevertedEtcd(hosts, etcd)


def _replace(directory: Path, saved: Path) -> None:
    shutil.rmtree(directory)
    shutil.copytree(saved, directory)
