"""`kube restore` finishes in a cluster whose controllers put empty replacements and hanging deletions in its way."""

import copy
import itertools
import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml

from backstay.kube.restore.executor import carry_out
from tests.support.commands.keyboard import Keyboard
from tests.support.faults.cut_connection import CutConnection
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.kubernetes.moving_application import (
    CLAIMS,
    DATABASE,
    PASSWORD,
    PODS,
    SERVICE,
    SETTINGS,
    STATEFULSET,
    Application,
    Screen,
)
from tests.support.kubernetes.moving_cluster import (
    ADDRESSES,
    BINDINGS,
    DEFINITION,
    GROUP,
    POLICIES,
    MovingCluster,
    definition,
    moving_cluster,
)
from tests.support.kubernetes.operator_cluster import made, selecting, wait_for
from tests.support.referee.advice import error_in

pytestmark = pytest.mark.timeout(600)

ACCIDENTS = ("claim", "statefulset", "namespace", "definition", "prune")
CASES = ["-".join(case) for case in itertools.product(ACCIDENTS, ("soon", "racing", "late"), POLICIES, BINDINGS)]
RBAC = "rbac.authorization.k8s.io"
KEEP = {"helm.sh/resource-policy": "keep"}


@pytest.fixture(scope="module")
def cluster(kubernetes: Tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[MovingCluster]:
    with moving_cluster(kubernetes, tmp_path_factory.mktemp("moving")) as running:
        yield running


@pytest.fixture
def app(cluster: MovingCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[Application]:
    application = Application(cluster, tmp_path, capsys)
    yield application
    cluster.controllers.desired = {}
    cluster.controllers.operator_runs = True
    application.delete(DATABASE, f"namespaces/{application.namespace}")
    wait_for(lambda: not application.find(DATABASE), "the operator keeps the Database")


def cause(app: Application, accident: str, *, is_late: bool) -> None:
    """An administrator who notices it at once has stopped the operator. Otherwise all controllers have finished."""
    app.cluster.controllers.operator_runs = is_late
    deleted, then_gone = {
        "claim": ([CLAIMS[1], *PODS[1:] * is_late], CLAIMS[1:]),
        "statefulset": ([STATEFULSET], CLAIMS),
        "namespace": ([f"namespaces/{app.namespace}"], [f"namespaces/{app.namespace}"]),
        "definition": ([], [PASSWORD]),
        "prune": (list(app.manifests)[1:], [*CLAIMS, PASSWORD]),
    }[accident]
    uids = set(map(app.uid, then_gone))
    app.delete(*deleted)
    if accident == "definition":
        app.cluster.delete(DEFINITION)
    if not is_late:
        return
    if accident == "definition":
        wait_for(lambda: not app.cluster.find(DEFINITION), "the definition stays")
        app.delete(PASSWORD)  # the garbage collector can miss the end of an owner whose type ends with it
    wait_for(lambda: uids.isdisjoint(app.find(word).get("metadata", {}).get("uid") for word in then_gone), "it stays")
    if accident == "definition":
        by_helm = definition("Database", "databases")
        by_helm["metadata"]["annotations"] = {**KEEP, "example.test/installed": app.namespace}
        app.cluster.create(by_helm)
    app.synchronize()
    app.wait_until_running()


def has_disks(app: Application, volumes: list[str]) -> bool:
    """Whether the disks exist, and the storage is not about to delete them."""
    found = [app.cluster.find(("persistentvolumes", "", name)) for name in volumes]
    return all((app.cluster.disks / name).exists() for name in volumes) and not any(
        (volume["status"]["phase"], volume["spec"]["persistentVolumeReclaimPolicy"]) == ("Released", "Delete")
        for volume in found
    )


def contents(app: Application) -> list[object]:
    parts = {PASSWORD: "data", SETTINGS: "data", SERVICE: "spec", STATEFULSET: "spec", DATABASE: "spec"}
    found = {word: app.find(word).get(part) for word, part in parts.items()}
    for assigned in ("clusterIP", "clusterIPs"):  # a Service that was created again keeps its new address
        (found[SERVICE] or {}).pop(assigned, None)
    for port in (found[SERVICE] or {}).get("ports", ()):
        port.pop("nodePort", None)
    return list(found.values())


def retain(app: Application) -> None:
    """The present volumes outlive their claims, whatever their class says about new ones."""
    for name in app.volumes():
        volume = ("persistentvolumes", "", name)
        app.cluster.change(volume, lambda found: found["spec"].update(persistentVolumeReclaimPolicy="Retain"))


def recreate_statefulset(app: Application, **spec: object) -> None:
    app.cluster.api.delete(app.cluster.path(app.name(STATEFULSET)) + "?propagationPolicy=Orphan")
    wait_for(lambda: not app.find(STATEFULSET), "the StatefulSet stays")
    other = copy.deepcopy(app.manifests[STATEFULSET])
    other["spec"].update(podManagementPolicy="Parallel", **spec)
    app.cluster.create(other)
    wait_for(lambda: all("ownerReferences" in app.find(claim)["metadata"] for claim in CLAIMS), "no claim is adopted")


@pytest.mark.parametrize("case", CASES)
def test_two_printed_commands_give_an_application_its_objects_and_volumes(app: Application, case: str) -> None:
    accident, noticed, policy, binding = case.split("-")
    app.install(policy, binding)
    before, old = contents(app), app.volumes()
    if noticed == "racing":
        app.synchronize()
    cause(app, accident, is_late=noticed == "late")
    is_settled = noticed == "late" or accident in ("claim", "definition")
    uids = {word: app.uid(word) for word in (*app.manifests, PASSWORD, *CLAIMS, *PODS)}
    present = app.volumes()
    is_held = noticed != "late" and accident in ("namespace", "definition", "prune")

    screens = [app.restore("--yes", "--wait", "3s" if is_held else "90s")]
    if is_settled:
        assert all(app.uid(word) == uid for word, uid in uids.items() if uid and word != DATABASE)
    assert not is_held or app.find(DATABASE)
    while command := screens[-1].command(r"(?:the blocking objects|what remains) with\s+`"):
        assert len(screens) <= 2, app.transcript.read_text()
        screens.append(app.paste(command))

    said = app.transcript.read_text()
    without_times = {re.sub(r"\d+", "", screen.text) for screen in screens}
    assert len(without_times) == len(screens), said
    assert contents(app) == before, said
    app.cluster.controllers.operator_runs = True
    app.wait_until_running()
    for claim, volume, now in zip(CLAIMS, old, app.volumes(), strict=True):
        if has_disks(app, [volume]):
            assert now == volume, said
        else:
            assert policy == "Delete"
            assert any(claim.split("/")[1] in line and "reclaim policy" in line for line in said.splitlines()), said
    assert screens[-1].status == 0 or app.volumes() != old, said
    assert noticed == "late" or app.namespace not in app.cluster.controllers.destroyed
    if is_settled:
        assert has_disks(app, present)
        sound = [pod for pod, then, now in zip(PODS, present, app.volumes(), strict=True) if then == now]
        assert all(app.uid(pod) == uids[pod] for pod in sound)
    if (accident, noticed) == ("definition", "late"):
        assert KEEP.items() <= app.cluster.find(DEFINITION)["metadata"]["annotations"].items()
        app.cluster.change(DEFINITION, lambda found: found["metadata"].pop("annotations"))


def killed_after_each_write(app: Application, command: list[str], directory: Path) -> Screen:
    """Repeat a command, of which each run gets one write through, until it ends by itself."""
    plane = app.cluster.plane
    with CutConnection(plane.ports.api_server, plane.path(PKI) / "ca.crt") as proxy:
        config = yaml.safe_load(app.cluster.kubeconfig.read_text())
        config["clusters"][0]["cluster"] = {"server": proxy.address}
        cut = directory / "cut.conf"
        cut.write_text(yaml.safe_dump(config))
        words = [sys.executable, "-m", "backstay", *command, "--kubeconfig", str(cut), "--yes", "--wait", "90s"]
        kills = 0
        while (status := proxy.run(words, writes=1)) < 0:
            kills += 1
            assert kills < 40, proxy.said
    assert kills > 1, proxy.said
    return Screen(status, proxy.said.replace(str(cut), str(app.cluster.kubeconfig)))


@pytest.mark.parametrize("binding", BINDINGS)
def test_a_claim_is_replaced_despite_kills_and_the_way_back_works(
    app: Application, binding: str, tmp_path: Path
) -> None:
    app.install("Delete", binding)
    retain(app)
    old, sound = app.volumes(), app.uid(PODS[0])
    cause(app, "claim", is_late=True)
    new = app.volumes()
    result = killed_after_each_write(app, app.restore("--yes").command(), tmp_path)
    assert (result.status, app.volumes()) == (0, old), result.text
    assert f"volume {new[1]} belonged to the replaced PVC" in result.text
    app.wait_until_running()
    back = app.paste(result.way_back)
    assert (back.status, app.volumes()) == (0, new), back.text
    app.wait_until_running()
    assert has_disks(app, old + new) and app.uid(PODS[0]) == sound


@pytest.mark.parametrize("obstacle", ["finalizer", "storage in use", "fixed field"])
def test_other_obstacles_are_removed_despite_kills_and_no_replica_stops(
    app: Application, obstacle: str, tmp_path: Path
) -> None:
    app.install("Delete")
    before, old = contents(app), app.volumes()
    survivors = {word: app.uid(word) for word in (*PODS, PASSWORD)}
    if obstacle == "finalizer":
        cause(app, "definition", is_late=False)
    elif obstacle == "storage in use":
        app.cluster.delete(app.name(CLAIMS[0]), ("persistentvolumes", "", old[0]))
    else:
        recreate_statefulset(app)
    app.back_up()
    command = app.restore("--dry-run").command("the blocking objects:")
    result = killed_after_each_write(app, command, tmp_path)
    assert (result.status, contents(app), app.volumes()) == (0, before, old), result.text
    app.wait_until_running()
    if obstacle == "fixed field":
        back = app.paste(result.way_back)
        assert (back.status, app.find(STATEFULSET)["spec"]["podManagementPolicy"]) == (0, "Parallel"), back.text
    assert has_disks(app, old) and {word: app.uid(word) for word in survivors} == survivors


def test_a_statefulset_is_not_replaced_by_one_whose_controller_would_delete_claims(app: Application) -> None:
    app.install("Delete")
    recreate_statefulset(app, replicas=3)
    uid = app.uid(STATEFULSET)
    screen = app.restore("--at", "latest", "--replace", STATEFULSET, "--yes")
    assert (screen.status, app.uid(STATEFULSET)) == (3, uid) and "data-db-2" in screen.text, screen.text


def test_only_a_person_at_a_terminal_allows_a_removal_and_is_asked_once(app: Application) -> None:
    app.install()
    old = app.volumes()
    cause(app, "claim", is_late=True)
    new = app.volumes()
    with mock.patch("click.confirm"):  # `yes | backstay`
        assert (app.restore().status, app.volumes()) == (3, new)
    assert (on_terminal(app, answer="n").status, app.volumes()) == (130, new)
    result = on_terminal(app)
    assert (result.status, app.volumes()) == (0, old), result.text
    app.wait_until_running()
    assert (app.restore("--yes").status, app.volumes()) == (0, old), app.transcript.read_text()
    assert (app.paste(result.way_back).status, app.volumes()) == (0, new), app.transcript.read_text()


def role_binding(kind: str, name: str, app: Application, subject: dict[str, str]) -> dict[str, Any]:
    """Return a binding of the ClusterRole that has the name of the application's namespace."""
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": app.namespace}
    return made(f"{RBAC}/v1", kind, name, {"namespace": app.namespace}, roleRef=role, subjects=[subject])


def on_terminal(app: Application, *words: str, answer: str = "a") -> Screen:
    """A second question would find the input at its end."""
    with mock.patch("sys.stdin", Keyboard(f"{answer}\n")):
        return app.restore(*words)


@pytest.mark.parametrize("case", [case for case in CASES if "-racing-" not in case and "-Retain-" in case])
def test_one_command_and_one_answer_bring_back_all_that_is_saved(app: Application, case: str) -> None:
    """With a ClusterRole that a RoleBinding of the namespace refers to, and a load balancer that the GitOps tool creates again."""
    accident, noticed, policy, binding = case.split("-")
    role = ("clusterroles.rbac.authorization.k8s.io", "", app.namespace)
    app.cluster.create(made("rbac.authorization.k8s.io/v1", "ClusterRole", app.namespace))
    app.cluster.create(made("v1", "Namespace", app.namespace))
    app.cluster.create(role_binding("RoleBinding", "reader", app, {"kind": "User", "name": "auditor"}))
    app.install(policy, binding, service_type="LoadBalancer")
    before, old = contents(app), app.volumes()
    app.cluster.delete(role)
    cause(app, accident, is_late=noticed == "late")
    service = app.uid(SERVICE) if noticed == "late" else ""

    screen = on_terminal(app, "--wait", "30s")
    assert (screen.status, contents(app)) == (0, before) and not error_in(screen.text), screen.text
    assert app.cluster.find(role) and service in ("", app.uid(SERVICE)), screen.text
    app.cluster.controllers.operator_runs = True
    app.wait_until_running()
    assert app.volumes() == old, screen.text
    if (accident, noticed) == ("definition", "late"):
        app.cluster.change(DEFINITION, lambda found: found["metadata"].pop("annotations"))


def test_a_namespace_comes_back_without_the_access_that_was_revoked_seconds_earlier(app: Application) -> None:
    place = {"namespace": app.namespace}
    account = {"kind": "ServiceAccount", "name": "deployer", **place}
    for obj in (
        made("v1", "Namespace", app.namespace),
        made(f"{RBAC}/v1", "ClusterRole", app.namespace),
        made("v1", "ServiceAccount", "deployer", place),
        made("v1", "Secret", "leaked", place, stringData={"token": "old"}),
        role_binding("ClusterRoleBinding", app.namespace, app, account),
        role_binding("RoleBinding", "leaver", app, {"kind": "User", "name": "leaver"}),
        role_binding("RoleBinding", "auditor", app, {"kind": "User", "name": "auditor"}),
    ):
        app.cluster.create(obj)
    app.install()
    before, old = contents(app), app.volumes()
    role = (f"clusterroles.{RBAC}", "", app.namespace)
    revoked = [
        (f"clusterrolebindings.{RBAC}", "", app.namespace),
        app.name(f"rolebindings.{RBAC}/leaver"),
        app.name("secrets/leaked"),
    ]
    app.cluster.delete(*revoked)
    app.delete(f"namespaces/{app.namespace}")
    app.cluster.delete(role)
    wait_for(lambda: not app.find(f"namespaces/{app.namespace}"), "the namespace is not deleted")

    screen = on_terminal(app, "--wait", "30s")
    assert (screen.status, contents(app)) == (0, before), screen.text
    app.wait_until_running()
    assert app.volumes() == old, screen.text
    assert app.cluster.find(role) and app.find(f"rolebindings.{RBAC}/auditor") and app.find("serviceaccounts/deployer")
    assert not any(map(app.cluster.find, revoked)), screen.text


def test_an_uninstalled_release_comes_back_with_its_permissions_and_its_tls_secret(
    app: Application, tmp_path: Path
) -> None:
    place = {"namespace": app.namespace}
    workload = selecting("web")
    workload["template"]["spec"] = {**workload["template"]["spec"], "serviceAccountName": "web"}
    rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}
    manifests = [
        made("v1", "ServiceAccount", "web", place),
        made(f"{RBAC}/v1", "Role", "web", place, rules=[rule]),
        made(
            f"{RBAC}/v1",
            "RoleBinding",
            "web",
            place,
            roleRef={"apiGroup": RBAC, "kind": "Role", "name": "web"},
            subjects=[{"kind": "ServiceAccount", "name": "web", **place}],
        ),
        made("v1", "Secret", "tls", place, type="kubernetes.io/tls", stringData={"tls.crt": "c", "tls.key": "k"}),
        made("apps/v1", "Deployment", "web", place, spec=workload),
    ]
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text(yaml.safe_dump({"apiVersion": "v2", "name": "web", "version": "1.0.0"}))
    (chart / "templates/all.yaml").write_text(yaml.safe_dump_all(manifests))

    def helm(*words: str | Path) -> None:
        command = [peers.tool("helm").program, *words, "-n", app.namespace, "--kubeconfig", app.cluster.kubeconfig]
        subprocess.run(command, env={"HOME": str(tmp_path)}, check=True, capture_output=True)

    app.install()
    helm("install", "web", chart)
    app.back_up()
    helm("uninstall", "web")
    app.delete(f"namespaces/{app.namespace}")
    wait_for(lambda: not app.find(f"namespaces/{app.namespace}"), "the namespace is not deleted")

    screen = app.restore("--yes", "--wait", "60s")
    assert screen.status == 0, screen.text
    names = (
        "serviceaccounts/web",
        f"roles.{RBAC}/web",
        f"rolebindings.{RBAC}/web",
        "secrets/tls",
        "deployments.apps/web",
    )
    assert all(map(app.find, names)), screen.text
    helm("upgrade", "web", chart)


def test_one_answer_brings_back_the_old_volumes_with_their_password(app: Application) -> None:
    app.install()
    old = contents(app), app.volumes()
    cause(app, "prune", is_late=True)
    new = contents(app), app.volumes()
    result = on_terminal(app)
    assert (result.status, contents(app), app.volumes()) == (0, *old), result.text
    app.wait_until_running()
    back = app.paste(result.way_back)
    assert (back.status, contents(app), app.volumes()) == (0, *new), back.text


def test_a_statefulset_with_larger_claims_is_replaced_before_it_creates_them_again(app: Application) -> None:
    app.install()
    old = app.volumes()
    app.manifests[STATEFULSET]["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = "2Gi"
    cause(app, "statefulset", is_late=True)
    app.cluster.controllers.desired = {}
    new = app.volumes()
    result = app.paste(app.restore("--yes").command())
    assert (result.status, app.volumes()) == (0, old), result.text
    app.wait_until_running()
    back = app.paste(result.way_back)
    assert (back.status, app.volumes()) == (0, new), back.text


def test_a_claim_stays_if_its_statefulset_would_skip_the_old_volume(app: Application) -> None:
    app.install()
    app.manifests[STATEFULSET]["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = "2Gi"
    cause(app, "statefulset", is_late=True)
    uids = list(map(app.uid, (CLAIMS[0], PODS[0])))
    screen = app.restore(CLAIMS[0], "--at", "latest", "--replace", CLAIMS[0], "--yes")
    assert (screen.status, list(map(app.uid, (CLAIMS[0], PODS[0])))) == (3, uids), screen.text
    assert "Its PVC template requests 2Gi" in " ".join(screen.text.split())


def test_the_plan_says_that_another_template_replaces_the_pods(app: Application) -> None:
    app.install()
    template = copy.deepcopy(app.manifests[STATEFULSET]["spec"]["template"])
    template["spec"]["containers"][0]["image"] = "example.test/main:2"
    recreate_statefulset(app, template=template)
    said = app.restore("--replace", STATEFULSET, "--dry-run").text
    assert "a rollout then replaces the pods" in said and "spec.podManagementPolicy" in said, said


@pytest.mark.parametrize("owner", ["another cluster", "Helm"])
def test_an_object_of_another_cluster_or_of_a_newer_helm_release_is_replaced_only_by_name(
    app: Application, owner: str
) -> None:
    app.install()
    place = {"namespace": app.namespace}
    word = "configmaps/fixed"
    marks = {"meta.helm.sh/release-name": "app", "meta.helm.sh/release-namespace": app.namespace}
    metadata = {**place, "annotations": marks if owner == "Helm" else {}}
    app.cluster.create(made("v1", "ConfigMap", "fixed", metadata, immutable=True, data={"is": "old"}))
    app.back_up()
    app.delete(word)
    app.cluster.create(made("v1", "ConfigMap", "fixed", metadata, immutable=True, data={"is": "new"}))
    words = ["configmaps", "--at", "latest"]
    if owner == "Helm":
        labels = {"owner": "helm", "name": "app", "version": "2", "status": "deployed"}
        app.cluster.create(made("v1", "Secret", "sh.helm.release.v1.app.v2", {**place, "labels": labels}))
    else:
        words.append("--into-other-cluster")
    first = on_terminal(app, *words)
    assert (first.status, app.find(word)["data"]) == (3, {"is": "new"}), first.text
    assert f"then add --replace {word}" in first.text and not first.command()
    second = app.restore(*words, "--replace", word, "--yes")
    assert (second.status, app.find(word)["data"]) == (0, {"is": "old"}), second.text


def test_volumes_are_saved_while_the_pods_of_a_deleted_namespace_shut_down(app: Application) -> None:
    app.install("Delete")
    old, cluster = app.volumes(), app.cluster
    cluster.controllers.slow_namespaces.add(app.namespace)
    app.delete(f"namespaces/{app.namespace}")
    api = KubernetesApi(cluster.plane.ports.api_server, cluster.plane.path(PKI) / "ca.crt")

    def end_grace_period() -> None:
        paths = [f"/api/v1/persistentvolumes/{name}" for name in old]
        wait_for(
            lambda: all(api.read(path)["spec"]["persistentVolumeReclaimPolicy"] == "Retain" for path in paths),
            "a volume is not retained",
        )
        cluster.controllers.slow_namespaces.clear()

    with ThreadPoolExecutor(1) as pool:
        kubelet = pool.submit(end_grace_period)
        screen = app.restore("--yes", "--wait", "90s")
        kubelet.result()
    assert (screen.status, app.volumes()) == (0, old) and has_disks(app, old), screen.text


@pytest.mark.parametrize("is_used", [True, False])
def test_claims_from_git_get_their_volumes_and_need_no_permission_while_unbound(
    app: Application, is_used: bool
) -> None:
    app.install("Retain", "WaitForFirstConsumer")
    place, web = {"namespace": app.namespace}, copy.deepcopy(selecting("web"))
    wish = app.manifests[STATEFULSET]["spec"]["volumeClaimTemplates"][0]["spec"]
    names = ("files", "index")
    web["template"]["spec"]["volumes"] = [
        {"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names
    ]
    claims = {
        f"persistentvolumeclaims/{name}": made("v1", "PersistentVolumeClaim", name, place, spec=wish) for name in names
    }
    app.manifests |= {**claims, "deployments.apps/web": made("apps/v1", "Deployment", "web", place, spec=web)}

    def volumes() -> list[str]:
        return [app.find(claim).get("spec", {}).get("volumeName", "") for claim in claims]

    app.synchronize()
    wait_for(lambda: all(volumes()), "the claims are not bound")
    old = volumes()
    app.back_up()
    if not is_used:
        del app.manifests["deployments.apps/web"]
        app.synchronize()
        rounds = app.cluster.controllers.rounds
        wait_for(lambda: app.cluster.controllers.rounds > rounds, "the GitOps tool hangs")
    app.delete(*claims, "deployments.apps/web")
    wait_for(lambda: all(map(app.uid, claims)) and all(volumes()) == is_used, "the claims do not come again")
    screen = app.restore("--yes", "--wait", "90s")
    if is_used:
        screen = app.paste(screen.command())
    assert (screen.status, volumes()) == (0, old), app.transcript.read_text()


def test_a_stopped_operator_is_not_restored_before_its_finalizer_is_removed(app: Application) -> None:
    app.install()
    place, operator = {"namespace": app.namespace}, "deployments.apps/operator"
    app.cluster.create(made("apps/v1", "Deployment", "operator", place, spec=selecting("operator")))
    app.cluster.controllers.operator_runs = False
    app.back_up()
    app.delete(operator, DATABASE)
    owner = {
        "apiVersion": f"{GROUP}/v1",
        "kind": "Database",
        "name": "orders",
        "uid": app.find(DATABASE)["metadata"]["uid"],
    }
    app.cluster.create(made("v1", "Secret", "newer", {**place, "ownerReferences": [{**owner, "controller": True}]}))
    first = app.restore("--yes", "--wait", "1s")
    assert first.status == 75 and not app.find(operator), first.text
    second = app.paste(first.command())
    assert second.status == 0 and all(map(app.uid, (operator, DATABASE, "secrets/newer"))), second.text
    assert app.paste(second.way_back).status == 0, app.transcript.read_text()


def test_a_released_object_is_restored_even_if_the_gitops_tool_creates_it_first(app: Application) -> None:
    app.install()
    app.cluster.change(app.name(DATABASE), lambda found: found.update(status={"id": "db-4711"}))
    app.cluster.controllers.operator_runs = False
    app.delete(DATABASE)
    app.synchronize()

    def after_gitops(*arguments: Any, **options: Any) -> bool:
        wait_for(lambda: bool(app.uid(DATABASE)), "the GitOps tool does not create it")
        return carry_out(*arguments, **options)

    with mock.patch("backstay.kube.restore.restore.carry_out", after_gitops):
        screen = app.restore("--replace", DATABASE, "--yes")
    assert (screen.status, app.find(DATABASE).get("status")) == (0, {"id": "db-4711"}), screen.text


def test_what_a_pod_owns_is_neither_an_accident_nor_pruned(app: Application) -> None:
    app.install()
    app.delete(SETTINGS)
    app.cluster.change(app.name(STATEFULSET), lambda found: found["spec"].update(replicas=3))
    wait_for(lambda: bool(app.uid(f"{ADDRESSES}/db-2")), "the new Pod has no Address")
    for number in range(110):  # more writes than lie within one accident
        app.cluster.create(made("v1", "ConfigMap", f"busy-{number}", {"namespace": "default"}))
    ended = app.uid(f"{ADDRESSES}/db-0")
    app.delete(PODS[0])
    wait_for(lambda: app.uid(f"{ADDRESSES}/db-0") != ended, "the Address outlives its Pod")
    screen = app.restore("--yes", "--prune")
    assert app.find(SETTINGS) and app.uid(f"{ADDRESSES}/db-2"), screen.text
    assert ADDRESSES not in screen.text


def test_a_node_that_has_registered_again_gets_its_labels_and_after_a_decision_its_taints(app: Application) -> None:
    node, taint = ("nodes", "", "spare"), {"key": "only", "value": "db", "effect": "NoExecute"}
    spec = {"podCIDR": "10.1.0.0/24", "taints": [taint]}
    app.cluster.create(made("v1", "Node", "spare", {"labels": {"disk": "ssd"}}, spec=spec))
    app.install()
    app.cluster.delete(node)
    app.cluster.create(made("v1", "Node", "spare", {"labels": {"new": "yes"}}, spec={"podCIDR": "10.2.0.0/24"}))
    first = app.restore("node/spare", "--yes")
    assert first.status == 3 and "disk" in first.text and taint not in app.cluster.find(node)["spec"]["taints"]
    assert app.paste(first.command()).status == 0, app.transcript.read_text()
    found = app.cluster.find(node)
    assert found["metadata"]["labels"] == {"disk": "ssd", "new": "yes"} and taint in found["spec"]["taints"]
