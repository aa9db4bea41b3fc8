"""The rules of a restore into a running cluster: what is the same, what goes first, what belongs together, when to give up."""

import json
from typing import Any

import pytest

from backstay.kube.export import ExportContext
from backstay.kube.export.references import Reference, needs, uses
from backstay.kube.restore.conflicts import judge
from backstay.kube.restore.executor import carry_out
from backstay.kube.restore.order import rank
from backstay.kube.restore.request_bodies import managers, missing_parts, replacement
from backstay.kube.restore.schedule import Schedule
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.restore.volumes import Fate, Volumes, freeing
from backstay.kube.restore.write_failures import NotYet, Refused
from backstay.kube.values import Identity

Json = dict[str, Any]


def named(resource: str, kind: str = "X", name: str = "web") -> Identity:
    plural, _, group = resource.partition(".")
    return Identity(group, "v1", plural, kind, "shop", name)


def test_objects_are_ordered_after_their_dependencies() -> None:
    order = [
        "namespaces", "customresourcedefinitions.apiextensions.k8s.io", "storageclasses.storage.k8s.io", "persistentvolumes",
        "persistentvolumeclaims", "serviceaccounts", "services", "secrets", "configmaps", "orders.shop.example.com", "pods",
        "replicasets.apps", "deployments.apps", "resourcequotas",
        "validatingwebhookconfigurations.admissionregistration.k8s.io",
    ]  # fmt: skip
    assert sorted(order, key=lambda each: rank(named(each))) == order


def family(*members: tuple[str, str, Json]) -> list[Step]:
    """Steps that create objects. Each member is `RESOURCE/Kind`, the kind of its owner, and its content."""
    steps = {}
    for name, _, content in members:
        resource, _, kind = name.partition("/")
        identity = named(resource, kind, "shop" if kind == "Namespace" else "web")
        is_global = kind in ("Namespace", "Tenant", "ClusterRole", "ValidatingWebhookConfiguration")
        steps[kind] = Step(identity._replace(namespace="") if is_global else identity, Action.CREATE, stored=content)
    for step, (_, owner, _) in zip(steps.values(), members, strict=True):
        step.owners = (({"uid": owner}, steps[owner].reference),) if owner else ()
    return list(steps.values())


HOOK = "validatingwebhookconfigurations.admissionregistration.k8s.io/ValidatingWebhookConfiguration"
DATABASE = "databases.example.com/Database"


@pytest.mark.parametrize(
    ("members", "order"),
    [
        (
            [("tenants.example.com/Tenant", "", {}), (DATABASE, "Tenant", {}), ("secrets/Secret", "Database", {}),
             ("statefulsets.apps/StatefulSet", "Database", {}), ("deployments.apps/Deployment", "", {})],
            "Secret StatefulSet Database +Secret +StatefulSet Tenant +Database Deployment",
        ),
        (
            [("namespaces/Namespace", "", {}), ("secrets/Secret", "Namespace", {}), (HOOK, "Namespace", {})],
            "Namespace Secret +Secret ValidatingWebhookConfiguration +ValidatingWebhookConfiguration",
        ),
        (
            [("tenants.example.com/Tenant", "", {}), ("namespaces/Namespace", "Tenant", {}), (HOOK, "Tenant", {})],
            "Namespace ValidatingWebhookConfiguration Tenant +Namespace +ValidatingWebhookConfiguration",
        ),
        (
            [("secrets/Secret", "ConfigMap", {}), ("configmaps/ConfigMap", "Secret", {})],
            "Secret ConfigMap +ConfigMap +Secret",
        ),
        (
            [("serviceaccounts/ServiceAccount", "", {}),
             ("secrets/Secret", "ServiceAccount", {"type": "kubernetes.io/service-account-token",
              "metadata": {"annotations": {"kubernetes.io/service-account.name": "web"}}})],
            "ServiceAccount Secret +Secret",
        ),
    ],
    ids=["chain", "container", "webhook", "circle", "token"],
)  # fmt: skip
def test_a_child_comes_before_its_owner_unless_it_needs_it_and_is_linked_at_once(
    members: list[tuple[str, str, Json]], order: str
) -> None:
    batches = Schedule(family(*members)).batches
    names = (sorted("+" * task.is_link + task.step.identity.kind for task in batch) for batch in batches)
    assert " ".join(name for batch in names for name in batch) == order


@pytest.mark.parametrize(
    ("resource", "content"),
    [
        ("apiservices.apiregistration.k8s.io", '{"spec": CLIENT}'),
        ("mutatingwebhookconfigurations.admissionregistration.k8s.io", '{"webhooks": [{"clientConfig": CLIENT}]}'),
        (
            "customresourcedefinitions.apiextensions.k8s.io",
            '{"spec": {"conversion": {"webhook": {"clientConfig": CLIENT}}}}',
        ),
    ],
)
def test_what_the_api_server_calls_needs_its_service(resource: str, content: str) -> None:
    stored = json.loads(content.replace("CLIENT", '{"service": {"namespace": "system", "name": "hook"}}'))
    assert Reference("", "Service", "system", "hook") in needs(named(resource), stored)


def test_a_workload_lists_its_dependencies() -> None:
    pod = {
        "priorityClassName": "high", "runtimeClassName": "gvisor", "serviceAccountName": "app",
        "imagePullSecrets": [{"name": "registry"}],
        "volumes": [{"projected": {"sources": [{"secret": {"name": "tls"}}]}}, {"persistentVolumeClaim": {"claimName": "a"}}],
        "containers": [{"envFrom": [{"configMapRef": {"name": "env"}}],
                        "env": [{"valueFrom": {"secretKeyRef": {"name": "key"}}}]}],
    }  # fmt: skip
    template = {"metadata": {"name": "data"}, "spec": {"storageClassName": "fast"}}
    spec = {"replicas": 2, "template": {"spec": pod}, "volumeClaimTemplates": [template]}
    identity = named("statefulsets.apps", "StatefulSet", "db")
    assert {f"{each.kind}/{each.name}" for each in needs(identity, {"spec": spec})} == {
        "Namespace/shop", "PriorityClass/high", "RuntimeClass/gvisor", "StorageClass/fast",
    }  # fmt: skip
    assert {f"{each.kind}/{each.name}" for each in uses(identity, {"spec": spec})} == {
        "ServiceAccount/app", "Secret/registry", "Secret/tls", "Secret/key", "ConfigMap/env", "PersistentVolumeClaim/a",
        "PersistentVolumeClaim/data-db-0", "PersistentVolumeClaim/data-db-1",
    }  # fmt: skip


def found(resource: str, stored: Json, living: Json | None, *, uid: str = "new") -> tuple[Action, list[str]]:
    """What is decided about an object that was `stored` and is `living` now."""
    before = {
        "apiVersion": "v1",
        "kind": "X",
        "metadata": {"name": "web", "uid": "old", "resourceVersion": "1"},
    } | stored
    after = None
    if living is not None:
        after = {
            "apiVersion": "v1",
            "kind": "X",
            "metadata": {"name": "web", "uid": uid, "resourceVersion": "9"},
        } | living
    verdict = judge(named(resource), before, after, ExportContext())
    return verdict.action, [each.path for each in verdict.fields]


@pytest.mark.parametrize(
    ("resource", "stored", "living", "action"),
    [
        ("configmaps", {"data": {"a": "1"}}, None, Action.CREATE),
        ("configmaps", {"data": {"a": "1"}}, {"data": {"a": "1"}}, Action.KEEP),
        ("configmaps", {"data": {"a": "1"}}, {"data": {"a": "2"}}, Action.CONFLICT),
        ("configmaps", {"data": {"a": "1"}}, {"data": {"a": "1", "suspend": False}}, Action.CONFLICT),
        ("csidrivers.storage.k8s.io", {"spec": {}}, {"spec": {"seLinuxMount": False}}, Action.KEEP),
        ("jobs.batch", {"spec": {}}, {"spec": {"suspend": True}}, Action.CONFLICT),
        ("deployments.apps", {"spec": {"replicas": 2}}, {"spec": {"replicas": 5}}, Action.CONFLICT),
        ("persistentvolumeclaims", {"spec": {"volumeName": "gone"}}, {"spec": {"volumeName": "new"}}, Action.KEEP),
        ("services", {"spec": {"clusterIP": "10.0.0.1"}}, {"spec": {"clusterIP": "10.0.0.2"}}, Action.KEEP),
        ("namespaces", {"metadata": {"labels": {"a": "b"}}}, {"metadata": {"uid": "new"}}, Action.FINISH),
        ("namespaces", {"metadata": {"labels": {"a": "b"}}}, {"metadata": {"uid": "new", "labels": {"a": "c"}}}, Action.CONFLICT),
        ("namespaces", {"metadata": {"uid": "old"}}, {"metadata": {"uid": "new", "labels": {"a": "c"}}}, Action.KEEP),
        ("configmaps", {}, {"metadata": {"deletionTimestamp": "t"}}, Action.CREATE),
        ("configmaps", {}, {"metadata": {"managedFields": [{"manager": "backstay-unfinished"}]}}, Action.FINISH),
    ],
)  # fmt: skip
def test_only_fields_that_a_person_wrote_count(
    resource: str, stored: Json, living: Json | None, action: Action
) -> None:
    assert found(resource, stored, living)[0] is action


def test_former_managers_get_their_fields_back_with_the_new_uids_of_owners() -> None:
    argo = {"manager": "argocd", "operation": "Apply", "apiVersion": "v1", "fieldsV1": {'k:{"uid":"old"}': {}}}
    status = {"manager": "x", "operation": "Update", "apiVersion": "v1", "subresource": "status"}
    living = {
        "apiVersion": "v1",
        "metadata": {
            "managedFields": [{"manager": "backstay-unfinished"}, {"manager": "controller"}, {**argo, "fieldsV1": {}}]
        },
    }
    given = managers({"metadata": {"managedFields": [argo, status]}}, living, {"old": "new"})
    assert [each["manager"] for each in given] == ["argocd", "controller"]
    assert given[0]["fieldsV1"] == {'k:{"uid":"new"}': {}}
    assert "backstay-unfinished" not in json.dumps(managers({}, living, {}))


def test_a_replacement_fails_on_a_newer_version_and_keeps_immutable_fields() -> None:
    living = {
        "metadata": {"uid": "u", "resourceVersion": "7", "labels": {"new": "1"}},
        "spec": {"clusterIP": "10.0.0.9"},
    }
    made = {"metadata": {"name": "web"}, "spec": {"clusterIP": "10.0.0.1", "selector": {"a": "b"}}}
    assert replacement(named("services"), made, living) == {
        "metadata": {"name": "web", "uid": "u", "resourceVersion": "7"},
        "spec": {"clusterIP": "10.0.0.9", "selector": {"a": "b"}},
    }
    assert missing_parts({"a": {"b": 1, "c": 2}, "d": []}, {"a": {"b": 9}}) == {"a": {"c": 2}, "d": []}


def test_a_claim_gets_its_volume_back_if_the_data_exists() -> None:
    def volume(policy: str, claim: str = "data", **more: str) -> Json:
        held = {"namespace": "shop", "name": claim, "uid": "old"}
        return {"metadata": more, "spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": held}}

    living = {
        "kept": volume("Retain"), "going": volume("Delete"), "taken": volume("Retain", "other"), "free": {"spec": {}},
        "ending": volume("Retain", deletionTimestamp="t"),
    }  # fmt: skip
    stored = {"forgotten": volume("Retain"), "deleted": volume("Delete")}
    fates = {name: Volumes(living.get, stored.get).fate(name, "shop", "data") for name in (*living, *stored, "unknown")}
    assert fates == {
        "kept": Fate.KEPT, "going": Fate.DELETING, "taken": Fate.TAKEN, "free": Fate.KEPT, "ending": Fate.FOUND_AGAIN,
        "forgotten": Fate.FOUND_AGAIN, "deleted": Fate.DELETED, "unknown": Fate.UNKNOWN,
    }  # fmt: skip
    assert Volumes(living.get, stored.get, is_other_cluster=True).fate("kept", "shop", "data") is Fate.ELSEWHERE
    assert freeing(living["free"], "claimRef") == []
    assert [each["op"] for each in freeing(living["kept"], "claimRef")] == ["test", "remove"]


class Server:
    """A writer whose objects need others first, by name; the clock moves only while somebody waits."""

    def __init__(self, needs: dict[str, str], refused: tuple[str, ...] = ()) -> None:
        self.needs, self.refused = needs, refused
        self.written: list[str] = []
        self.time = 0.0

    def write(self, step: Step) -> None:
        need = self.needs.get(step.identity.name)
        if need is not None and need not in self.written:
            raise (Refused if step.identity.name in self.refused else NotYet)(f"needs {need}")
        self.written.append(step.identity.name)

    def wait(self, seconds: float) -> None:
        self.time += seconds


@pytest.mark.parametrize(
    ("needs", "refused", "written", "seconds", "may_work_later"),
    [
        ({}, (), "abc", 0, False),
        ({"a": "b", "b": "c"}, (), "abc", 0, False),
        ({"a": "c"}, ("a",), "abc", 0, False),  # refused first, and accepted after what it needed was written
        ({"a": "never"}, ("a",), "bc", 0, False),
        ({"a": "never"}, (), "bc", 10, True),
    ],
)
def test_rejected_objects_are_retried_until_there_is_no_progress(
    needs: dict[str, str], refused: tuple[str, ...], written: str, seconds: float, may_work_later: bool
) -> None:
    server = Server(needs, refused)
    steps = [Step(named("configmaps", name=name), Action.CREATE) for name in "abc"]
    result = carry_out(
        Plan(steps), server, wait_seconds=10, pause=server.wait, now=lambda: server.time  # type: ignore[arg-type]
    )  # fmt: skip
    assert ("".join(sorted(server.written)), server.time, result) == (written, seconds, may_work_later)
    assert {each.identity.name for each in steps if each.problem} == set("abc") - set(written)
