"""Real Patroni with real PostgreSQL: its leader lock is a key with a lease."""

import shutil
from pathlib import Path

from backstay.testing import Etcd
from tests.support.harness import peers
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.patroni import LEADER_KEY, PatroniNode
from tests.support.hosts.supervised_hosts import UnitHost


def start_both(first: PatroniNode, second: PatroniNode) -> None:
    """`first` leads, and both have 200 rows."""
    first.start()
    first.wait_for(first.leads)
    first.commit_rows(200)
    second.start()
    second.wait_for(lambda: second.rows() == 200)


def fail_over(first: PatroniNode, second: PatroniNode) -> None:
    """Only `second` gets 500 more rows."""
    first.stop()
    second.wait_for(second.leads)
    second.commit_rows(500)


def test_no_committed_row_is_lost_although_the_backup_is_from_before_a_failover(tmp_path: Path) -> None:
    plane = ControlPlane(tmp_path / "host", peers.peer("3.5.35"), starts=False)
    files = {"cacert": "etcd/ca.crt", "cert": "apiserver-etcd-client.crt", "key": "apiserver-etcd-client.key"}
    etcd = {"url": plane.endpoint} | {name: str(plane.path(f"{PKI}/{file}")) for name, file in files.items()}
    with (
        UnitHost(plane, "") as host,
        PatroniNode(tmp_path, "pg1", etcd) as pg1,
        PatroniNode(tmp_path, "pg2", etcd) as pg2,
    ):
        host.start()
        host.wait_serving()
        start_both(pg1, pg2)
        assert host.backstay("snapshot", "save", tmp_path / "backup.db").status == 0
        fail_over(pg1, pg2)
        host.stop()
        shutil.rmtree(host.data)
        pg1.start()
        pg2.wait_for(lambda: not pg2.leads())

        plan = host.backstay("recover", "--from", tmp_path / "backup.db", "--plan")
        assert LEADER_KEY.decode() in plan.out
        assert host.backstay("recover", "--from", tmp_path / "backup.db", "--yes").status == 0

        pg2.wait_for(lambda: pg1.leads() or pg2.leads())
        assert (pg1.leads(), pg2.rows()) == (False, 700)
        pg2.commit_rows(1)
        pg1.wait_for(lambda: pg1.rows() == 701)


def test_patroni_fails_over_on_backstay_serve_and_survives_its_crash(tmp_path: Path) -> None:
    with (
        Etcd() as etcd,
        PatroniNode(tmp_path, "pg1", {"url": etcd.endpoint}) as pg1,
        PatroniNode(tmp_path, "pg2", {"url": etcd.endpoint}) as pg2,
    ):
        start_both(pg1, pg2)
        fail_over(pg1, pg2)
        etcd.kill()
        etcd.start()
        pg1.start()
        pg1.wait_for(lambda: pg1.rows() == 700)
        pg2.wait_for(pg2.leads)
        with etcd.client() as client:
            lock = client.kv.get(LEADER_KEY)
        assert lock is not None and lock.value == b"pg2"
