"""What `kube restore` offers to overwrite and to remove, and what it never does unasked."""

from datetime import UTC, datetime
from typing import Any

import pytest

from backstay.kube.compare import FieldChange
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import cleanup_finalizers, pending_deletion
from backstay.kube.history.accidents import Reach
from backstay.kube.restore.obstacles import hold_outgrown_claims, requested_size
from backstay.kube.restore.overwrites import mark_later_work, offered_overwrites
from backstay.kube.restore.schedule import Schedule, Task
from backstay.kube.restore.service_addresses import with_assigned_addresses
from backstay.kube.restore.steps import Action, Obstacle, ObstacleKind, Plan, Step
from backstay.kube.values import Identity

Json = dict[str, Any]
APP = Identity("", "v1", "configmaps", "ConfigMap", "shop", "app")
DELETION = Reach(last_revision=50, last_time=datetime(2027, 1, 4, 12, tzinfo=UTC))
EDIT = DELETION._replace(edited=frozenset([Reference.to(APP)]))


def living(uid: str, written: str, manager: str = "helm") -> Json:
    entry = {"manager": manager, "time": f"2027-01-04T{written}:00Z"}
    return {"metadata": {"uid": uid, "creationTimestamp": "2027-01-04T12:05:00Z", "managedFields": [entry]}}


@pytest.mark.parametrize(
    ("now", "reach", "is_missing", "is_offered"),
    [
        pytest.param(living("old", "12:00"), EDIT, False, True, id="the accident is this edit"),
        pytest.param(living("old", "12:01"), DELETION, True, True, id="edited together with a deletion"),
        pytest.param(living("old", "13:00"), DELETION, True, False, id="upgraded an hour later"),
        pytest.param(living("old", "12:01"), DELETION, False, False, id="upgraded after the job was done"),
        pytest.param(living("new", "12:05"), DELETION, False, True, id="created again"),
        pytest.param(living("new", "12:06", "db-operator"), DELETION, False, True, id="completed by an operator"),
        pytest.param(living("new", "13:00"), DELETION, True, True, id="created again and edited, and more is lost"),
        pytest.param(living("new", "13:00"), DELETION, False, False, id="restored, and then upgraded"),
        pytest.param(living("old", "13:00"), None, False, True, id="the only difference from a named file"),
        pytest.param(living("old", "13:00"), None, True, False, id="edited at some time since a named file"),
    ],
)
def test_an_overwrite_is_offered_for_the_accident_and_not_for_later_work(
    now: Json, reach: Reach | None, is_missing: bool, is_offered: bool
) -> None:
    fields = (FieldChange("data.v", "old", "new"),)
    conflict = Step(APP, Action.CONFLICT, stored={"metadata": {"uid": "old"}}, living=now, fields=fields)
    lost = Step(APP._replace(name="lost"), Action.CREATE, was_missing=True)
    plan = Plan([conflict, lost] if is_missing else [conflict])
    mark_later_work(plan, reach)
    assert offered_overwrites(plan, knows_accident=reach is not None) == [conflict] * is_offered


@pytest.mark.parametrize("is_named", [False, True])
def test_of_an_upgraded_helm_release_only_a_named_object_is_offered(is_named: bool) -> None:
    marks = {"meta.helm.sh/release-name": "app", "meta.helm.sh/release-namespace": "shop"}
    conflict = Step(APP, Action.CONFLICT, stored={"metadata": {"uid": "old", "annotations": marks}}, is_named=is_named)
    conflict.living = living("old", "12:00")
    plan = Plan([conflict], helm_advice=["roll it back"])
    assert offered_overwrites(plan, knows_accident=True) == [conflict] * is_named


def service(address: str, node_port: int, *requested: str) -> Json:
    owned: Json = {"f:type": {}, **{f"f:{name}": {} for name in requested}}
    if "nodePort" in requested:
        owned["f:ports"] = {"k:80": {"f:nodePort": {}}}
    spec = {"clusterIP": address, "clusterIPs": [address], "ports": [{"port": 80, "nodePort": node_port}]}
    return {"metadata": {"managedFields": [{"fieldsV1": {"f:spec": owned}}]}, "spec": spec}


@pytest.mark.parametrize(
    ("stored", "address", "node_port"),
    [
        (service("10.0.0.1", 30001), "10.0.0.2", 30002),
        (service("10.0.0.1", 30001, "clusterIP"), "10.0.0.1", 30002),
        (service("10.0.0.1", 30001, "nodePort"), "10.0.0.2", 30001),
        (service("None", 30001), "None", 30002),
    ],
)
def test_only_an_address_that_somebody_has_asked_for_is_a_difference(
    stored: Json, address: str, node_port: int
) -> None:
    assert with_assigned_addresses(stored, service("10.0.0.2", 30002))["spec"] == service(address, node_port)["spec"]


STATEFULSET = Identity("apps", "v1", "statefulsets", "StatefulSet", "shop", "db")
CLAIM = Identity("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim", "shop", "data-db-0")


@pytest.mark.parametrize(("replicas", "size"), [(1, "5Gi"), (0, "")])
def test_the_template_counts_only_if_the_statefulset_would_create_the_claim(replicas: int, size: str) -> None:
    template = {"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "5Gi"}}}}
    statefulset = {"spec": {"replicas": replicas, "volumeClaimTemplates": [template]}}
    assert requested_size(STATEFULSET, statefulset, Reference.to(CLAIM)) == size


@pytest.mark.parametrize(
    ("statefulset", "is_allowed", "is_offered"),
    [("stays", False, False), ("offered", False, True), ("goes", True, False)],
)
def test_an_outgrown_claim_is_replaced_only_with_its_statefulset(
    statefulset: str, is_allowed: bool, is_offered: bool
) -> None:
    claim = Obstacle(kind=ObstacleKind.NEW_CLAIM, identity=CLAIM, living={}, path="", why="", is_allowed=True)
    claim.outgrown_by, claim.size_problem = Reference.to(STATEFULSET), "its template asks for 5Gi"
    other = Obstacle(kind=ObstacleKind.FIXED_FIELD, identity=STATEFULSET, living={}, path="", why="")
    other.is_allowed = statefulset == "goes"
    hold_outgrown_claims([claim] if statefulset == "stays" else [claim, other])
    assert (claim.is_allowed, claim.is_offered) == (is_allowed, is_offered)


@pytest.mark.parametrize("action", [Action.CREATE, Action.OVERWRITE])
def test_a_custom_object_waits_for_the_cluster_wide_one_that_it_names(action: Action) -> None:
    order = Step(Identity("example.com", "v1", "orders", "Order", "shop", "db"), action)
    order.stored = {"spec": {"resourceRef": {"name": "db-1"}}}
    database = Step(Identity("example.com", "v1", "xdatabases", "XDatabase", "", "db-1"), Action.CREATE)
    schedule = Schedule([order, database])
    assert schedule.batches == [[Task(database)], [Task(order)]] and schedule.blockers(Task(order)) == [database]


def test_an_attacher_is_not_said_to_delete_anything() -> None:
    volume = {
        "metadata": {"deletionTimestamp": "2027-01-04T12:00:00Z", "finalizers": ["external-attacher/disk-example"]}
    }
    assert "has detached" in str(pending_deletion(volume)) and not cleanup_finalizers(volume)
