"""`doctor` and `recover --statefulset` with real etcds under a simulated Kubernetes."""

from __future__ import annotations

import shutil
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.errors.findings import Severity
from backstay.remote.diagnosis import DOWN, SERVES, HostDiagnosis
from backstay.remote.statefulset.diagnosis import with_removal
from tests.support import peers
from tests.support.simulated_statefulset import SimulatedStatefulSet

KILLS = (
    'etcd-1:steps.stand_by"',
    'etcd-2:"request": "stop"',
    'etcd-0:steps.bootstrap"',
    "etcd-0:in quarantine",
    "etcd-0:asking the other hosts",
    'etcd-0:"request": "start"',
    'etcd-1:steps.join"',
    "etcd-1:adding this member",
    'etcd-1:"request": "start"',
    "etcd-2:comparing the members",
    'etcd-1:journal.record_event"',
)


@pytest.fixture
def pods(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[SimulatedStatefulSet]:
    """It has the keys `saved` and `later`; backup.db has only the first."""
    with SimulatedStatefulSet(tmp_path, peers.newest(), **getattr(request, "param", {})) as pods:
        pods.write("saved")
        assert run(["snapshot", "save", str(tmp_path / "backup.db"), "--endpoints", pods.url(0)], {}) == 0
        pods.write("later")
        assert_whole(pods, "saved", "later")
        yield pods


def assert_whole(pods: SimulatedStatefulSet, *keys: str) -> None:
    assert (pods.spec["replicas"], pods.metadata["annotations"], pods.moved) == (pods.size, {}, set())
    for index in range(pods.size):
        assert pods.keys(index) == set(keys)
        members = pods.ask(index, lambda client: client.cluster.members().members)
        assert [member.is_learner for member in members] == [False] * pods.size
    assert not list(pods.place.glob("*/volume/*/proxy"))


def damage(pods: SimulatedStatefulSet, index: int) -> None:
    (pods.data(index) / "member/snap/db").write_bytes(b"x" * 65536)


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_a_single_pod_is_recovered_once_nothing_interferes(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        damage(pods, 0)
    pods.metadata |= {
        "ownerReferences": [{"kind": "Milvus", "name": "m"}],
        "labels": {"argocd.argoproj.io/instance": "a"},
    }
    pods.spec["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
    pods.container["env"].append({"name": "ETCD_DISASTER_RECOVERY", "value": "yes"})
    _, error = pods.run("recover", "--yes")
    assert all(word in error["why"] for word in ("Milvus", "Argo CD", "ETCD_DISASTER_RECOVERY", "delete the claims"))
    assert (pods.changes, pods.jobs) == ([], set())

    del pods.spec["persistentVolumeClaimRetentionPolicy"], pods.container["env"][-1]
    status, report = pods.run("recover", "--yes", "--skip-preflight")
    assert status == 0
    assert report["recovered"]["lost_nothing"]
    assert_whole(pods, "saved", "later")


@pytest.mark.soak
@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
@pytest.mark.parametrize("script", ["exec etcd --name $(hostname)", "exec etcd --data-dir /tmp/data"])
def test_settings_that_the_template_does_not_show_are_refused(pods: SimulatedStatefulSet, script: str) -> None:
    pods.container["command"] = ["sh", "-c", script]
    assert pods.run("recover", "--yes")[1]["code"] == "layout-unsupported"


@pytest.mark.soak
@pytest.mark.parametrize("kill", ["", "etcd-1:adding this member"])
def test_one_bad_member_joins_while_the_others_serve(pods: SimulatedStatefulSet, kill: str) -> None:
    with pods.crashed():
        damage(pods, 1)
    pods.write("meanwhile")
    status, diagnosis = pods.run("doctor")
    assert (status, diagnosis["next_command"]) == (4, "backstay recover --statefulset shop/etcd --image backstay")
    assert not any(word in str(diagnosis) for word in ("ssh", "sudo", "kubelet"))
    assert pods.run("recover", "--yes", kill=kill)[0] == (-signal.SIGKILL if kill else 0)
    if kill:
        assert pods.run("doctor")[1]["next_command"].endswith("--resume")
        assert pods.run("recover", "--yes", "--resume")[0] == 0
    assert_whole(pods, "saved", "later", "meanwhile")
    assert {change for change in pods.changes if " pods/" in change} == {"PATCH pods/etcd-1", "DELETE pods/etcd-1"}


@pytest.mark.soak
@pytest.mark.parametrize("pods", [{"policy": "OrderedReady"}], indirect=True)
def test_the_last_pod_has_the_only_data_and_the_first_is_never_ready(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        for index in (0, 1):
            damage(pods, index)
            shutil.rmtree(pods.data(index) / "member/wal")
    status, report = pods.run("recover", "--yes")
    assert status == 0
    assert (report["recovered"]["cluster_name"], report["recovered"]["lost_nothing"]) == ("etcd-2", False)
    assert_whole(pods, "saved", "later")


@pytest.mark.soak
@pytest.mark.parametrize("way_out", ["--resume", "--rollback"])
@pytest.mark.parametrize("kill", KILLS, ids=range(len(KILLS)))
def test_a_killed_recovery_ends_although_pods_start_meanwhile(
    pods: SimulatedStatefulSet, kill: str, way_out: str
) -> None:
    confirmed = ("recover", "--yes", "--cluster-name", "etcd-1")
    assert pods.run(*confirmed, "--from", "backup.db", kill=kill)[0] == -signal.SIGKILL
    pods.scale_up()
    assert pods.run(*confirmed, way_out)[0] == 0
    assert_whole(pods, "saved", *(["later"] if way_out == "--rollback" else []))


def test_the_pods_that_serve_show_that_a_silent_one_was_removed() -> None:
    silent = HostDiagnosis(
        host="b", member="b", state=DOWN, cause="member-unreachable", sentence="", severity=Severity.ERROR
    )
    for listed, cause in ((("a",), "member-removed"), (("a", "b"), "member-unreachable")):
        serving = replace(silent, host="a", member="a", state=SERVES, members=listed)
        assert with_removal(silent, [serving, silent]).cause == cause
