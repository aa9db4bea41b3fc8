"""`recover --statefulset` under the start scripts of Bitnami's images.

`tests/support/hosts/bitnami_chart.py` says which scripts run.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.hosts.bitnami_chart import CHART_10, CHARTS_11_12, MILVUS, NEWEST, PASSWORD, BitnamiChart
from tests.support.incidents.busy_machine import judged

each_variant = pytest.mark.parametrize("pods", [CHART_10, CHARTS_11_12, NEWEST, MILVUS], indirect=True, ids=str)


@pytest.fixture
def pods(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[BitnamiChart]:
    """It has the keys `saved` and `later`; backup.db has only the first."""
    with BitnamiChart(tmp_path, request.param) as pods:
        wait_for_scripts(pods, 0, 1, 2)
        pods.write("saved")
        login = ["--user", f"root:{PASSWORD}"] if pods.variant.has_password else []
        assert run(["snapshot", "save", str(tmp_path / "backup.db"), "--endpoints", pods.url(0), *login], {}) == 0
        pods.write("later")
        assert_whole(pods, "saved", "later")
        yield pods


def wait_for_scripts(pods: BitnamiChart, *indexes: int) -> None:
    assert wait_until(lambda: all(map(pods.serves_for_good, indexes)), SystemClock(), timeout=300)


def members(pods: BitnamiChart, index: int) -> Any:
    return pods.ask(index, lambda client: client.cluster.members().members)


def assert_whole(pods: BitnamiChart, *keys: str) -> None:
    wait_for_scripts(pods, 0, 1, 2)
    assert (pods.spec["replicas"], pods.metadata["annotations"]) == (3, {})
    for index in range(3):
        assert pods.keys(index) == set(keys)
        assert [member.is_learner for member in members(pods, index)] == [False] * 3


def damage(pods: BitnamiChart, index: int) -> None:
    (pods.data(index) / "member/snap/db").write_bytes(b"x" * 65536)


@each_variant
def test_a_removed_member_comes_back(pods: BitnamiChart) -> None:
    (removed,) = (member.member_id for member in members(pods, 0) if member.name == "etcd-1")
    pods.ask(0, lambda client: client.cluster.remove(removed))
    pods.write("meanwhile")
    with pods.timed_reads():
        if pods.variant in (CHARTS_11_12, NEWEST):  # these scripts add their member again
            assert wait_until(lambda: len(members(pods, 0)) == 3, SystemClock(), timeout=300)
        else:
            assert pods.run("recover", "--yes")[0] == 0
        assert_whole(pods, "saved", "later", "meanwhile")
        diagnosis = judged(pods.run("doctor")[1])
    assert diagnosis["cause"] == "none", diagnosis["sentence"]


@each_variant
def test_the_first_pod_joins_again_after_damage(pods: BitnamiChart) -> None:
    with pods.crashed():
        damage(pods, 0)
    wait_for_scripts(pods, 1, 2)
    pods.ask(1, lambda client: client.kv.put(b"meanwhile", b""))
    status, report = pods.run("recover", "--yes")
    assert (status, len(report["joined"])) == (0, 1)
    assert_whole(pods, "saved", "later", "meanwhile")


@each_variant
def test_a_backup_replaces_the_lost_data_of_all_pods(pods: BitnamiChart) -> None:
    """The hook of chart 10 has left its note on the volumes."""
    with pods.restarted():
        for index in range(3):
            damage(pods, index)
            shutil.rmtree(pods.data(index) / "member/wal")
    assert pods.run("recover", "--yes", "--from", "backup.db")[0] == 0
    assert_whole(pods, "saved")


@pytest.mark.parametrize("pods", [CHART_10, NEWEST], indirect=True, ids=str)
def test_the_last_pod_has_the_only_data(pods: BitnamiChart) -> None:
    """If the hooks of chart 10 have removed both other members, the last pod serves alone, and the others only join."""
    with pods.restarted():
        for index in (0, 1):
            damage(pods, index)
            shutil.rmtree(pods.data(index) / "member/wal")
    status, report = pods.run("recover", "--yes")
    assert (status, [join["joined"] for join in report["joined"]]) == (0, ["etcd-0", "etcd-1"])
    assert_whole(pods, "saved", "later")
