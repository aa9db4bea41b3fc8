"""Generated accidents on a real API server with its controllers: `kube restore` brings everything back, or names what it did not.

A case deletes a namespace, a kind, a definition, an owner or any object, with one of the propagation policies. The comparison
with the state before shares no code with backstay. All cases use one cluster, so each also works on the results of the others.

A second kind of case edits and adds objects, or upgrades a Helm release, and lets backstay find the state in a repository. In a
third kind, people work between the backup and a deletion, and etcd sometimes compacts its history.
"""

import contextlib
import json
import random
import shlex
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import pytest

from backstay.cli.app import run
from backstay.runtime.clock import SystemClock
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.object_comparison import State, compare, family
from tests.support.kubernetes.operator_cluster import (
    GITOPS,
    SHOP,
    FastControlPlane,
    Json,
    Name,
    OperatorCluster,
    wait_for,
)

pytestmark = pytest.mark.timeout(900)

CASES, CHANGES, DAYS = 200, 100, 30
DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
SPARED = ("apiservices", "ipaddresses", "servicecidrs", "flowschemas", "prioritylevelconfigurations")
"""The API server needs these to answer the test itself."""
PASSING = ("foregroundDeletion", "orphan", "customresourcecleanup.apiextensions.k8s.io", "kubernetes.io/pvc-protection",
           "batch.kubernetes.io/job-tracking")  # fmt: skip
"""Finalizers that Kubernetes removes by itself in this cluster."""
ADDED: dict[str, Json] = {
    "configmaps": {},
    "networkpolicies.networking.k8s.io": {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "spec": {"podSelector": {}},
    },
    "cars.example.test": {"apiVersion": "example.test/v1", "kind": "Car", "spec": {}},
    "persistentvolumeclaims": {
        "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    },
}


class Site(NamedTuple):
    cluster: OperatorCluster
    connection: list[str]
    kubeconfig: Path


class Accident(NamedTuple):
    victims: list[Name]
    words: list[str]
    """What a user would ask `kube restore` for."""


@pytest.fixture(scope="module")
def site(kubernetes: Tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with FastControlPlane(
        tmp_path_factory.mktemp("generated") / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver",
        api_server_flags=["--etcd-compaction-interval=20s"], controllers=kubernetes.directory / "kube-controller-manager",
    ) as plane:  # fmt: skip
        plane.wait_ready()
        with KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt").kept_open() as api:
            cluster = OperatorCluster(api)
            cluster.fill()
            assert len({resource for resource, _, _ in cluster.state()}) >= 25
            yield Site(cluster, ClusterCli(plane, kubernetes).connection, plane.path(PKI) / "administrator.conf")


@pytest.mark.parametrize("seed", range(CASES))
def test_everything_is_back_or_is_named(
    seed: int, site: Site, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chance, cluster, backup = random.Random(seed), site.cluster, tmp_path / "backup.db"
    before = cluster.wait_until_quiet()
    assert run(["snapshot", "save", str(backup), *site.connection], {"HOME": str(tmp_path)}) == 0
    victims, words = accident(chance, before)
    policy = chance.choice(["Background", "Foreground", "Orphan"])
    for victim in victims:
        with contextlib.suppress(Refused):  # Kubernetes protects some objects, and has deleted others with their owners
            cluster.api.delete(f"{cluster.path(victim)}?propagationPolicy={policy}")
    held = held_by_others(victims, before)
    if chance.random() < 0.7:  # the other restores race with the garbage collector
        cluster.wait_until_quiet()

    def restore(wait: str) -> tuple[int, set[Name], str]:
        capsys.readouterr()
        options = ["--kubeconfig", str(site.kubeconfig), "--wait", wait, "-y", "-o", "json"]
        status = run(["kube", "restore", str(backup), *words, *options], {})
        said = capsys.readouterr()
        found = json.JSONDecoder().raw_decode(said.out)[0]["objects"]
        named = [each for each in found if each["outcome"] in ("failed", "different")]
        return (
            status,
            {(each["resource"], each["namespace"], each["name"]) for each in named},
            said.err + json.dumps(named),
        )

    status, named, said = restore("2s" if held else "60s")
    first = status
    if held:
        assert status != 0, said
        assert not (unnamed := set(missing(before, cluster.state(), named))), f"{unnamed}\n{said}"
        for name in held:
            wait_for(lambda name=name: is_going(cluster, name), f"{name} is not deleted")  # type: ignore[misc]
            cluster.change(name, lambda found: found["metadata"].update(finalizers=[]))
        status, named, said = restore("60s")
    wrong = compare(before, cluster.state())
    with capsys.disabled():
        sys.stdout.write(f" {seed}: {policy} {' '.join(words) or victims[0]}, status {first}\n")
    backup.unlink()
    if status == 0:
        assert not wrong, f"{wrong}\n{said}"
    else:
        # Only a claim can be in the way: its StatefulSet creates an empty one at once. The volume keeps the data.
        assert named and {name for _, _, name in named} == {"data-db-0"}, said
        assert {name for _, _, name in wrong} <= {"data-db-0"}, wrong


def test_an_aggregated_role_that_its_controller_created_again_is_completed(site: Site, tmp_path: Path) -> None:
    """If the role is deleted while its controller writes its rules, the controller creates it again, with rules only."""
    cluster, backup, roles = site.cluster, tmp_path / "backup.db", "/apis/rbac.authorization.k8s.io/v1/clusterroles"
    before = cluster.wait_until_quiet()
    assert run(["snapshot", "save", str(backup), *site.connection], {"HOME": str(tmp_path)}) == 0
    restore = ["kube", "restore", str(backup), "clusterroles", "--kubeconfig", str(site.kubeconfig), "-y"]
    role = cluster.api.read(f"{roles}/edit")
    (controller,) = (each["manager"] for each in role["metadata"]["managedFields"] if each["operation"] == "Apply")
    for manager in ("a-person", controller):
        cluster.api.delete(f"{roles}/edit")
        cluster.api.create(f"{roles}?fieldManager={manager}", {"metadata": {"name": "edit"}, "rules": role["rules"]})
        cluster.wait_until_quiet()
        status = run(restore, {})
        assert ("aggregationRule" in cluster.api.read(f"{roles}/edit")) is (manager == controller)
    assert status == 0 and not compare(before, cluster.wait_until_quiet())


@pytest.mark.parametrize("seed", range(CHANGES))
def test_a_bad_change_is_undone_or_is_named(
    seed: int, site: Site, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chance, cluster, near = random.Random(seed), site.cluster, tmp_path / "near"
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}

    def backstay(*words: object) -> tuple[int, Any, str]:
        capsys.readouterr()
        status = run([*map(str, words), "-o", "json"], environment)
        said = capsys.readouterr()
        return status, json.loads(said.out or "{}"), said.err

    def back_up() -> str:
        status, made, said = backstay("backup", near, *site.connection)
        assert status == 0, said
        return str(made["id"])

    def restore(*words: str) -> tuple[int, Any, str]:
        return backstay(
            "kube",
            "restore",
            near,
            "-n",
            SHOP,
            "--kubeconfig",
            site.kubeconfig,
            "--wait",
            "60s",
            "-y",
            *site.connection,
            *words,
        )

    assert backstay("init", near, "--new-identity", tmp_path / "key", "--recovery-kit", tmp_path / "kit")[0] == 0
    environment["BACKSTAY_IDENTITY"] = str(tmp_path / "key")
    sorts = chance.sample(["edit", "addition", "helm", "deletion"], chance.randint(1, 3))
    if "helm" in sorts:
        helm_upgrade(site, tmp_path, f"good-{seed}")
    retired = add_object(cluster, ("configmaps", SHOP, "retired"))
    back_up()
    cluster.api.delete(cluster.path(retired))
    before = cluster.wait_until_quiet()
    back_up()
    with mock.patch.object(SystemClock, "now", lambda _: datetime.now(UTC) + timedelta(minutes=2)):
        good = back_up()  # the deliberate deletion is now older than any accident

        overwritten = []
        if "edit" in sorts:
            for victim in chance.sample(sorted(name for name, each in before.items() if is_editable(name, each)), 2):
                cluster.change(victim, spoil)
                overwritten.append(chance.choice([victim[0], f"{victim[0]}/{victim[2]}"]))
            if seed % 2:
                cluster.change(victim, annotate)
        if "addition" in sorts:
            add_object(cluster, (chance.choice(list(ADDED)), SHOP, "added"))
        if "deletion" in sorts:
            cluster.api.delete(cluster.path(("configmaps", SHOP, "of-web")))
        if "helm" in sorts:
            helm_upgrade(site, tmp_path, "bad")
            overwritten += ["configmaps", "secrets"]
        bystander = add_object(cluster, ("configmaps", GITOPS, f"bystander-{seed}"))
        spoiled = cluster.wait_until_quiet()
        if chance.random() < 0.5:
            back_up()

    options = [*(f"--overwrite={word}" for word in overwritten), "--prune"]
    drawn = [option for option in options if chance.random() < 0.75]
    status, report, said = restore(*drawn)
    if "source-unclear" in said:
        status, report, said = restore(*drawn, "--at", good)
    assert report, said
    after = cluster.wait_until_quiet()
    with capsys.disabled():
        sys.stdout.write(f" {seed}: {'+'.join(sorts)} {' '.join(drawn)}, status {status}\n")
    entries = [each for each in report["objects"] if each["outcome"] in ("failed", "different")]
    entries += [each for each in report["added"] if not each["deleted"]]
    named = {(each["resource"], each["namespace"], each["name"]) for each in entries}
    assert changed_in_shop(before, after) <= (named if status else set()), said
    assert retired not in after
    outside = [{name: each for name, each in state.items() if name[1] != SHOP} for state in (spoiled, after)]
    assert outside[0] == outside[1]
    records = [each["metadata"].get("labels", {}) for each in after.values()]
    assert "helm" not in sorts or sum(labels.get("status") == "deployed" for labels in records) == 1

    if report["undo"] and chance.random() < 0.4:
        status, _, said = backstay(*shlex.split(report["undo"])[1:], "-y")
        assert status == 0, said
        assert changed_in_shop(spoiled, cluster.wait_until_quiet()) <= before.keys() - spoiled.keys()
    if ("persistentvolumeclaims", SHOP, "added") in spoiled:
        assert restore("--at", good, "--prune", "pvc/added")[0] == 0
    status, _, said = restore("--at", good, *options)
    assert status == 0 and not changed_in_shop(before, cluster.wait_until_quiet()), said
    cluster.api.delete(cluster.path(bystander))


@pytest.mark.parametrize("seed", range(DAYS))
def test_the_days_work_comes_back_or_is_named_or_lies_in_the_missing_time(
    seed: int, site: Site, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chance, cluster, near, team = random.Random(seed), site.cluster, tmp_path / "near", f"team-{seed}"
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "KUBECONFIG": str(site.kubeconfig)}

    def backstay(*words: object) -> Any:
        capsys.readouterr()
        status = run([*map(str, words), "-o", "json"], environment)
        said = capsys.readouterr()
        assert status == 0, said.err
        return json.loads(said.out)

    def compact() -> None:
        revision = cluster.api.read("/api/v1/namespaces")["metadata"]["resourceVersion"]
        run(["ctl", "compaction", revision, *site.connection], environment)  # it fails if the API server was faster

    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": team}})
    kinds = [kind for kind in ADDED if kind != "persistentvolumeclaims"]
    own = [add_object(cluster, (kind, team, "old")) for kind in kinds]
    outside = add_object(cluster, ("configmaps", GITOPS, team))
    backstay("init", near, "--new-identity", tmp_path / "key", "--recovery-kit", tmp_path / "kit")
    backstay("backup", near, *site.connection)

    work_began, worked_on = datetime.now(UTC), chance.sample(own, chance.randint(1, 2))
    for name in worked_on:
        cluster.change(name, spoil)
    worked_on.append(add_object(cluster, (chance.choice(kinds), team, "today")))
    work_ended = datetime.now(UTC).replace(microsecond=0)
    compaction = chance.choice(["never", "before", "before", "after"])
    if compaction == "before":
        compact()
    before = cluster.wait_until_quiet()
    victims = chance.choice([[("namespaces", "", team)], sorted({*own, *worked_on})])
    victims.insert(chance.randint(0, len(victims)), outside)
    for victim in victims:
        cluster.api.delete(cluster.path(victim))
    if compaction == "after" or chance.random() < 0.5:
        wait_for(lambda: cluster.state().keys().isdisjoint(victims), "the deletion does not end")
    if compaction == "after":
        compact()

    report = backstay("kube", "restore", near, "-n", team, "--wait", "60s", "-y", *site.connection)
    rest, gap = report["stillMissing"], report["gap"]
    assert outside in {(each["resource"], each["namespace"], each["name"]) for each in rest["objects"]}
    backstay(*shlex.split(rest["remedy"])[1:], "-y")
    different = set(compare(before, cluster.wait_until_quiet()))
    with capsys.disabled():
        sys.stdout.write(f" {seed}: compaction {compaction}, {len(different)} differences\n")
    if different:
        assert gap and different <= set(worked_on), different
        assert datetime.fromisoformat(gap["since"]) <= work_began and work_ended <= datetime.fromisoformat(gap["until"])
    for name in (outside, ("namespaces", "", team)):
        cluster.api.delete(cluster.path(name))
    wait_for(lambda: ("namespaces", "", team) not in cluster.state(), "the namespace is not deleted")


def test_a_copy_of_the_shop_leaves_the_original_alone(site: Site, tmp_path: Path) -> None:
    cluster, backup = site.cluster, tmp_path / "backup.db"
    before = cluster.wait_until_quiet()
    assert run(["snapshot", "save", str(backup), *site.connection], {"HOME": str(tmp_path)}) == 0
    words = ["-n", SHOP, "--to-namespace", "copy", "--kubeconfig", str(site.kubeconfig), "--wait", "60s", "-y"]
    assert [run(["kube", "restore", str(backup), *words], {}) for _ in range(2)] == [0, 0]
    after = cluster.wait_until_quiet()
    assert {name: after[name] for name in before} == before
    kinds = [{resource for resource, place, _ in after if place == namespace} for namespace in (SHOP, "copy")]
    assert kinds[0] - kinds[1] <= {"ingresses.networking.k8s.io"}
    cluster.api.delete(cluster.path(("namespaces", "", "copy")))
    wait_for(lambda: ("namespaces", "", "copy") not in cluster.state(), "the copy is not deleted")


def add_object(cluster: OperatorCluster, name: Name) -> Name:
    cluster.api.create(cluster.path(name).rpartition("/")[0], {"metadata": {"name": name[2]}, **ADDED[name[0]]})
    return name


def is_editable(name: Name, each: Json) -> bool:
    """Whether the object is one that people maintain by hand."""
    is_made = name[0].startswith(("endpoint", "jobs")) or name[2].startswith(("kube-root", "sh.helm"))
    return name[1] == SHOP and not is_made and "ownerReferences" not in each["metadata"]


def spoil(found: Json) -> None:
    if found["kind"] == "Role":
        found["rules"] = []
    elif found["kind"] == "ConfigMap":
        found["data"] = {"spoiled": "yes"}
    elif found["kind"] == "Deployment":
        found["spec"]["minReadySeconds"] = 500
    else:
        found["metadata"].setdefault("labels", {})["spoiled"] = "yes"


def helm_upgrade(site: Site, directory: Path, value: str) -> None:
    """Install or upgrade the release `app`. The value `bad` also adds a NetworkPolicy."""
    chart = directory / "chart"
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: app, version: 1.0.0}")
    objects = [{"apiVersion": "v1", "kind": "ConfigMap", "data": {"value": value}}]
    objects += [ADDED["networkpolicies.networking.k8s.io"]] if value == "bad" else []
    for each in objects:
        (chart / f"templates/{each['kind']}.yaml").write_text(
            json.dumps({**each, "metadata": {"name": "of-helm"}}, indent=1)
        )
    words = ["upgrade", "--install", "--force-conflicts", "app", chart, "-n", SHOP, "--kubeconfig", site.kubeconfig]
    subprocess.run(
        [peers.tool("helm").program, *words], env={"HOME": str(directory)}, check=True, stdout=subprocess.DEVNULL
    )


def changed_in_shop(before: State, after: State) -> set[Name]:
    added = {name for name in after.keys() - before.keys() if "ownerReferences" not in after[name]["metadata"]}
    followers = ("endpoints", "replicasets")  # controllers copy the labels and settings of others into them
    return {
        name for name in added.union(compare(before, after)) if name[1] == SHOP and not name[0].startswith(followers)
    }


def accident(chance: random.Random, state: State) -> Accident:
    names = sorted(name for name in state if name[0].partition(".")[0] not in SPARED)
    uids = {owner["uid"] for each in state.values() for owner in each["metadata"].get("ownerReferences", ())}
    own = [name for name in names if name[0] != "namespaces" or not name[2].startswith(("kube-", "default"))]
    sort = chance.choice(["namespace", "kind", "kind", "definition", "owner", "owner", "owner", "object", "object"])
    if sort == "kind":
        resource = chance.choice(sorted({name[0] for name in names} - {"namespaces", DEFINITIONS}))
        victims, words = [name for name in names if name[0] == resource], [resource]
    else:
        candidates = {
            "namespace": [name for name in own if name[0] == "namespaces"],
            "definition": [name for name in own if name[0] == DEFINITIONS],
            "owner": [name for name in own if state[name]["metadata"]["uid"] in uids],
            "object": own,
        }[sort]
        resource = chance.choice(sorted({name[0] for name in candidates}))
        victim = chance.choice([name for name in candidates if name[0] == resource])
        # Nobody asks for a Pod or a slice of a controller by its generated name.
        is_generated = "generateName" in state[victim]["metadata"] or resource == "pods"
        words = [resource if is_generated else f"{resource}/{victim[2]}", *(["-n", victim[1]] if victim[1] else [])]
        victims, words = [victim], ["-n", victim[2]] if sort == "namespace" else words
    return Accident(victims, [] if resource != "nodes" and chance.random() < 0.1 else words)


def held_by_others(victims: list[Name], state: State) -> list[Name]:
    """The deleted objects that stay until somebody removes their finalizers."""
    return [
        name
        for name, each in state.items()
        if {name, ("namespaces", "", name[1]), (DEFINITIONS, "", name[0])} & set(victims)
        and set(each["metadata"].get("finalizers", ())) - set(PASSING)
        and (name[0] != "persistentvolumes" or each["status"]["phase"] == "Bound")
    ]


def is_going(cluster: OperatorCluster, name: Name) -> bool:
    return "deletionTimestamp" in cluster.api.read(cluster.path(name))["metadata"]


def missing(before: State, after: State, named: set[Name]) -> Iterator[Name]:
    """The objects that are gone and are not named. Kubernetes may still be emptying a namespace that is named."""
    for name, each in before.items():
        is_covered = {name, ("namespaces", "", name[1]), (DEFINITIONS, "", name[0])} & named
        if (
            name not in after
            and not is_covered
            and not family(name, each)
            and name[0] != "ipaddresses.networking.k8s.io"
        ):
            yield name


def annotate(found: Json) -> None:
    found["metadata"].setdefault("annotations", {})["synced"] = "yes"
