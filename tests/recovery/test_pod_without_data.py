"""A member whose data has ended with its pod: real etcds under a simulated Kubernetes."""

import copy
import os
import shlex
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness import peers
from tests.support.hosts.empty_dir_statefulset import EmptyDirStatefulSet

RECOVER = "backstay recover --statefulset shop/etcd --image backstay"


@pytest.fixture
def pods(tmp_path: Path) -> Iterator[EmptyDirStatefulSet]:
    with EmptyDirStatefulSet(tmp_path, peers.newest()) as pods:
        pods.write("before")
        assert [pods.keys(index) for index in range(3)] == [{"before"}] * 3
        yield pods


def assert_whole(pods: EmptyDirStatefulSet, *keys: str) -> None:
    assert [pods.keys(index) for index in range(3)] == [set(keys)] * 3
    members = pods.ask(1, lambda client: client.cluster.members().members)
    assert [member.is_learner for member in members] == [False] * 3
    assert (pods.metadata["annotations"], pods.jobs) == ({}, set())
    assert set(pods.deleted) == {"etcd-1"}, "no other pod has lost its data"


def kill_the_command() -> None:
    """It is the child of this process that has a session of its own."""
    children = [int(pid) for file in Path("/proc/self/task").glob("*/children") for pid in file.read_text().split()]
    (command,) = (pid for pid in children if b"recover" in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"))
    os.killpg(command, signal.SIGKILL)


def follow_doctor(pods: EmptyDirStatefulSet, cause: str) -> tuple[int, dict[str, object]]:
    status, answer = pods.run("doctor")
    assert (status, answer["cause"]) == (4, cause)
    assert answer["next_command"].startswith(RECOVER)
    return pods.run(*shlex.split(answer["next_command"])[1:], "--yes")


def test_a_member_whose_data_went_with_its_pod_is_replaced_by_the_printed_command(pods: EmptyDirStatefulSet) -> None:
    spec = copy.deepcopy(pods.spec)
    pods.lose(1)
    pods.write("meanwhile")
    assert pods.run("recover", "--plan")[1]["others"] == ["etcd-0", "etcd-2"]
    assert pods.changes == []
    assert follow_doctor(pods, "database-damaged") == (0, {"replaced": "etcd-1", "outdated": [], "problem": ""})
    assert_whole(pods, "before", "meanwhile")
    assert (pods.spec, pods.deleted) == (spec, ["etcd-1", "etcd-1"])


@pytest.mark.parametrize("kill", ["etcd-0:adding etcd-1", "etcd-0:promote_member", "with the edited template"])
def test_an_interrupted_replacement_harms_no_other_pod_and_is_finished(pods: EmptyDirStatefulSet, kill: str) -> None:
    spec = copy.deepcopy(pods.spec)
    pods.lose(1)
    if ":" not in kill:
        pods.before_deletion = kill_the_command
    assert pods.run("recover", "--yes", kill=kill if ":" in kill else "")[0] == -signal.SIGKILL
    pods.before_deletion = lambda: None
    pods.jobs.clear()
    pods.write("meanwhile")
    assert follow_doctor(pods, "recovery-open")[0] == 0
    assert_whole(pods, "before", "meanwhile")
    assert pods.spec == spec


def test_a_rolling_update_that_has_lost_one_member_is_not_continued(pods: EmptyDirStatefulSet) -> None:
    """Without a readiness probe, it would go on to delete all data."""
    pods.lose(1)
    pods.rolls = False
    pods.spec["template"]["metadata"] = {"labels": {"release": "2"}}
    status, report = pods.run("recover", "--yes")
    assert (status, report["outdated"]) == (0, ["etcd-0", "etcd-2"])
    assert pods.spec["updateStrategy"] == {"type": "OnDelete"}
    assert set(pods.deleted) == {"etcd-1"}
    for index, outdated in ((2, ["etcd-0"]), (0, [])):  # as the report advises
        pods.lose(index)
        assert pods.run("recover", "--yes")[1]["outdated"] == outdated
    assert [pods.keys(index) for index in range(3)] == [{"before"}] * 3
    assert (pods.spec["updateStrategy"]["type"], pods.metadata["annotations"]) == ("RollingUpdate", {})


def test_the_same_pod_can_be_lost_twice(pods: EmptyDirStatefulSet) -> None:
    for key in ("first", "second"):
        pods.lose(1)
        pods.write(key)
        assert follow_doctor(pods, "database-damaged")[0] == 0
    assert_whole(pods, "before", "first", "second")


def test_a_learner_that_is_copying_is_not_begun_anew(pods: EmptyDirStatefulSet) -> None:
    """Otherwise a store whose copy takes longer than one attempt could never be replaced."""
    pods.lose(1)
    assert pods.run("recover", "--yes", kill="etcd-0:promote_member")[0] == -signal.SIGKILL
    pods.jobs.clear()
    deleted = list(pods.deleted)
    assert pods.run("recover", "--yes")[0] == 0
    assert pods.deleted == deleted
    assert_whole(pods, "before")


def test_a_pod_without_a_readiness_probe_is_replaced_although_it_looks_ready(pods: EmptyDirStatefulSet) -> None:
    pods.lose(1)
    pods.conditions.append({"type": "Ready", "status": "True"})
    assert follow_doctor(pods, "database-damaged")[0] == 0
    assert_whole(pods, "before")


def test_nothing_is_replaced_under_argo_cd_or_without_a_majority(pods: EmptyDirStatefulSet) -> None:
    pods.lose(1)
    pods.metadata["labels"] = {"argocd.argoproj.io/instance": "shop"}
    assert pods.run("recover", "--yes")[1]["code"] == "start-prevented"
    assert pods.run("recover", "--yes", "--rollback")[1]["code"] == "usage"
    with pods.frozen(2):
        _, error = pods.run("recover", "--yes", "--skip-preflight")
    assert error["code"] == "join-refused"
    assert "is not serving requests" in error["why"]
    assert pods.changes == []


def test_members_are_asked_through_the_proxy_without_a_volume_or_a_job(pods: EmptyDirStatefulSet) -> None:
    _, answer = pods.run("doctor")
    cells = {(cell["row"], cell["member"]): cell for cell in answer["sheet"]}
    names = ("etcd-0", "etcd-1", "etcd-2")
    assert sorted(cells["etcd", name]["text"] for name in names) == ["follower", "follower", "leader"]
    assert all(cells["syncs", name]["text"] and cells["clients", name]["text"] for name in names)
    assert all(cells["data", name]["marked"] and "emptyDir" in cells["data", name]["text"] for name in names)
    assert pods.created_jobs == []
