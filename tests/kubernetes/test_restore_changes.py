"""--overwrite, --prune and the way back, on a real API server: its garbage collector and its volume binder act on every write."""

import itertools
import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.cli.app import run
from backstay.cli.context import Call
from backstay.runtime import machine
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.operator_cluster import FOREIGN_FINALIZER, FastControlPlane, Json, wait_for

pytestmark = pytest.mark.timeout(900)

PREFIX = "custom"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
PLACES = {
    "namespaces": "/api/v1",
    "nodes": "/api/v1",
    "persistentvolumes": "/api/v1",
    "clusterroles": "/apis/rbac.authorization.k8s.io/v1",
    "customresourcedefinitions": "/apis/apiextensions.k8s.io/v1",
    "cars": "/apis/example.test/v1/namespaces/{}",
}
NUMBERS = itertools.count()


class Team:
    """A namespace and a repository of its own. Objects are named as TYPE/NAME."""

    def __init__(
        self, plane: FastControlPlane, kubernetes: Tool, directory: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        self.api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        self.namespace, self.kubeconfig = f"team-{next(NUMBERS)}", plane.path(PKI) / "administrator.conf"
        self._directory, self._capsys = directory, capsys
        self._connection = ClusterCli(plane, kubernetes).connection
        self._environment = {"BACKSTAY_STATE_DIR": str(directory / "state")}
        self._run("init", directory / "near", "--new-identity", directory / "key", "--recovery-kit", directory / "kit")
        self._environment["BACKSTAY_IDENTITY"] = str(directory / "key")
        self.create(f"namespaces/{self.namespace}")
        wait_for(lambda: self.has("serviceaccounts/default"), "the controllers do not run")

    def path(self, name: str) -> str:
        return f"{PLACES.get(name.partition('/')[0], '/api/v1/namespaces/{}').format(self.namespace)}/{name}"

    def create(self, name: str, metadata: Json | None = None, **body: Any) -> Json:
        collection, _, own = self.path(name).rpartition("/")
        return self.api.create(collection, {**body, "metadata": {**(metadata or {}), "name": own}})

    def has(self, name: str) -> bool:
        return self.api.status_of(self.path(name)) == 200

    def read(self, name: str) -> Json:
        return self.api.read(self.path(name))

    def edit(self, name: str, **metadata: Any) -> None:
        found = self.read(name)
        found["metadata"] |= metadata or {"labels": {"edited": "yes"}}
        self.api.replace(self.path(name), found)

    def is_edited(self, name: str) -> bool:
        return "edited" in self.read(name)["metadata"].get("labels", {})

    def back_up(self, *, has_key: bool = True) -> None:
        shutil.copy(self.kubeconfig.with_name("encryption.json"), machine.root())
        keys = ["--with-companions", "/encryption.json"] if has_key else []
        status = self._run("backup", self._directory / "near", *keys, *self._connection)
        assert status == (0 if has_key else 3), self.said

    def restore(self, *words: str, decrypts: bool = True) -> int:
        keys = ["--encryption-config", self.kubeconfig.with_name("encryption.json")] if decrypts else []
        options = ["--kubeconfig", self.kubeconfig, "--prefix", PREFIX, "--wait", "60s", "-y", *keys]
        return self._run("kube", "restore", self._directory / "near", "-n", self.namespace, *options, *words)

    def undo(self, *words: str) -> int:
        return self._run(*shlex.split(self.report["undo"])[1:], "-y", *words)

    def upgrade(self, value: str, *more: Json) -> None:
        """Install or upgrade the Helm release `app`."""
        chart = self._directory / value
        (chart / "templates").mkdir(parents=True)
        (chart / "Chart.yaml").write_text("{apiVersion: v2, name: app, version: 1.0.0}")
        for each in ({"kind": "ConfigMap", "data": {"value": value}}, *more):
            whole = {**each, "apiVersion": "v1", "metadata": {"name": "app"}}
            (chart / f"templates/{each['kind']}.yaml").write_text(json.dumps(whole, indent=1))
        words = ["upgrade", "--install", "app", str(chart), "-n", self.namespace, f"--kubeconfig={self.kubeconfig}"]
        subprocess.run([peers.tool("helm").program, *words], env={"HOME": str(chart)}, check=True, capture_output=True)

    def _run(self, *words: object) -> int:
        status = run([*map(str, words), "-o", "json"], self._environment)
        out, self.said = self._capsys.readouterr()
        self.report = json.JSONDecoder().raw_decode(out or "{}")[0]
        return status


def owned_by(owner: Json, *, controls: bool = True) -> Json:
    names = {"name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]}
    return {"ownerReferences": [{"apiVersion": "v1", "kind": owner["kind"], "controller": controls, **names}]}


@pytest.fixture(scope="module")
def plane(kubernetes: Tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[FastControlPlane]:
    """It encrypts Secrets, and has a prefix of its own in etcd."""
    plane = FastControlPlane(
        tmp_path_factory.mktemp("changes") / "host",
        peers.newest(),
        api_server=kubernetes.directory / "kube-apiserver",
        api_server_flags=[f"--etcd-prefix={PREFIX}", f"--encryption-provider-config={PKI}/encryption.json"],
        controllers=kubernetes.directory / "kube-controller-manager",
    )
    secrets = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": [{"name": "first", "secret": "A" * 32}]}}]}
    keys = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [secrets]}
    (plane.path(PKI) / "encryption.json").write_text(json.dumps(keys))
    with plane:
        plane.wait_ready()
        yield plane


@pytest.fixture
def team(plane: FastControlPlane, kubernetes: Tool, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Team:
    return Team(plane, kubernetes, tmp_path, capsys)


def test_only_the_named_object_is_overwritten(team: Team) -> None:
    team.create("configmaps/bad")
    team.create("configmaps/good")
    team.back_up()
    team.edit("configmaps/bad")
    team.edit("configmaps/good")
    assert team.restore("--overwrite", "cm/bad") == 3, team.said
    assert team.is_edited("configmaps/good") and not team.is_edited("configmaps/bad")


@pytest.mark.parametrize(
    ("name", "selection"),
    [("secrets/a", ["cm/other"]), ("secrets/a", ["configmaps"]), ("clusterroles/a", []), ("nodes/a", ["node/a"])],
)
def test_a_named_object_is_overwritten_whatever_else_is_selected(name: str, selection: list[str], team: Team) -> None:
    team.create("configmaps/other")
    team.create(name)
    team.back_up()
    team.edit(name)
    team.back_up()
    assert team.restore(*selection, "--overwrite", name) == 0, team.said
    assert not team.is_edited(name)
    assert team.undo() == 0 and team.is_edited(name), team.said


@pytest.mark.parametrize("accident", ["edit", "deletion"])
def test_changes_just_before_an_accident_are_named(team: Team, accident: str) -> None:
    team.create("secrets/first")
    team.create("configmaps/last")
    team.back_up()
    team.edit("secrets/first")
    team.create("secrets/added")
    if accident == "edit":
        team.edit("configmaps/last")
    else:
        team.api.delete(team.path("configmaps/last"))
    team.back_up()
    assert team.restore("--overwrite", "cm/last") == 3, team.said
    different = [each for each in team.report["objects"] if each["outcome"] == "different"]
    assert {each["name"] for each in (*different, *team.report["added"])} == {"first", "added"}
    earlier = re.findall(r"--at ([\w@-]+)", team.said)[-1]
    assert team.restore("--at", earlier, "--overwrite", "secrets", "--prune") == 0, team.said
    assert not team.is_edited("secrets/first") and not team.has("secrets/added")


def test_an_object_that_the_last_good_backup_has_is_not_pruned(team: Team) -> None:
    team.create("configmaps/settings")
    team.create("secrets/wanted")
    team.back_up()
    team.edit("configmaps/settings")
    assert team.restore("--overwrite", "cm/settings", "--prune") == 0, team.said
    assert team.has("secrets/wanted") and not team.is_edited("configmaps/settings")


def test_a_secret_that_cannot_be_read_is_not_reported_as_overwritten(team: Team) -> None:
    team.create("secrets/login")
    team.back_up(has_key=False)
    team.edit("secrets/login")
    assert team.restore("--at", "latest", "--overwrite", "secret/login", decrypts=False) == 3, team.said
    assert "--encryption-config" in team.said and team.is_edited("secrets/login")


def test_a_secret_is_overwritten_with_the_key_in_its_backup(team: Team) -> None:
    team.create("secrets/login")
    team.back_up()
    team.edit("secrets/login")
    assert team.restore("--at", "latest", "--overwrite", "secret/login", decrypts=False) == 0, team.said
    assert not team.is_edited("secrets/login")


def test_a_new_status_after_the_plan_does_not_stop_an_overwrite_but_an_edit_does(team: Team) -> None:
    name = "services/web"
    team.create(name, spec={"type": "LoadBalancer", "ports": [{"port": 80}]})
    team.back_up()
    team.edit(name)

    def write_status(*_: object) -> None:
        status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
        team.api.replace(f"{team.path(name)}/status", team.read(name) | {"status": status})

    with mock.patch.object(Call, "confirm", lambda *_: team.edit(name, annotations={"not": "saved"})):
        assert team.restore("--overwrite", name) == 3 and team.is_edited(name)
    with mock.patch.object(Call, "confirm", write_status):
        assert team.restore("--overwrite", name) == 0, team.said


def test_an_overwritten_volume_stays_bound(team: Team) -> None:
    name = "persistentvolumes/disk"
    disk = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/disk"}}
    team.create(name, spec=disk)
    claim = team.create("persistentvolumeclaims/data", spec=CLAIM)
    wait_for(lambda: team.read("persistentvolumeclaims/data")["status"]["phase"] == "Bound", "it is not bound")
    team.back_up()
    team.edit(name)
    assert team.restore(name, "--overwrite", name) == 0, team.said
    assert team.read(name)["spec"]["claimRef"].get("uid") == claim["metadata"]["uid"]


def test_the_way_back_needs_no_other_option(team: Team) -> None:
    team.back_up()
    team.create("configmaps/added")
    assert team.restore("--prune") == 0, team.said
    assert team.undo() == 0 and team.has("configmaps/added"), team.said


def test_an_owner_of_an_object_outside_the_selection_is_not_pruned(team: Team) -> None:
    team.create("secrets/old")
    team.back_up()
    team.edit("secrets/old", **owned_by(team.create("configmaps/added")))
    assert team.restore("--prune", "configmaps") == 3, team.said
    assert team.has("configmaps/added") and team.has("secrets/old")


def test_what_goes_with_a_pruned_owner_is_listed_and_comes_back(team: Team) -> None:
    of_old = owned_by(team.create("configmaps/old"), controls=False)
    team.back_up()
    team.create("secrets/password", owned_by(team.create("configmaps/added", of_old)), data={"p": "c2VjcmV0"})
    assert team.restore("--prune") == 0, team.said
    wait_for(lambda: not team.has("secrets/password"), "the garbage collector does not run")
    assert {each["name"] for each in team.report["added"] if each["deleted"]} == {"added", "password"}
    assert team.undo() == 0, team.said
    assert team.read("secrets/password")["data"] == {"p": "c2VjcmV0"}
    assert team.read("configmaps/added")["metadata"]["ownerReferences"] == of_old["ownerReferences"]


def test_the_claims_of_a_pruned_namespace_are_listed_and_come_back(team: Team) -> None:
    team.back_up()
    team.namespace = "added"
    team.create("namespaces/added")
    team.create("persistentvolumeclaims/data", spec=CLAIM)
    assert team.restore("--prune", "namespace/added") == 0, team.said
    assert "are not backed up" in team.said
    assert team.undo() == 0 and team.has("persistentvolumeclaims/data"), team.said


def test_a_definition_with_objects_in_other_namespaces_is_not_pruned(team: Team) -> None:
    team.back_up()
    team.create("customresourcedefinitions/cars.example.test", **kubernetes_shop.definition())
    elsewhere = "/apis/example.test/v1/namespaces/default/cars"
    wait_for(lambda: team.api.status_of(elsewhere) == 200, "the type is not served")
    team.api.create(elsewhere, {"apiVersion": "example.test/v1", "kind": "Car", "metadata": {"name": "a"}, "spec": {}})
    assert team.restore("--prune", "crd/cars.example.test") == 3, team.said
    assert team.api.status_of(f"{elsewhere}/a") == 200


def test_an_added_object_is_listed_until_it_is_gone(team: Team) -> None:
    team.back_up()
    team.create("configmaps/held", {"finalizers": [FOREIGN_FINALIZER]})
    assert [team.restore("--prune", "--wait", "0s") for _ in range(2)] == [3, 3]


def test_a_named_object_is_pruned_although_it_has_a_controller(team: Team) -> None:
    owner = team.create("configmaps/old")
    team.back_up()
    team.create("secrets/added", owned_by(owner))
    assert team.restore("--prune", "secret/added") == 0 and not team.has("secrets/added"), team.said


def test_a_copy_of_a_built_in_role_is_an_added_object(team: Team) -> None:
    team.back_up()
    team.create("clusterroles/copied", {"labels": team.read("clusterroles/cluster-admin")["metadata"]["labels"]})
    assert team.restore("--at", "latest", "clusterroles") == 3 and "copied" in team.said


def test_a_release_whose_records_cannot_be_read_is_not_called_new(team: Team) -> None:
    team.upgrade("good")
    team.back_up(has_key=False)
    team.upgrade("bad")
    assert team.restore("--at", "latest", "--overwrite", "cm", "--prune", decrypts=False) == 3
    assert "uninstall" not in team.said and "--encryption-config" in team.said


def test_the_advice_to_roll_back_names_the_cluster_and_the_claims_that_it_deletes(team: Team) -> None:
    team.upgrade("good")
    team.back_up()
    team.upgrade("bad", {"kind": "PersistentVolumeClaim", "spec": CLAIM})
    assert team.restore("--at", "latest") == 3
    (advice,) = team.report["warnings"]
    assert f"--kubeconfig {team.kubeconfig}" in advice and "PersistentVolumeClaim app" in advice


def test_a_named_secret_of_a_release_goes_back_alone_and_helm_can_go_on(team: Team) -> None:
    def secret(password: str) -> Json:
        return {"kind": "Secret", "data": {"password": password}}

    team.upgrade("good", secret("b2xk"))
    team.back_up()
    team.upgrade("bad", secret("bmV3"))
    team.back_up()
    assert team.restore("secret/app") == 3 and "--overwrite secrets/app" in team.said, team.said
    state = team.report["at"]
    assert team.restore("secret/app", "--overwrite", "secrets/app") == 0, team.said
    assert team.report["at"] == state and "is restored without the rest of its Helm release" in team.said
    assert team.read("secrets/app")["data"] == {"password": "b2xk"}
    team.upgrade("better", secret("YmV0"))


def test_the_state_before_an_upgrade_that_deleted_an_object_has_no_pending_record(team: Team) -> None:
    team.upgrade("good", {"kind": "Secret"})
    team.upgrade("bad")
    team.back_up()
    assert team.restore("--dry-run") == 3
    assert team.restore("--at", team.report["at"], "--overwrite", "cm,secrets", "--prune") == 0, team.said
    assert team.has("secrets/app") and team.read("configmaps/app")["data"] == {"value": "good"}
    team.upgrade("better")


def test_the_way_back_leaves_a_release_alone_that_has_moved_on(team: Team) -> None:
    team.upgrade("good")
    team.back_up()
    team.upgrade("bad")
    assert team.restore("--at", "latest", "--overwrite", "cm,secrets", "--prune") == 0, team.said
    team.upgrade("better")
    team.upgrade("best")
    assert team.undo("--prefix", PREFIX) == 3, team.said
    assert team.read("configmaps/app")["data"] == {"value": "best"}


def test_a_namespace_that_was_being_deleted_is_not_reported_as_copied(team: Team) -> None:
    team.create("configmaps/held", {"finalizers": [FOREIGN_FINALIZER]})
    team.api.delete(team.path(f"namespaces/{team.namespace}"))
    team.back_up()
    assert team.restore("--to-namespace", "copy") == 3 and "--at" in team.said
