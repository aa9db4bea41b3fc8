"""Generated restores on two real API servers: `kube restore` accounts for every object, and for its data.

A case installs an application with claims, snapshots, classes, a pull secret and a finished Job. It then has an accident, or moves
to the second cluster. It selects by namespace, label, type or name, and follows each printed advice, with a backup in between.

After each command, the oracle compares the whole cluster with its state before. It shares no code with backstay, and takes the
data of disks from the storage.
"""

import contextlib
import json
import random
import re
import shlex
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.cli.app import run
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.object_comparison import State, family, lasting
from tests.support.kubernetes.operator_cluster import FastControlPlane, Json, Name, made, selecting
from tests.support.kubernetes.storage_cluster import (
    CLAIMS,
    CLASSES,
    CONTENTS,
    DRIVER,
    GROUP,
    SNAPSHOTS,
    VOLUMES,
    Storage,
    StorageCluster,
    handle_of,
)

pytestmark = pytest.mark.timeout(900)

CASES = 100
PRIORITIES, SNAPSHOT_CLASSES = "priorityclasses.scheduling.k8s.io", f"volumesnapshotclasses.{GROUP}"
OF_CLUSTER = (CLASSES, PRIORITIES, SNAPSHOT_CLASSES, VOLUMES, CONTENTS)
TYPES = ("deployments.apps", "statefulsets.apps", "jobs.batch", "services", CLAIMS, SNAPSHOTS)
FOLLOWERS = ("pods", "endpoints", "endpointslices.discovery.k8s.io", "replicasets.apps", "controllerrevisions.apps")
"""Controllers create and change these for a workload or a Service."""
WITH_VALUE = ("--at", "--kubeconfig", "--overwrite", "-n", "-l")
WRITING = ("create", "finish", "overwrite")


class Site(NamedTuple):
    cluster: StorageCluster
    connection: list[str]
    kubeconfig: Path


class Said(NamedTuple):
    status: int
    out: str
    err: str


@pytest.fixture(scope="module")
def sites(kubernetes: Tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Site, Site]]:
    """Two clusters with one storage."""
    storage, found = Storage(), []
    with contextlib.ExitStack() as running:
        for name in ("old", "new"):
            plane = running.enter_context(
                FastControlPlane(
                    tmp_path_factory.mktemp(name) / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver",
                    api_server_flags=["--etcd-compaction-interval=20s"],
                    controllers=kubernetes.directory / "kube-controller-manager",
                )
            )  # fmt: skip
            plane.wait_ready()
            api = running.enter_context(KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt").kept_open())
            connection = ClusterCli(plane, kubernetes).connection
            found.append(Site(StorageCluster(api, storage), connection, plane.path(PKI) / "administrator.conf"))
        yield found[0], found[1]


@pytest.mark.parametrize("seed", range(CASES))
def test_every_change_is_planned_every_gap_is_named_and_every_word_about_data_is_true(
    seed: int, sites: tuple[Site, Site], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chance = random.Random(seed)
    moves = chance.random() < 0.35
    case = Case(f"app-{seed}", sites[0], sites[moves], tmp_path, capsys)
    try:
        case.install(chance)
        if not moves:
            case.have_accident(chance)
        words = case.selection(chance)
        if moves:
            words += ["--into-other-cluster", *["--with-volumes"] * (chance.random() < 0.5)]
        if chance.random() < 0.3:
            case.target.cluster.add_volume(f"spare-{case.app}", f"kept-{case.app}", "Retain", "of somebody else")
        case.restore_and_follow_advice(["kube", "restore", str(case.near), *words], chance)
    finally:
        case.uninstall()


class Case:
    """One application, whose namespace and label are `app`. It is backed up in `source`, and restored into `target`."""

    def __init__(
        self, app: str, source: Site, target: Site, directory: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        self.app, self.source, self.target, self.near = app, source, target, directory / "near"
        self._storage, self._capsys = source.cluster.storage, capsys
        self._environment = {
            "BACKSTAY_STATE_DIR": str(directory / "state"),
            "BACKSTAY_IDENTITY": str(directory / "key"),
        }
        self._original: State = {}
        self._data: dict[Name, str] = {}
        self._checked: State = {}
        """The target after the last command, if nobody has changed it since."""
        self._followed: set[str] = set()

    def install(self, chance: random.Random) -> None:
        cluster = self.source.cluster
        objects = list(application(self.app, chance))
        for each in (each for each in objects if each["kind"] != "VolumeSnapshot"):
            cluster.create(each)
        account = ("serviceaccounts", self.app, "default")
        state = cluster.settle()
        cluster.change(account, lambda found: found.update(imagePullSecrets=[{"name": "pull"}]))
        for name, volume in state.items():
            if name[0] == VOLUMES:
                self._storage.data[handle_of(volume)] = f"files on {name[2]}"
        handle = self._storage.add(f"last year of {self.app}")
        imported = {
            "deletionPolicy": "Retain", "driver": DRIVER, "source": {"snapshotHandle": handle},
            "volumeSnapshotRef": {"namespace": self.app, "name": "imported"},
        }  # fmt: skip
        cluster.create(made(f"{GROUP}/v1", "VolumeSnapshotContent", f"imported-{self.app}", spec=imported))
        for each in (each for each in objects if each["kind"] == "VolumeSnapshot"):
            cluster.create(each)
        self._original = {name: each for name, each in cluster.settled_state().items() if self._is_own(name)}
        for name, volume in self._original.items():
            if name[0] == VOLUMES:
                self._storage.data[handle_of(volume)] += ", changed since the snapshot"
        self._data = {name: data for name in self._original if (data := self._data_of(self._original, name))}
        assert len(self._data) == 4, self._data
        directory = self.near.parent
        key = "--new-identity", str(directory / "key"), "--recovery-kit", str(directory / "kit")
        assert run(["init", str(self.near), *key], {"BACKSTAY_STATE_DIR": str(directory / "state")}) == 0
        self._back_up()

    def uninstall(self) -> None:
        """The empty namespace stays: its deletion would take longer than the case."""
        for cluster in {self.source.cluster, self.target.cluster}:
            state = cluster.state()
            while own := [name for name in state if self._is_own(name) and not is_automatic(name)]:
                for name in own:
                    cluster.remove(name)
                state = cluster.settle()

    def have_accident(self, chance: random.Random) -> None:
        cluster = self.source.cluster
        lost = [name for name in self._original if not is_automatic(name) and name[0] not in (*FOLLOWERS, *OF_CLUSTER)]
        is_namespace = chance.random() < 0.15
        victims = [("namespaces", "", self.app)] if is_namespace else chance.sample(lost, chance.randint(4, len(lost)))
        victims += [name for name in self._original if name[0] in OF_CLUSTER[:3] and chance.random() < 0.4]
        for victim in chance.sample(victims, len(victims)):
            cluster.remove(victim)
        state = cluster.settle()
        for name, each in state.items():  # somebody tidies up; the storage keeps the data
            is_released = name[0] == VOLUMES and each["status"]["phase"] == "Released"
            is_unused = (
                name[0] == CONTENTS and (SNAPSHOTS, self.app, each["spec"]["volumeSnapshotRef"]["name"]) not in state
            )
            if (is_released or is_unused) and chance.random() < 0.3:
                cluster.remove(name)
        if not is_namespace:  # somebody creates objects again by hand
            for each in application(self.app, random.Random(0)):
                if each["metadata"]["name"] in ("settings", "site-address", "logs") and chance.random() < 0.4:
                    cluster.create({**each, "data": {"by": "hand"}} if each["kind"] == "ConfigMap" else each)
        if chance.random() < 0.5:
            cluster.settle()
            self._back_up()

    def selection(self, chance: random.Random) -> list[str]:
        sort = chance.choice(["namespace", "label", "label", "type", "name", "volume"])
        if sort == "volume" and self.target is not self.source:
            volumes = [f"{VOLUMES}/{name[2]}" for name in self._original if name[0] == VOLUMES]
            return chance.choice([[VOLUMES], [f"namespaces/{self.app}", *volumes], volumes[:1]])
        if sort == "label":
            return ["-l", f"release={self.app}"]
        if sort == "type":
            return [",".join(chance.sample(TYPES, 2)), "-n", self.app]
        if sort == "name":
            names = chance.sample([name for name in self._original if name[0] in TYPES], 3)
            return [*(f"{resource}/{name}" for resource, _, name in names), "-n", self.app]
        return ["-n", self.app]

    def restore_and_follow_advice(self, words: list[str], chance: random.Random) -> None:
        words = [*words, "--kubeconfig", str(self.target.kubeconfig)]
        words, said, plan = self._restore(words)
        for command in re.findall(r"`backstay (kube restore [^`]+)`", said.out):
            self._follow_command(command)
        conflicts = [entry for entry in plan["objects"] if entry["action"] == "conflict"]
        if not conflicts:
            return
        reminder = re.search(r"(?:rerun the command|the blocking objects) with `[^`]*(--at [^\s`]+)", said.err)
        assert reminder or "--at" in words, said.err
        for entry in conflicts:
            if entry["fixedFields"]:
                self.target.cluster.remove(name_of(entry))
            else:
                words += ["--overwrite", f"{entry['resource']}/{entry['name']}"]
        before = self._checked = self.target.cluster.settled_state()
        self._back_up()
        forgets_state = chance.random() < 0.3 and "--overwrite" not in words  # then the command must ask
        _, said, plan = self._restore([*words, *(reminder[1].split() if reminder and not forgets_state else ())])
        for name in (name_of(entry) for entry in conflicts if entry["resource"] != CLAIMS):
            assert self._is_back(name, self._checked) or self._keeps_new_address(name, before, said), (name, said)

    def _follow_command(self, command: str) -> None:
        words = shlex.split(command)
        named = (word.split("/") for word in words[3:] if word.count("/") == 1)
        names = [(resource, "" if resource in OF_CLUSTER else self.app, name) for resource, name in named]
        handles = [handle_of(self._original[name]) for name in names if name[0] in (VOLUMES, CONTENTS)]
        is_destroyed = any(handle not in self._storage.data for handle in handles)
        if command in self._followed or is_destroyed:  # that advice begins with "if the storage still has it"
            return
        self._followed.add(command)
        self._back_up()
        _, said, _ = self._restore(words)
        assert said.status == 0 and all(self._is_back(name, self._checked) for name in names), (command, said)

    def _restore(self, words: list[str]) -> tuple[list[str], Said, Json]:
        """Run the command, answer its question, and check the result. Returns the words with the answer."""
        before = self._checked or self.target.cluster.settled_state()
        planned = self._backstay(*words, "--dry-run", "-o", "json")
        if "the restore will prompt you" in planned.err:
            asked = self._backstay(*words, "--yes")
            assert asked.status == 2 and self.target.cluster.state().keys() == before.keys(), asked
            words = [*words, "--at", re.findall(r"\(--at (\S+)\)", asked.err)[-1]]
            planned = self._backstay(*words, "--dry-run", "-o", "json")
        assert planned.status in (0, 3), planned
        said = self._backstay(*words, "--yes", "--wait", "60s")
        assert said.status == planned.status, f"{shlex.join(words)}\n{said.err}\n{said.out}"
        plan = json.loads(planned.out)
        after = self._checked = self.target.cluster.settled_state()
        shown = f"{shlex.join(words)}\n{said.err}\n{said.out}"
        entries = {name_of(entry): entry for entry in plan["objects"]}
        assert len(entries) == len(plan["objects"]), "an object has two outcomes"
        assert not (unplanned := list(self._unplanned(before, after, plan))), f"{unplanned}\n{shown}"
        assert not (unnamed := list(self._unnamed(words, before, after, entries, said))), f"{unnamed}\n{shown}"
        assert not (untrue := list(self._untrue(words, before, after, entries))), f"{untrue}\n{shown}"
        assert not (lacking := list(self._lacking(after, entries, said))), f"{lacking}\n{shown}"
        for name in (name for name in after.keys() - before.keys() if name not in self._selected(words)):
            assert not is_default(after[name]), f"{name} is the default of the whole cluster now\n{shown}"
        return words, said, plan

    def _unplanned(self, before: State, after: State, plan: Json) -> Iterator[Name]:
        """The changes that are neither written by the plan, nor what Kubernetes and the storage do for a written object."""
        written = {name_of(entry) for entry in plan["objects"] if entry["action"] in WRITING}
        with_data = {name_of(entry) for entry in plan["objects"] if entry["data"]}
        with_data |= {(CLAIMS, lack["namespace"], lack["name"]) for lack in plan["lacks"]}
        waited = {name for name in before if name[0] == CLAIMS and before[name]["status"]["phase"] == "Pending"}
        with_data |= waited if any(name[0] == CLASSES for name in written) else set()

        def is_planned(name: Name) -> bool:
            each = after.get(name) or before[name]
            spec, owners = each.get("spec", {}), each["metadata"].get("ownerReferences", ())
            holder = spec.get("claimRef") or spec.get("volumeSnapshotRef") or {}
            related = [
                other for other in after if any(after[other]["metadata"]["uid"] == owner["uid"] for owner in owners)
            ]
            related += [("namespaces", "", name[1])] if is_automatic(name) and name[1] else []
            related += [("services", name[1], name[2])] if name[0] == "endpoints" else []
            related += [("services", self.app, spec["parentRef"]["name"])] if "parentRef" in spec else []
            has_planned_holder = (
                CLAIMS if name[0] == VOLUMES else SNAPSHOTS,
                self.app,
                holder.get("name"),
            ) in with_data
            # A workload may have waited for a class to create its Pods.
            has_waited = name[0] in FOLLOWERS and any(other[0] == PRIORITIES for other in written)
            return name in written | with_data or has_planned_holder or has_waited or any(map(is_planned, related))

        for name in before.keys() | after.keys():
            old, new = (lasting(name, state[name]) if name in state else None for state in (before, after))
            if old != new and not is_planned(name):
                yield name

    def _unnamed(
        self, words: list[str], before: State, after: State, entries: dict[Name, Json], said: Said
    ) -> Iterator[Name]:
        """The selected objects that are not back, unless both the plan and the report say so, and why."""
        for name in self._selected(words):
            if self._is_back(name, after) or self._keeps_new_address(name, before, said):
                continue
            entry = entries.get(name, {})
            is_planned = entry.get("leftOut") or entry.get("problem") or entry.get("action") == "conflict"
            has_way = entry.get("remedy") or entry.get("action") == "conflict"
            is_honest = "Nothing to restore" not in said.out and (entry.get("leftOut") or said.status != 0)
            if not (is_planned and has_way and is_honest and f"{name[0]}/{name[2]}" in said.out):
                yield name

    def _untrue(self, words: list[str], before: State, after: State, entries: dict[Name, Json]) -> Iterator[object]:
        """The claims and snapshots whose data is not what the plan says, or that have not got the data that they could."""
        for name in self._data.keys() & after.keys():
            stated, found = entries.get(name, {}).get("data", ""), self._data_of(after, name)
            is_true = {
                "old": found == self._data[name],
                "empty": not found and name[0] == CLAIMS,
                "unknown": name[0] == CLAIMS and (name in before or found != self._data[name]),
                "": name in before or name not in entries,
            }[stated]
            may_come = self.target is self.source or "--with-volumes" in words
            is_withheld = (
                name not in before and name in entries and may_come and self._data[name] in self._storage.data.values()
            )
            if not is_true or (is_withheld and stated != "old"):
                yield name, stated, found
        for name, each in after.items():
            is_brought = self.target is not self.source and name in self._original and name[0] in (VOLUMES, CONTENTS)
            if is_brought and "Retain" not in each["spec"].values():
                yield name, "is not retained"

    def _lacking(self, after: State, entries: dict[Name, Json], said: Said) -> Iterator[Name]:
        """What a created workload needs, and neither has nor is said to lack."""
        shared = [("secrets", self.app, "pull"), (PRIORITIES, "", self.app)]
        needs = {
            ("deployments.apps", self.app, "site"): [
                *shared,
                ("configmaps", self.app, "settings"),
                (CLAIMS, self.app, "logs"),
            ],
            ("statefulsets.apps", self.app, "pg"): [
                *shared,
                ("secrets", self.app, "login"),
                (CLAIMS, self.app, "data-pg-0"),
            ],
        }
        for workload, names in needs.items():
            if entries.get(workload, {}).get("action") == "create":
                yield from (
                    name for name in names if name not in after and not re.search(f"is missing .*{name[2]}", said.out)
                )

    def _selected(self, words: list[str]) -> list[Name]:
        """The objects of the backup that the command asks for. Controllers replace the others under new names."""
        after = list(pairwise(words[2:]))
        overwritten = {word for option, word in after if option == "--overwrite"}
        asked = [word for option, word in after if option not in WITH_VALUE and not word.startswith("-")]
        parts = {part for word in asked for part in word.split(",")}

        def is_selected(name: Name, each: Json) -> bool:
            if f"{name[0]}/{name[2]}" in parts | overwritten or name[0] in parts:
                return True
            if "-l" in words:
                return bool(each["metadata"].get("labels", {}).get("release") == self.app)
            is_whole = f"namespaces/{self.app}" in parts or not parts
            return is_whole and self.app in (name[1], name[2] if name[0] == "namespaces" else "")

        return [
            name
            for name, each in self._original.items()
            if is_selected(name, each) and name[0] not in FOLLOWERS and not family(name, each)
        ]

    def _is_back(self, name: Name, state: State) -> bool:
        """Whether the object has what a person would miss. `_untrue` judges the data."""
        if name not in state:
            return False
        old, new = self._original[name], state[name]
        if name[0] == "services" and self.target is self.source:
            return bool(old["spec"]["clusterIP"] == new["spec"]["clusterIP"])
        is_same = name[2] == "kube-root-ca.crt" or all(
            old.get(part) == new.get(part) for part in ("data", "imagePullSecrets")
        )
        return is_same and is_default(old) == is_default(new)

    def _keeps_new_address(self, name: Name, before: State, said: Said) -> bool:
        """Whether it is a Service that somebody has created again, and the report names its old and its present address."""
        if name[0] != "services" or name not in before:
            return False
        old, new, present = (state[name]["spec"]["clusterIP"] for state in (self._original, before, self._checked))
        return new == present and f"clusterIP {old} -> {new}" in said.out

    def _data_of(self, state: State, name: Name) -> str | None:
        read = {CLAIMS: self._storage.of_claim, SNAPSHOTS: self._storage.of_snapshot}.get(name[0])
        return read(state, name) if read is not None else None

    def _is_own(self, name: Name) -> bool:
        return name[0] in (VOLUMES, CONTENTS) or name[1] == self.app or name[2].endswith(self.app)

    def _back_up(self) -> None:
        said = self._backstay("backup", str(self.near), *self.source.connection)
        assert said.status in (0, 3), said  # 3: many keys are gone

    def _backstay(self, *words: str) -> Said:
        self._capsys.readouterr()
        status = run(list(words), self._environment)
        return Said(status, *self._capsys.readouterr())


def application(app: str, chance: random.Random) -> Iterator[Json]:
    """The claims of the StatefulSet, the Secrets and the classes lack the label of the release."""

    def marked(*, always: bool = False) -> Json:
        return {"namespace": app, "labels": {"release": app} if always or chance.random() < 0.5 else {}}

    def claim(storage_class: str) -> Json:
        size = {"requests": {"storage": "1Gi"}}
        return {"accessModes": ["ReadWriteOnce"], "storageClassName": f"{storage_class}-{app}", "resources": size}

    def workload(name: str, uses: Json, **pod: object) -> Json:
        spec, container = selecting(name), {"name": "main", "image": "example.test/main:1", "envFrom": [uses]}
        return {
            **spec,
            "template": {**spec["template"], "spec": {"containers": [container], "priorityClassName": app, **pod}},
        }

    yield made("v1", "Namespace", app)
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    yield made("storage.k8s.io/v1", "StorageClass", f"kept-{app}", default, provisioner=DRIVER, reclaimPolicy="Retain")
    yield made("storage.k8s.io/v1", "StorageClass", f"deleted-{app}", provisioner=DRIVER, reclaimPolicy="Delete")
    yield made("scheduling.k8s.io/v1", "PriorityClass", app, value=1000, globalDefault=True)
    default = {"annotations": {"snapshot.storage.kubernetes.io/is-default-class": "true"}}
    policy = chance.choice(["Retain", "Retain", "Delete"])
    yield made(f"{GROUP}/v1", "VolumeSnapshotClass", app, default, driver=DRIVER, deletionPolicy=policy)
    for name in ("login", "pull"):
        yield made("v1", "Secret", name, {"namespace": app}, stringData={"password": name})
    yield made("v1", "ConfigMap", "settings", marked(), data={"mode": "good"})
    yield made("v1", "Service", "site-address", marked(), spec={"ports": [{"port": 80}]})
    yield made("v1", "PersistentVolumeClaim", "logs", marked(), spec=claim(chance.choice(["kept", "deleted"])))
    logs = [{"name": "logs", "persistentVolumeClaim": {"claimName": "logs"}}]
    site = workload("site", {"configMapRef": {"name": "settings"}}, volumes=logs)
    yield made("apps/v1", "Deployment", "site", marked(always=True), spec={**site, "progressDeadlineSeconds": 86400})
    templates = [{"metadata": {"name": "data"}, "spec": claim(chance.choice(["kept", "kept", "deleted"]))}]
    pg = {**workload("pg", {"secretRef": {"name": "login"}}), "serviceName": "pg", "volumeClaimTemplates": templates}
    yield made("apps/v1", "StatefulSet", "pg", marked(always=True), spec=pg)
    once = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "example.test/main:1"}]}}
    yield made("batch/v1", "Job", "migrate", marked(), spec={"template": once})
    nightly = {"volumeSnapshotClassName": app, "source": {"persistentVolumeClaimName": "data-pg-0"}}
    yield made(f"{GROUP}/v1", "VolumeSnapshot", "nightly", marked(), spec=nightly)
    imported = {"source": {"volumeSnapshotContentName": f"imported-{app}"}}
    yield made(f"{GROUP}/v1", "VolumeSnapshot", "imported", marked(), spec=imported)


def name_of(entry: Json) -> Name:
    return entry["resource"], entry["namespace"], entry["name"]


def is_automatic(name: Name) -> bool:
    """Whether it is a namespace, or an object that every namespace has."""
    return name[0] == "namespaces" or name[2] in ("default", "kube-root-ca.crt")


def is_default(each: Json) -> bool:
    marks = each["metadata"].get("annotations", {})
    return bool(each.get("globalDefault")) or any(mark.endswith("/is-default-class") for mark in marks)
