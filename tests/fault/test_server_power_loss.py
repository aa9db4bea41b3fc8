"""The power is cut behind every durable step of a whole server, and a whole server starts on what is left: nothing
that a client was told is lost. `test_store_power_loss` does the same below the network, with more images.
"""

import random
import shutil
import threading
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.server import startup
from backstay.server.runner import checkpoint_scheduler
from backstay.store.durable import DurableStore, StoreOptions, run_checkpoint
from backstay.store.durable.checkpoint import CheckpointPlan
from backstay.store.durable.checkpoint_child import build_database
from backstay.store.durable.incremental_checkpoint import BuiltBase
from backstay.testing import Etcd
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.faults.power_loss import VARIANTS, RecordedDisk, images
from tests.support.harness import peers
from tests.support.server.acknowledged import held

WRITES = 90
CHECKPOINTS = {"snapshot-count": "30"}
LEASE = 77
SEGMENT_BYTES = 4096
"""Several segments between two checkpoints, and images that are quickly laid down."""


class Checkpoints:
    """Makes checkpoints where all their steps are recorded, the child's too; counts them."""

    def __init__(self) -> None:
        self.made = 0
        self.moved = threading.Condition()

    def __call__(self, store: DurableStore, plan: CheckpointPlan, **_: object) -> BuiltBase:
        built = run_checkpoint(store, plan, build=build_database)
        with self.moved:
            self.made += 1
            self.moved.notify_all()
        return built

    def wait_for(self, wanted: int) -> None:
        """Return when so many were made."""
        with self.moved:
            assert self.moved.wait_for(lambda: self.made >= wanted, 30)


@pytest.fixture
def recorded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RecordedDisk:
    """A server's life, whose client counted what it was told."""
    root = tmp_path / "root"
    root.mkdir()
    disk = RecordedDisk(root)
    checkpoints = Checkpoints()
    with monkeypatch.context() as patch:
        patch.setattr(startup, "LocalStoreDisk", lambda waits: disk)
        patch.setattr(startup, "StoreOptions", partial(StoreOptions, segment_size=SEGMENT_BYTES))
        patch.setattr(checkpoint_scheduler, "run_checkpoint", checkpoints)
        live(root / "data", disk, checkpoints)
    return disk


def live(data: Path, disk: RecordedDisk, checkpoints: Checkpoints) -> None:
    """A lease, keys on it, and checkpoints between them: the base grows, and is written anew."""
    with (
        Etcd(data, in_process=True, waits_for_disk=True, flags=CHECKPOINTS) as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        client.lease.grant(5000, lease_id=LEASE)
        for number in range(WRITES):
            client.kv.put(b"key-%04d" % number, b"value" * 10, lease=LEASE if number % 3 else 0)
            disk.acknowledged += 1
            if number == 39:
                checkpoints.wait_for(1)
            if number == 69:
                client.maintenance.defragment()


def losses(
    disk: RecordedDisk, place: Path, *, steps: Collection[int] | None, variants: Sequence[str]
) -> tuple[int, list[str]]:
    """How many images a server was started on, and what was wrong with which."""
    seen, lost = 0, []
    for image in images(disk, place, steps=steps, variants=variants):
        seen += 1
        at = f"behind step {image.step} ({image.name}), {image.variant}"
        with (
            Etcd(image.directory / "data", in_process=True) as etcd,
            Client(ConnectionOptions.of([etcd.endpoint])) as client,
        ):
            found = sorted(held(client))
            expected = [f"key-{number:04}" for number in range(image.acknowledged)]
            if found[: len(expected)] != expected:
                lost.append(f"{len(expected)} keys were acknowledged, {len(found)} are there {at}")
            if expected and client.lease.leases() != (LEASE,):
                lost.append(f"the lease is gone {at}")
            client.kv.put(b"later", b"write")
        shutil.rmtree(image.directory)
    return seen, lost


def test_a_power_cut_loses_no_acknowledged_write(recorded: RecordedDisk, tmp_path: Path) -> None:
    kinds = {kind for kind, _, _ in recorded.steps}
    assert kinds >= {"create", "write", "sync", "rename", "sync_directory", "mkdir"}
    around_checkpoints = [step for step, (kind, _, _) in enumerate(recorded.steps) if kind in ("rename", "remove")]
    steps = {*around_checkpoints, *random.Random(1).sample(range(len(recorded.steps)), 8)}
    seen, lost = losses(recorded, tmp_path, steps=steps, variants=("torn",))
    assert seen >= 20
    assert lost == []


def test_a_disk_that_does_not_sync_is_found_out(recorded: RecordedDisk, tmp_path: Path) -> None:
    synced = [step for step, (kind, _, count) in enumerate(recorded.steps) if kind == "sync" and count]
    recorded.steps[synced[-1]] = ("sync_directory", ("data/member/wal",), WRITES)
    assert losses(recorded, tmp_path, steps=synced[-1:], variants=("nothing",))[1] != []


@pytest.mark.soak
def test_a_power_cut_at_any_step_loses_no_acknowledged_write(recorded: RecordedDisk, tmp_path: Path) -> None:
    seen, lost = losses(recorded, tmp_path, steps=None, variants=VARIANTS)
    assert seen > 1000
    assert lost == []


@pytest.mark.soak
@pytest.mark.parametrize("version", peers.VERSIONS)
def test_every_etcd_starts_where_the_power_of_a_server_was_cut(
    version: str, recorded: RecordedDisk, start_etcd: StartEtcd, tmp_path: Path
) -> None:
    cuts = [step for step, (kind, _, count) in enumerate(recorded.steps) if kind in ("rename", "remove") and count > 3]
    for image in images(recorded, tmp_path, steps=cuts, variants=("torn",)):
        etcd = start_etcd(peers.peer(version), image.directory / "data")
        with Client(ConnectionOptions.of([etcd.endpoint])) as client:
            found = sorted(held(client))
        expected = [f"key-{number:04}" for number in range(image.acknowledged)]
        assert found[: len(expected)] == expected, f"behind step {image.step} ({image.name})"
        etcd.kill()
