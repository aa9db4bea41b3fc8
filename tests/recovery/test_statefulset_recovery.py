"""`doctor` and `recover --statefulset` with real etcds under a simulated Kubernetes."""

import copy
import os
import re
import shlex
import shutil
import signal
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.errors import BackstayError
from backstay.errors.findings import Severity
from backstay.kube.api_server.client import ApiServer
from backstay.kube.api_server.kubeconfig import read_access
from backstay.remote.diagnosis import DOWN, SERVES, HostDiagnosis
from backstay.remote.statefulset.diagnosis import with_removal
from backstay.remote.statefulset.workload import StatefulSet
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.harness import peers
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet
from tests.support.incidents.busy_machine import judged

KILLS = (
    'etcd-1:steps.stand_by"',
    'etcd-2:"request": "stop"',
    'etcd-0:steps.bootstrap"',
    "etcd-0:running a restore test with",
    "etcd-0:querying the other hosts",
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
        with pods.timed_reads():
            yield pods


def assert_quiet(pods: SimulatedStatefulSet) -> None:
    assert judged(pods.run("doctor")[1])["cause"] == "none"


def assert_whole(pods: SimulatedStatefulSet, *keys: str) -> None:
    assert (pods.spec["replicas"], pods.metadata["annotations"], pods.moved) == (pods.size, {}, set())
    for index in range(pods.size):
        assert pods.keys(index) == set(keys)
        members = pods.ask(index, lambda client: client.cluster.members().members)
        assert [member.is_learner for member in members] == [False] * pods.size
    assert not list(pods.place.glob("*/volume/*/proxy"))


def damage(pods: SimulatedStatefulSet, index: int) -> None:
    (pods.data(index) / "member/snap/db").write_bytes(b"x" * 65536)


@pytest.mark.integration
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
    pods.container["lifecycle"] = {"preStop": {"exec": {"command": ["sh", "-c", "rm -rf /volume/data/*"]}}}
    _, error = pods.run("recover", "--yes")
    assert all(
        word in error["why"] for word in ("Milvus", "Argo CD", "ETCD_DISASTER_RECOVERY", "delete the PVCs", "preStop")
    )
    assert "Do not turn off disasterRecovery.enabled in the chart" in error["next"]
    assert (pods.changes, pods.jobs) == ([], set())

    del pods.spec["persistentVolumeClaimRetentionPolicy"], pods.container["env"][-1], pods.container["lifecycle"]
    status, report = pods.run("recover", "--yes", "--skip-preflight")
    assert status == 0
    assert report["recovered"]["lost_nothing"]
    assert_whole(pods, "saved", "later")


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
@pytest.mark.parametrize("script", ["exec etcd --name $(hostname)", "exec etcd --data-dir /tmp/data"])
def test_settings_that_the_template_does_not_show_are_refused(pods: SimulatedStatefulSet, script: str) -> None:
    pods.container["command"] = ["sh", "-c", script]
    assert pods.run("recover", "--yes")[1]["code"] == "layout-unsupported"


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
@pytest.mark.parametrize("command", ["doctor", "recover"])
def test_a_pod_without_an_address_is_refused(pods: SimulatedStatefulSet, command: str) -> None:
    pods.container["command"] = ["etcd", "--initial-advertise-peer-urls=http://localhost:2380"]
    assert "serviceName" in str(pods.run(command)[1])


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


@pytest.mark.parametrize(
    "crash",
    [
        "etcd-0:waiting for etcd(?! to stop):etcd-0",
        'etcd-1:steps.join":etcd-0',
        'etcd-2:steps.join":etcd-0',
        'etcd-2:steps.join":etcd-1',
        # Arguments are encrypted, so the stages are counted: two joins, the finish, and the last check.
        'etcd-0:steps.bootstrap"(.*?announce"){3}:etcd-0',
        'etcd-0:steps.bootstrap"(.*?announce"){4}:etcd-0',
    ],
    ids=["bootstrap", "first join", "second join", "other member", "finish", "verdict"],
)
def test_a_recovery_waits_for_an_etcd_that_restarts(pods: SimulatedStatefulSet, crash: str) -> None:
    """Bitnami's start script restarts the etcd of pod 0 some seconds after it has begun to serve."""
    assert pods.run("recover", "--yes", "--cluster-name", "etcd-1", "--from", "backup.db", crash=crash)[0] == 0
    assert f"POST crash/{crash.rpartition(':')[2]}" in pods.changes
    assert_whole(pods, "saved")


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_a_pod_that_does_not_start_shows_the_last_error_of_etcd(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        damage(pods, 0)
        pods.container["env"].append({"name": "ETCD_AUTO_COMPACTION_MODE", "value": "weekly"})
    status, error = pods.run("recover", "--yes")
    assert (status != 0, "etcd's last error" in error["why"], "weekly" in error["why"]) == (True, True, True), error
    pods.container["env"].pop()
    assert pods.on_a_terminal("recover", "--resume", "--yes") == 0
    assert pods.on_a_terminal("doctor", "--only", "quota") == 0
    assert_whole(pods, "saved", "later")


def test_the_pods_that_serve_show_that_a_silent_one_was_removed() -> None:
    silent = HostDiagnosis(
        host="b", member="b", state=DOWN, cause="member-unreachable", sentence="", severity=Severity.ERROR
    )
    for listed, cause in ((("a",), "member-removed"), (("a", "b"), "member-unreachable")):
        serving = replace(silent, host="a", member="a", state=SERVES, members=listed)
        assert with_removal(silent, [serving, silent]).cause == cause


def test_checks_that_do_not_apply_to_pods_are_refused() -> None:
    assert run(["doctor", "--statefulset", "shop/etcd", "--only", "kubelet"], {}) == 2


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_replicas_that_somebody_has_added_meanwhile_stay(pods: SimulatedStatefulSet) -> None:
    with ApiServer(read_access({}, file=pods.place / "kubeconfig"), {}) as api:
        statefulset = StatefulSet(api, "shop", "etcd")
        statefulset.scale(0)
        pods.spec["replicas"] = 5
        statefulset.restore_replicas()
    assert (pods.spec["replicas"], pods.metadata["annotations"]) == (5, {})


def test_the_volumes_of_pods_that_were_scaled_away_are_not_given_up(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        pods.spec["replicas"] = 1
    assert "scale the StatefulSet up" in str(pods.run("recover", "--yes")[1])
    assert "data-etcd-1" in pods.run("recover", "--yes", "--gone", "etcd-1", "--gone", "etcd-2")[1]["what"]
    assert pods.changes == []


@pytest.mark.parametrize("replicas", [0, 1, 2])
def test_doctor_prints_the_command_that_scales_up_again(pods: SimulatedStatefulSet, replicas: int) -> None:
    with pods.crashed():
        pods.spec["replicas"] = replicas
    assert wait_until(lambda: len(pods.pods) == replicas, SystemClock(), timeout=60)
    command = f"kubectl -n shop scale statefulset etcd --current-replicas {replicas} --replicas 3"
    assert pods.run("doctor")[1]["next_command"] == command
    pods.scale_up()
    assert_whole(pods, "saved", "later")


def test_doctor_does_not_scale_up_onto_empty_volumes(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        pods.spec["replicas"] = 1
    assert wait_until(lambda: len(pods.pods) == 1, SystemClock(), timeout=60)
    pods.size = 1
    _, *words = shlex.split(pods.run("doctor")[1]["next_command"])
    assert words[0] == "recover"
    assert pods.run(*words, "--yes")[0] == 0
    assert_whole(pods, "saved", "later")


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_without_an_image_doctor_answers_from_the_status_and_the_log(pods: SimulatedStatefulSet) -> None:
    pods.image_option = []
    status, answer = pods.run("doctor")
    assert (status, answer["cause"]) == (3, "checks-unfinished")
    assert "--image" in answer["decision"]
    with pods.crashed():
        damage(pods, 0)
    assert wait_until(lambda: "terminated" in str(pods.pods), SystemClock(), timeout=60)
    status, answer = pods.run("doctor")
    assert (status, answer["cause"], pods.created_jobs) == (4, "etcd-not-running", [])
    (end,) = (cell for cell in answer["sheet"] if cell["row"] == "last end")
    assert end["marked"] and "invalid database" in end["text"]
    assert "logs" not in answer["next_command"], "the sheet quotes the log"


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_doctor_examines_a_host_path_but_no_empty_dir(pods: SimulatedStatefulSet) -> None:
    del pods.spec["volumeClaimTemplates"]
    pods.spec["template"]["spec"] |= {"nodeName": "worker-1", "volumes": [{"name": "data", "emptyDir": {}}]}
    assert pods.run("doctor")[1]["cause"] == "checks-unfinished"
    pods.spec["template"]["spec"]["volumes"] = [{"name": "data", "hostPath": {"path": "/var/lib/karmada-etcd"}}]
    assert_quiet(pods)
    with pods.crashed():
        damage(pods, 0)
    assert wait_until(lambda: "terminated" in str(pods.pods), SystemClock(), timeout=60)
    status, answer = pods.run("doctor")
    assert (status, answer["next_command"]) == (4, "")
    assert "hostPath" in answer["decision"]
    assert pods.run("recover", "--plan")[1]["code"] == "layout-unsupported"


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_the_suggestion_to_roll_forward_names_the_administrators_file(pods: SimulatedStatefulSet) -> None:
    with pods.crashed():
        damage(pods, 0)
    plan = pods.run("recover", "--plan", "--from", "backup.db")[1]
    _, *words = shlex.split(re.search(r"`([^`]+ --roll-forward)`", str(plan))[1])
    assert words[words.index("--from") + 1] == str(pods.place / "backup.db")
    assert pods.run(*words, "--yes")[0] == 0
    assert_whole(pods, "saved", "later")


def test_pods_that_each_serve_their_own_cluster_are_an_error(tmp_path: Path) -> None:
    pods = SimulatedStatefulSet(tmp_path, peers.newest(), replicas=2)
    pods.container["env"].append({"name": "ETCD_INITIAL_CLUSTER", "value": "$(ETCD_NAME)=$(ETCD_LISTEN_PEER_URLS)"})
    with pods:
        assert pods.keys(0) == pods.keys(1) == set()
        status, diagnosis = pods.run("doctor")
    assert (status, diagnosis["cause"]) == (4, "two-clusters")


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_the_plan_names_a_claim_with_backups_that_no_job_can_mount(pods: SimulatedStatefulSet) -> None:
    container = {"image": "backstay", "command": ["--cluster", "shop"], "env": [], "volumeMounts": []}
    volume = {"name": "backups", "persistentVolumeClaim": {"claimName": "backups-0"}}
    labels = {"app.kubernetes.io/name": "backstay", "app.kubernetes.io/component": "agent"}
    job = {"spec": {"template": {"spec": {"containers": [container], "volumes": [volume]}}}}
    pods.others = {
        "cronjobs": {"items": [{"metadata": {"name": "backstay", "labels": labels}, "spec": {"jobTemplate": job}}]},
        "configmaps": {"data": {"backstay.toml": 'clusters.shop.endpoints = ["http://etcd-0.etcd.shop.svc:2379"]'}},
    }
    with pods.crashed():
        damage(pods, 0)
    assert "backups-0 was not read" in str(pods.run("recover", "--dry-run")[1])


def test_a_join_that_fills_the_quota_again_clears_its_alarm(tmp_path: Path) -> None:
    pods = SimulatedStatefulSet(tmp_path, peers.newest())
    pods.container["env"].append({"name": "ETCD_QUOTA_BACKEND_BYTES", "value": str(4 << 20)})
    with pods, pods.client(0) as client:
        pods.write("saved")
        with suppress(BackstayError):
            while True:
                client.kv.put(b"large", bytes(900_000))
        client.kv.delete_range(b"large")
        pods.run("doctor", "--fix", "--yes")
        pods.write("later")
        with pods.crashed():
            damage(pods, 1)
        pods.write("meanwhile")
        assert "NOSPACE" not in str(pods.run("recover", "--yes")[1]["joined"][0]["notes"])
        pods.write("last")
        assert not client.maintenance.alarms()


def claims_in_jobs(pods: SimulatedStatefulSet) -> list[str]:
    volumes = (volume for job in pods.created_jobs for volume in job["spec"]["template"]["spec"]["volumes"])
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_no_job_mounts_a_volume_that_selinux_would_relabel(pods: SimulatedStatefulSet) -> None:
    label = pods.place / "etcd-0/proc/self/attr/current"
    label.parent.mkdir(parents=True)
    label.write_text("system_u:system_r:container_t:s0:c12,c345\0")
    assert "seLinuxOptions.level" in pods.run("doctor")[1]["decision"]
    assert "seLinuxOptions.level" in pods.run("recover", "--plan")[1]["next"]
    assert (claims_in_jobs(pods), pods.jobs) == ([], set())

    running = copy.deepcopy(pods.pods["etcd-0"]["spec"])
    pods.pods["etcd-0"]["spec"] = running
    pods.container["securityContext"] = {"seLinuxOptions": {"level": "s0:c1,c2"}}
    assert pods.run("doctor")[1]["cause"] == "checks-unfinished", "the running pod is older than the template"

    running["securityContext"] = {"seLinuxOptions": {"level": "s0:c3,c4"}}
    assert_quiet(pods)
    (container,) = pods.created_jobs[-1]["spec"]["template"]["spec"]["containers"]
    assert container["securityContext"]["seLinuxOptions"] == {"level": "s0:c3,c4"}

    del running["securityContext"]
    pods.others["persistentvolumes"] = {"spec": {"hostPath": {"path": "/volume"}}}
    assert_quiet(pods)


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
def test_a_job_starts_in_a_namespace_with_a_service_mesh_and_a_cpu_quota(pods: SimulatedStatefulSet) -> None:
    pods.job_pod["status"]["initContainerStatuses"] = [{"name": "istio-init", "state": {"terminated": {"exitCode": 0}}}]
    pods.container["resources"] = {"limits": {"cpu": "375m"}}
    pods.others["version"] = {"gitVersion": "v1.34.3"}
    assert pods.run("recover", "--plan", "--from", "backup.db")[0] == 0
    specs = [job["spec"]["template"]["spec"] for job in pods.created_jobs]
    limits = [
        one["resources"]["limits"] for spec in specs for one in (*spec["containers"], *spec.get("initContainers", ()))
    ]
    assert [each["cpu"] for each in limits] == ["375m", "375m", "100m"]


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
@pytest.mark.parametrize("may_read_nodes", [True, False])
def test_a_lost_node_is_named_at_once(pods: SimulatedStatefulSet, may_read_nodes: bool) -> None:
    pods.spec["template"]["spec"]["nodeName"] = "worker-1"
    if may_read_nodes:
        pods.others["nodes"] = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    else:
        pods.pods["etcd-0"]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        pods.conditions.append({"type": "DisruptionTarget", "status": "True", "reason": "DeletionByTaintManager"})
        assert wait_until(lambda: len(pods.pods["etcd-0"]["status"]["conditions"]) == 2, SystemClock(), timeout=60)
    _, error = pods.run("recover", "--yes")
    assert (error["where"], pods.created_jobs) == ("worker-1", [])
    assert "out-of-service" in error["next"]


@pytest.mark.parametrize("pods", [{"replicas": 1}], indirect=True)
@pytest.mark.parametrize("words", [(), ("--lease", "keep")], ids=["default", "keep"])
def test_a_resumed_recovery_treats_the_leases_as_its_plan_said(
    pods: SimulatedStatefulSet, words: tuple[str, ...]
) -> None:
    with pods.client(0) as client:
        for key, ttl in ((b"lock", 600), (b"cached", 86400)):
            client.kv.put(key, b"", lease=client.lease.grant(ttl).lease_id)
    assert run(["snapshot", "save", str(pods.place / "leases.db"), "--endpoints", pods.url(0)], {}) == 0
    with pods.crashed():
        damage(pods, 0)
        shutil.rmtree(pods.data(0) / "member/wal")
    plan = str(pods.run("recover", "--plan", "--from", "leases.db", *words)[1])
    assert f"{'keeps' if words else 'drops'} 1 lease with 1 key (lock)" in plan
    assert "keeps 1 lease with 1 key (cached)" in plan
    assert pods.run("recover", "--yes", "--from", "leases.db", *words, kill='etcd-0:steps.bootstrap"')[0] < 0
    os.utime(pods.place / "leases.db", (0, 0))  # as if the source had aged since the plan
    assert pods.run("recover", "--yes", "--resume")[0] == 0
    assert_whole(pods, "saved", "later", "cached", *(["lock"] if words else []))
