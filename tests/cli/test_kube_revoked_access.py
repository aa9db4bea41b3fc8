"""`kube restore` does not bring back access that was revoked just before an incident."""

import shlex
from unittest import mock

import pytest

from backstay import connect
from backstay.cli.app import run
from tests.support.commands.keyboard import Keyboard
from tests.support.kubernetes.small_cluster import SHOP, Json, made, owned_by, put_all
from tests.support.kubernetes.working_day import SETTINGS, TODAY, Day, command_in
from tests.support.kubernetes.working_day import day as day

pytestmark = pytest.mark.slow

RBAC = "rbac.authorization.k8s.io"


def binding(kind: str, name: str, subject: Json, **body: Json) -> Json:
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "reader"}
    return made(kind, name, f"{RBAC}/v1", roleRef=role, subjects=[subject], **body)


AS_ACCOUNT = {"kind": "ServiceAccount", "name": "app", "namespace": "shop"}
ACCOUNT = made("ServiceAccount", "app")
USED, UNUSED = made("Secret", "used", data={"a": "Yg=="}), made("Secret", "unused", data={"a": "Yg=="})
POD = made("Pod", "web", spec={"serviceAccountName": "app", "imagePullSecrets": [{"name": "used"}]})
READER = made("ClusterRole", "reader", f"{RBAC}/v1")
ADMIN = binding("ClusterRoleBinding", "admin", AS_ACCOUNT)
OWNED = binding("ClusterRoleBinding", "owned", {"kind": "User", "name": "team"}, metadata=owned_by(SHOP))
LEAVER = binding("RoleBinding", "leaver", {"kind": "User", "name": "leaver"})
OF_APP = binding("RoleBinding", "app", AS_ACCOUNT)
EVERYTHING = (ACCOUNT, USED, UNUSED, POD, READER, ADMIN, OWNED, LEAVER, OF_APP)


def existing(day: Day, *objects: Json) -> list[Json]:
    return [
        obj
        for obj in objects
        if day.server.find(obj["kind"].lower(), obj["metadata"]["name"], obj["metadata"].get("namespace", ""))
    ]


def revoke_then_delete_namespace(day: Day, *revoked: Json) -> None:
    put_all(day.etcd, *EVERYTHING)
    contents = [obj for obj in (POD, ACCOUNT, USED, UNUSED, LEAVER, OF_APP, OWNED) if obj not in revoked]
    day.delete(*revoked)
    put_all(day.etcd, {**SHOP, "metadata": {**SHOP["metadata"], "deletionTimestamp": "2024-01-01T00:00:00Z"}})
    day.delete(*contents, SETTINGS, TODAY, SHOP)


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("way", ["--yes", "prompt", "printed state", "folder"])
def test_revoked_access_stays_deleted_unless_a_restored_object_needs_it(day: Day, way: str) -> None:
    revoke_then_delete_namespace(day, ADMIN, LEAVER, UNUSED, USED)
    if way == "prompt":
        with mock.patch("sys.stdin", Keyboard("y\n")):
            assert run(["kube", "restore", "near", "-n", "shop", "--wait", "0s"], day.environment) == 0
    elif way == "printed state":
        day.restore(f"near -n shop --at {day.restore('near -n shop --dry-run')['at']}")
    else:
        day.restore("files -n shop" if way == "folder" else "near -n shop")
    assert existing(day, *EVERYTHING) == [ACCOUNT, USED, POD, READER, OF_APP]
    assert day.has_todays_work


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("source", ["files", "near"])
def test_the_command_that_kube_lost_prints_does_not_restore_revoked_access(
    day: Day, capsys: pytest.CaptureFixture[str], source: str
) -> None:
    put_all(day.etcd, *EVERYTHING)
    if source == "near":  # the printed state is then this backup, without a revision
        day.run("backup near")
    day.delete(LEAVER, UNUSED, POD, SETTINGS)
    assert run(shlex.split(f"kube lost --from {source} -n shop"), day.environment) == 3
    printed = capsys.readouterr().out.partition("to restore: ")[2].splitlines()[0]
    day.run(f"{printed} --wait 0s -y")
    assert existing(day, LEAVER, UNUSED, POD) == [POD], printed


@pytest.mark.extended
def test_a_revision_of_a_snapshot_file_does_not_restore_revoked_access(day: Day) -> None:
    put_all(day.etcd, *EVERYTHING)
    with connect(day.etcd.endpoint) as client:
        revision = client.put("marker", "")
    day.delete(LEAVER, UNUSED, POD, SETTINGS)
    day.run("snapshot save noon.db")
    day.restore(f"noon.db --revision {revision} -n shop")
    assert existing(day, LEAVER, UNUSED, POD) == [POD]


def test_a_subject_that_was_removed_from_a_binding_does_not_come_back(day: Day) -> None:
    edited = {**LEAVER, "subjects": [{"kind": "User", "name": "stayer"}]}
    put_all(day.etcd, READER, UNUSED, LEAVER)
    day.delete(UNUSED)
    put_all(day.etcd, edited)
    day.delete(SETTINGS, LEAVER)
    day.restore()
    assert (day.server.find("rolebinding", "leaver", "shop") or {})["subjects"] == edited["subjects"]
    assert existing(day, SETTINGS, UNUSED) == [SETTINGS]


@pytest.mark.extended
def test_the_command_for_an_earlier_deletion_omits_bindings(day: Day) -> None:
    put_all(day.etcd, *EVERYTHING)
    day.delete(LEAVER, SETTINGS)
    put_all(day.etcd, later := made("ConfigMap", "later"))
    day.delete(later)
    day.restore()
    first, second = (command_in(line) for line in day.said.splitlines() if "an earlier deletion" in line)
    day.run(f"{first} -y")
    assert existing(day, LEAVER, SETTINGS) == [SETTINGS]
    day.run(f"{second} -y")
    assert existing(day, LEAVER) == [LEAVER]


def test_a_restore_of_the_whole_cluster_does_not_restore_a_revoked_cluster_role_binding(day: Day) -> None:
    revoke_then_delete_namespace(day, ADMIN)
    day.restore("near", 3)
    assert existing(day, ADMIN, OWNED, POD) == [OWNED, POD]


@pytest.mark.extended
def test_a_revoked_binding_of_a_restored_workload_gives_status_3_and_its_command(day: Day) -> None:
    revoke_then_delete_namespace(day, OF_APP)
    day.restore("near -n shop --dry-run", 3)
    lacks = day.restore("near -n shop", 3)["lacks"]
    assert existing(day, POD, OF_APP) == [POD]
    (remedy,) = (lack["remedy"] for lack in lacks if lack["kind"] == "RoleBinding")
    day.run(f"{remedy.split('`')[1]} -y")
    assert existing(day, OF_APP) == [OF_APP]


@pytest.mark.extended
def test_the_command_for_the_other_losses_omits_bindings(day: Day) -> None:
    put_all(day.etcd, *EVERYTHING, other := made("ConfigMap", "other", namespace="pay"))
    day.run("backup near")
    day.delete(SETTINGS, ADMIN, other)
    rest = day.restore()["stillMissing"]
    day.run(f"{rest['remedy']} -y")
    assert existing(day, other, ADMIN) == [other]
    (withheld,) = rest["withheld"]
    day.run(f"{withheld['remedy']} -y")
    assert existing(day, ADMIN) == [ADMIN]


def test_an_object_that_has_survived_does_not_bring_back_a_revoked_secret(day: Day) -> None:
    put_all(day.etcd, *EVERYTHING)
    day.run("backup near")
    day.delete(USED, SETTINGS)
    day.restore()
    assert existing(day, USED, SETTINGS) == [SETTINGS]


def test_access_comes_back_if_nothing_else_was_deleted(day: Day) -> None:
    put_all(day.etcd, *EVERYTHING)
    day.run("backup near")
    day.delete(LEAVER, UNUSED)
    day.restore()
    assert existing(day, LEAVER, UNUSED) == [LEAVER, UNUSED]
