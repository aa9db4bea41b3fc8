"""`kube restore` while an operator and its webhooks run, or have been deleted with the rest.

A generated case draws an accident, a selection, an exclusion and a patch. Afterwards the selection is as it was, or the status is
not 0 and each difference is named. The dry run must have announced every change.
"""

import copy
import json
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from backstay.cli.app import run
from tests.support.faults.cut_connection import CutConnection
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.database_operator import (
    CLAIM,
    DATABASE,
    DEFINITION,
    GROUP,
    SERVICE,
    SYSTEM,
    TENANT,
    WEBHOOKS,
    DatabaseCluster,
    database_cluster,
)
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.object_comparison import State, compare, lasting
from tests.support.kubernetes.operator_cluster import SHOP, FastControlPlane, Json, Name, made, selecting, wait_for

pytestmark = pytest.mark.timeout(900)

CASES = 100
NAMESPACE, OPERATORS = ("namespaces", "", SHOP), ("namespaces", "", SYSTEM)
SETTINGS, WEB = ("configmaps", SHOP, "settings"), ("deployments.apps", SHOP, "web")
PASSWORD, CACHE = ("secrets", SHOP, "orders"), ("persistentvolumeclaims", SHOP, "cache")
OF_DATABASE = [PASSWORD, ("persistentvolumeclaims", SHOP, "orders"), ("statefulsets.apps", SHOP, "orders")]
OF_CONTROLLERS = ("pods", "replicasets.apps", "controllerrevisions.apps")
WRITES = ("create", "finish", "overwrite")


class Report(NamedTuple):
    status: int
    objects: dict[Name, Json]
    said: str

    def having(self, part: str, *values: str) -> set[Name]:
        return {name for name, each in self.objects.items() if each[part] in values}


class Site:
    """The cluster, and an administrator's commands."""

    def __init__(
        self, plane: FastControlPlane, cluster: DatabaseCluster, connection: list[str], directory: Path
    ) -> None:
        self.plane, self.cluster, self.backup = plane, cluster, directory / "backup.db"
        self.kubeconfig = plane.path(PKI) / "administrator.conf"
        self._connection, self._environment = connection, {"BACKSTAY_STATE_DIR": str(directory / "state")}
        self.capsys: pytest.CaptureFixture[str]

    def back_up(self) -> State:
        state = self.cluster.wait_until_quiet()
        self.backup.unlink(missing_ok=True)
        assert run(["snapshot", "save", str(self.backup), *self._connection], self._environment) == 0
        return state

    def restore(self, *words: str) -> Report:
        self.capsys.readouterr()
        options = ["--kubeconfig", str(self.kubeconfig), "--wait", "60s", "-y", "-o", "json"]
        status = run(["kube", "restore", str(self.backup), *options, *words], self._environment)
        out, said = self.capsys.readouterr()
        found = json.JSONDecoder().raw_decode(out or "{}")[0].get("objects", ())
        return Report(status, {(each["resource"], each["namespace"], each["name"]): each for each in found}, said)

    def delete(self, *names: Name, policy: str = "Background") -> None:
        """Delete objects, and wait until they are gone."""
        for name in names:
            with suppress(Refused):  # it has gone with its owner
                self.cluster.api.delete(f"{self.cluster.path(name)}?propagationPolicy={policy}")
        wait_for(lambda: not any(map(self.has, names)), f"{names} are not deleted")

    def has(self, name: Name) -> bool:
        return self.cluster.api.status_of(self.cluster.path(name)) != 404


@pytest.fixture(scope="module")
def shared_site(kubernetes: Tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    directory = tmp_path_factory.mktemp("operators")
    with FastControlPlane(
        directory / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver",
        api_server_flags=["--etcd-compaction-interval=20s"], controllers=kubernetes.directory / "kube-controller-manager",
    ) as plane:  # fmt: skip
        plane.wait_ready()
        with database_cluster(KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")) as cluster:
            yield Site(plane, cluster, ClusterCli(plane, kubernetes).connection, directory)


@pytest.fixture
def site(shared_site: Site, capsys: pytest.CaptureFixture[str]) -> Iterator[Site]:
    """Afterwards, the cluster has all its objects again."""
    shared_site.capsys = capsys
    yield shared_site
    shared_site.cluster.webhooks.refused_label = ""
    needed = (SERVICE, *WEBHOOKS, TENANT, DATABASE, *OF_DATABASE, SETTINGS, WEB, CACHE, (DATABASE[0], SHOP, "by-hand"))
    if not all(map(shared_site.has, needed)):
        shared_site.restore()


@dataclass
class Case:
    """What a user types, and what must follow from that."""

    words: list[str]
    expected: State
    is_selected: Callable[[Name], bool]
    excluded: set[Name] = field(default_factory=set)
    may_fail: bool = False


def cause_accident(chance: random.Random, site: Site) -> list[Name]:
    """Delete a part of the application, and then perhaps the operator's webhooks or their Service."""
    owner = chance.choice([TENANT, TENANT, DATABASE, DEFINITION])
    policy = chance.choice(["Background", "Foreground", "Orphan"]) if owner != DEFINITION else "Background"
    # The garbage collector needs up to a minute to learn of a restored definition, so the test does not rely on it.
    for child in ([DATABASE] if owner == TENANT else OF_DATABASE) if policy == "Orphan" else ():
        site.cluster.change(child, lambda found: found["metadata"].pop("ownerReferences", None))
    site.delete(owner, policy=policy)
    if policy != "Orphan":
        site.delete(DATABASE, *OF_DATABASE)
    others = [name for name in (SETTINGS, WEB, CACHE, *WEBHOOKS, SERVICE) if chance.random() < 0.5]
    if chance.random() < 0.2:
        site.delete(DATABASE, (DATABASE[0], SHOP, "by-hand"))  # while the conversion webhook runs
        others += chance.choice([[NAMESPACE], [OPERATORS], [NAMESPACE, OPERATORS]])
        site.delete(*OF_DATABASE)
    site.delete(*others)
    return [owner, *others]


def draw_exclusion(chance: random.Random, case: Case, gone: set[Name]) -> None:
    word, names = chance.choice([
        ("configmaps", {name for name in case.expected if name[0] == "configmaps"}),
        ("deployment/web", {name for name in case.expected if name[2].startswith("web")}),
        ("secret/orders", {PASSWORD}),
        (f"namespace/{SYSTEM}", {name for name in case.expected if SYSTEM in name}),
    ])  # fmt: skip
    if SERVICE in names and SERVICE in gone:
        case.words += ["--wait", "1s"]
        case.may_fail = True
    case.words += ["--exclude", word]
    case.excluded = names


def draw_patch(chance: random.Random, case: Case, gone: set[Name], file: Path) -> Name | None:
    name = chance.choice([WEB, CACHE, SETTINGS])
    if name in case.excluded:
        return None
    expected, patch = copy.deepcopy(case.expected[name]), ""
    if name == WEB:
        expected["spec"]["replicas"] = replicas = 0 if expected["spec"]["replicas"] else 1
        kind, patch = "Deployment", f"- {{op: replace, path: /spec/replicas, value: {replicas}}}"
    elif name == CACHE:
        expected["spec"]["storageClassName"] = other = f"class-{chance.getrandbits(32)}"
        kind, patch = "PersistentVolumeClaim", f"spec: {{storageClassName: {other}}}"
    else:
        del expected["metadata"]["labels"]
        kind, patch = "ConfigMap", "metadata: {labels: {legacy: null}}"
    file.write_text(yaml.safe_dump({"patches": [{"target": {"kind": kind, "name": name[2]}, "patch": patch}]}))
    overwrites = chance.random() < 0.5
    if name in gone or overwrites:  # a patch spares an object that has survived, unless it is named
        case.expected[name] = expected
    case.words += ["--patch", str(file), *([f"--overwrite={name[0]}/{name[2]}"] if overwrites else [])]
    case.may_fail |= name not in gone and (name == CACHE or not overwrites)
    return name


@pytest.mark.parametrize("seed", range(CASES))
def test_the_selection_is_back_or_is_named_and_the_dry_run_agrees(seed: int, site: Site, tmp_path: Path) -> None:
    chance, cluster = random.Random(seed), site.cluster
    cluster.change(SETTINGS, lambda found: found["metadata"].update(labels={"legacy": "yes"}))
    if chance.random() < 0.25:
        cluster.switch_storage_version()
    before = site.back_up()
    victims = cause_accident(chance, site)
    broken = cluster.wait_until_quiet(cluster.without_databases)
    gone = before.keys() - broken.keys()

    case = Case(["-n", SHOP], copy.deepcopy(before), lambda name: name[1] == SHOP or name == NAMESPACE)
    if chance.random() < 0.4 or (victims[0] == TENANT and site.has(DATABASE)):  # an orphan does not ask for its owner
        case.words, case.is_selected = [], lambda name: True
    if chance.random() < 0.4:
        draw_exclusion(chance, case, gone)
    patched = draw_patch(chance, case, gone, tmp_path / "patch.yaml") if chance.random() < 0.5 else None
    if chance.random() < 0.3:
        cluster.webhooks.refused_label = "legacy"
        case.may_fail |= SETTINGS in gone and patched != SETTINGS and SETTINGS not in case.excluded

    plan = site.restore(*case.words, "--dry-run")
    assert cluster.without_databases() == broken, "the dry run has changed something"
    result = site.restore(*case.words)
    with site.capsys.disabled():
        sys.stdout.write(f" {seed}: {' '.join(name[2] for name in victims)}; {' '.join(case.words)}; {result.status}\n")
    assert result.objects and (result.status == 0 or case.may_fail), result.said
    is_readable = site.has(SERVICE)
    after = cluster.wait_until_quiet(cluster.state if is_readable else cluster.without_databases)
    named = result.having("outcome", "failed", "different")
    assert bool(named) == bool(result.status), result.said
    check_selection(case, after, named, is_readable=is_readable)
    check_agreement(case, plan, result, broken, after)


def check_selection(case: Case, after: State, named: set[Name], *, is_readable: bool) -> None:
    selected = {
        name: each
        for name, each in case.expected.items()
        if case.is_selected(name) and name not in case.excluded and (is_readable or name[0] != DATABASE[0])
    }
    if WEB in selected and ("--patch" in case.words or WEB in named):  # its controller scales the revision
        selected = {name: each for name, each in selected.items() if not name[2].startswith("web-")}
    wrong = compare(selected, after)
    if not is_readable:
        wrong = {name: how for name, how in wrong.items() if how != "its owner does not exist"}
    unnamed = {
        name: how
        for name, how in wrong.items()
        if not any(other == name or (name[0] == other[0] == "pods" and other[2].startswith(name[2])) for other in named)
    }
    assert not unnamed


def check_agreement(case: Case, plan: Report, result: Report, broken: State, after: State) -> None:
    announced, deferred = plan.having("action", *WRITES), plan.having("action", "defer")
    assert result.having("action", *WRITES) - deferred == announced, result.said
    assert plan.having("action", "conflict") <= result.having("action", "conflict"), result.said
    assert plan.status == 0 or result.status != 0 or deferred, plan.said
    assert case.excluded.isdisjoint(announced | deferred)
    changed = {
        name
        for name, each in after.items()
        if name not in broken or lasting(name, each) != lasting(name, broken[name])
        if name[0] not in (*OF_CONTROLLERS, DATABASE[0], "persistentvolumes") and name[2] != "kube-root-ca.crt"
    }
    invented = case.excluded & {PASSWORD}  # by the operator
    assert changed <= announced | invented
    unchanged = {name for name in announced - changed if name[0] not in (*OF_CONTROLLERS, DATABASE[0])}
    assert unchanged <= result.having("outcome", "failed"), result.said


def test_a_run_that_is_killed_after_every_write_leaves_nothing_to_the_garbage_collector(
    site: Site, tmp_path: Path
) -> None:
    """The user names one child. Its owners come back with it, and so must their other children."""
    before = site.back_up()
    site.delete(TENANT, DATABASE, *OF_DATABASE)
    uids: dict[Name, str] = {}
    with CutConnection(site.plane.ports.api_server, site.plane.path(PKI) / "ca.crt") as proxy:
        config = yaml.safe_load(site.kubeconfig.read_text())
        config["clusters"][0]["cluster"] = {"server": proxy.address}
        (tmp_path / "cut.conf").write_text(yaml.safe_dump(config))
        words = [
            "kube",
            "restore",
            str(site.backup),
            "secret/orders",
            "-n",
            SHOP,
            "-y",
            f"--kubeconfig={tmp_path}/cut.conf",
        ]
        runs = 0
        while proxy.run([sys.executable, "-m", "backstay", *words], writes=2) != 0:
            runs += 1
            assert runs < 40, proxy.said
            state = site.cluster.wait_until_quiet()
            for name in state.keys() & {TENANT, DATABASE, *OF_DATABASE}:
                assert uids.setdefault(name, state[name]["metadata"]["uid"]) == state[name]["metadata"]["uid"]
    after = site.cluster.wait_until_quiet()
    assert not compare(before, after) and runs > 4
    assert "backstay-unfinished" not in json.dumps(list(after.values()))


def test_an_owner_stays_away_while_its_child_is_refused(site: Site, tmp_path: Path) -> None:
    site.cluster.change(PASSWORD, lambda found: found["metadata"].update(labels={"legacy": "yes"}))
    before = site.back_up()
    site.delete(DATABASE, *OF_DATABASE)
    site.cluster.webhooks.refused_label = "legacy"
    refused = site.restore("-n", SHOP, "--wait", "1h")
    assert refused.status == 3 and "--patch" in refused.said and not site.has(DATABASE), refused.said
    patch = [{"target": {"kind": "Secret"}, "patch": "[{op: remove, path: /metadata/labels/legacy}]"}]
    (tmp_path / "patch.json").write_text(json.dumps(patch))
    assert site.restore("-n", SHOP, "--patch", str(tmp_path / "patch.json")).status == 0
    del before[PASSWORD]["metadata"]["labels"]
    assert not compare(before, site.cluster.wait_until_quiet())


def test_an_object_that_cannot_be_read_is_compared_after_its_webhook_is_back(site: Site) -> None:
    site.back_up()
    site.cluster.switch_storage_version()
    site.delete(SERVICE, SETTINGS)
    site.cluster.switch_definition()
    wait_for(lambda: site.restore("-n", SHOP, "--dry-run").having("action", "defer") >= {DATABASE}, "it is readable")
    stuck = site.restore(DATABASE[0], "-n", SHOP, "--exclude", "service/hooks", "--wait", "0s")
    assert stuck.status == 75 and f"-n {SYSTEM}" in stuck.said, stuck.said
    result = site.restore("-n", SHOP)
    assert result.status == 0 and result.objects[DATABASE]["action"] == "keep", result.said
    assert site.has(SETTINGS)


def test_an_aggregated_api_gets_its_service_and_disturbs_no_other_type(site: Site) -> None:
    cluster, name = site.cluster, ("apiservices.apiregistration.k8s.io", "", f"v1.metrics.{GROUP}")
    spec = {"group": f"metrics.{GROUP}", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    cluster.create(made("apiregistration.k8s.io/v1", "APIService", name[2], spec=spec | cluster.webhooks.client_config))

    def answers(status: int) -> None:
        wait_for(lambda: cluster.api.status_of(f"/apis/metrics.{GROUP}/v1") == status, f"the API never says {status}")

    answers(200)
    site.back_up()
    site.delete(SERVICE, WEB)
    answers(503)
    assert site.restore("deployments", "-n", SHOP).status == 0
    assert site.restore("--dry-run").having("action", "create") == {SERVICE}
    site.delete(name)
    result = site.restore(f"apiservice/{name[2]}")
    assert result.status == 0 and site.has(SERVICE), result.said
    site.delete(name)


RBAC = "rbac.authorization.k8s.io"


def with_fixed_field(resource: str, value: str) -> Json:
    name = {"name": "fixed", "labels": {"value": value}}
    return {
        "configmaps": made("v1", "ConfigMap", "", name, immutable=True, data={"a": value}),
        "secrets": made("v1", "Secret", "", name, type=f"{GROUP}/{value}"),
        "persistentvolumeclaims": made(
            "v1", "PersistentVolumeClaim", "", name, spec={**CLAIM, "storageClassName": value}
        ),
        "deployments.apps": made("apps/v1", "Deployment", "", name, spec=selecting(value)),
        f"rolebindings.{RBAC}": made(f"{RBAC}/v1", "RoleBinding", "", name, roleRef={"kind": "Role", "name": value}),
        f"cars.{GROUP}": made(f"{GROUP}/v1", "Car", "", name, spec={"frame": value}),
    }[resource]


@pytest.mark.parametrize(
    "resource",
    ["configmaps", "secrets", "persistentvolumeclaims", "deployments.apps", f"rolebindings.{RBAC}", f"cars.{GROUP}"],
)
def test_a_field_that_no_update_can_change_is_a_conflict_in_the_dry_run_too(resource: str, site: Site) -> None:
    cluster, name, cars = site.cluster, (resource, SHOP, "fixed"), kubernetes_shop.definition()
    rule = {"rule": "self == oldSelf", "message": "a car keeps its frame"}
    spec = {"type": "object", "properties": {"frame": {"type": "string", "x-kubernetes-validations": [rule]}}}
    cars["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = {"type": "object", "properties": {"spec": spec}}
    cluster.create(cars)
    cluster.create(with_fixed_field(resource, "old"))
    site.back_up()
    site.delete(name)
    cluster.create(with_fixed_field(resource, "new"))
    words = [f"{resource}/fixed", "-n", SHOP]
    advised = site.restore(*words)
    assert advised.status == 3 and "add --overwrite" not in advised.said, advised.said
    is_offered = f"--replace {resource}/fixed" in advised.said
    assert is_offered == (resource != "persistentvolumeclaims"), advised.said
    plan, result = (site.restore(*words, "--overwrite", resource, *more) for more in (["--dry-run"], []))
    assert (plan.status, result.status) == (3, 3) and plan.objects[name]["fixedFields"], result.said
    assert plan.having("action", *WRITES) == result.having("outcome", "restored") | plan.having("action", "overwrite")
    is_sent = cluster.api.read(cluster.path(name))["metadata"]["labels"]["value"] == "old"
    assert is_sent == (plan.objects[name]["action"] == "overwrite") == (resource == "persistentvolumeclaims")
    if not is_offered:
        site.delete(name)
    replaced = site.restore(*words, "--replace", f"{resource}/fixed")
    assert replaced.status == 0, replaced.said
    site.delete(name)
