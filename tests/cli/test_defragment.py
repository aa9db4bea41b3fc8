"""`backstay defragment` on three real members, out of space and with one missing; then on the directory of one that is stopped."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay import connect, errors
from backstay.cli.app import run
from backstay.defragment import online
from backstay.doctor.repairs.steps import Defragment, Machine
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import LocalHost
from backstay.runtime.clock import SystemClock
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import open_file
from backstay.testing import Etcd
from tests.support.etcd.etcd_process import EtcdCluster
from tests.support.harness.peers import Peer

pytestmark = pytest.mark.slow

QUOTA = 12_000_000
VALUE = b"x" * 1_000_000


def told(capsys: pytest.CaptureFixture[str], *words: str) -> Any:
    capsys.readouterr()
    assert run(["defragment", *words, "-o", "json"], {}) == 0
    return json.loads(capsys.readouterr().out)


def test_the_repair_of_doctor_does_not_overlap_another_defragmentation(etcd: Etcd, tmp_path: Path) -> None:
    options = ConnectionOptions.of([etcd.endpoint])
    machine = Machine(
        host=LocalHost(tmp_path), disk=LocalDisk(), clock=SystemClock(), options=options, save_history=pytest.fail
    )
    with etcd.client() as client:
        client.kv.put(online.LOCK, b"another round")
        with pytest.raises(errors.ClusterBusy):
            Defragment(1).apply(machine)


@pytest.mark.extended
def test_a_cluster_out_of_space_takes_writes_again_and_none_is_touched_while_one_is_missing(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A defragmentation takes minutes, so the members are checked again before each one."""
    with EtcdCluster(newest_peer, tmp_path, extra_args=(f"--quota-backend-bytes={QUOTA}",)) as cluster:
        there = f"--endpoints={cluster.endpoints}"
        with connect(cluster.endpoints.split(",")) as etcd:
            with pytest.raises(BackstayError) as full:
                for _ in range(2 * QUOTA // len(VALUE)):
                    etcd.put("large", VALUE)
            assert "space" in str(full.value)
            planned = told(capsys, there, "--compact", "--dry-run")
            assert [member["is_leader"] for member in planned["members"]] == [False, False, True]
            done = told(capsys, there, "--compact")
            assert [each["name"] for each in done["members"]] == [each["name"] for each in planned["members"]]
            assert all(each["after"] < each["before"] / 2 for each in done["members"])
            assert done["alarms_disarmed"] > 0
            etcd.put("large", VALUE)
        options, clock = ConnectionOptions.of([cluster.members["one"].endpoint]), SystemClock()
        round_of_three = online.plan_round(options, clock)
        cluster.members["two"].stop()
        monkeypatch.setattr(online, "CATCHING_UP_SECONDS", 0.0)
        with pytest.raises(BackstayError) as refused:  # it died after the round was planned
            online.run_round(options, round_of_three, clock, report=pytest.fail)
        assert isinstance(refused.value, errors.DefragmentRefused)
        running = f"--endpoints={cluster.members['one'].endpoint}"
        assert run(["defragment", running], {}) == errors.DefragmentRefused.kind.exit_status
        assert "two" in capsys.readouterr().err
        assert run(["defragment", str(tmp_path / "one")], {}) == errors.DirectoryInUse.kind.exit_status
    database = tmp_path / "one" / "member" / "snap" / "db"
    with open_file(database) as store:
        before = hash_kv_of(store, store.revision)
    done = told(capsys, str(tmp_path / "one"))
    assert done["after"] <= done["before"]
    assert run(["defragment", str(tmp_path / "one"), "--compact"], {}) == 0
    assert "--compact is ignored" in capsys.readouterr().err
    with open_file(database) as store:
        assert hash_kv_of(store, store.revision) == before
    with cluster, connect(cluster.members["one"].endpoint) as etcd:
        assert etcd.get("large") == VALUE
