"""`kube restore`, `kube lost` and `kube search` do not silently exclude changes by controllers, edits or Secrets."""

import json
import re
from itertools import count

import pytest

from tests.support.kubernetes.small_cluster import Json, made, put_all
from tests.support.kubernetes.working_day import SETTINGS, Day
from tests.support.kubernetes.working_day import day as day

pytestmark = pytest.mark.slow

_seconds = count(10)


def written_by(manager: str, obj: Json, **body: Json) -> Json:
    entry = {"manager": manager, "operation": "Update", "time": f"2024-01-01T00:00:{next(_seconds)}Z"}
    return {**obj, **body, "metadata": {**obj["metadata"], "managedFields": [entry]}}


def test_the_change_of_an_operator_to_a_named_object_is_undone(day: Day) -> None:
    certs = made("Secret", "certs", data={"key": "bWluZQ=="})
    put_all(day.etcd, certs, written_by("search-operator", certs, data={"key": "b3RoZXI="}))
    day.restore("near secret/certs -n shop --overwrite secret/certs")
    assert day.server.find("secret", "certs", "shop")["data"] == certs["data"]


@pytest.mark.extended
def test_a_script_gets_both_commands_if_a_person_and_then_a_controller_changed_the_object(day: Day) -> None:
    put_all(day.etcd, written_by("kubectl", SETTINGS, data={"v": "person"}))
    put_all(day.etcd, written_by("shop-operator", SETTINGS, data={"v": "operator"}))
    error = day.restore("near cm/settings -n shop --overwrite cm/settings", 2)
    assert day.settings == {"v": "operator"}
    commands = re.findall(r"`([^`]*kube restore[^`]*)`", json.dumps(error) + day.said)
    for command, value in zip(commands, ("person", "today"), strict=False):
        day.run(f"{command} --wait 0s -y", 0, 3)
        assert day.settings == {"v": value}
    assert len(commands) >= 2


def test_scaling_and_binding_by_controllers_are_not_changes_to_undo(day: Day) -> None:
    web = made("Deployment", "web", "apps/v1", spec={"replicas": 2})
    claim = made("PersistentVolumeClaim", "data", spec={"storageClassName": "slow"})
    put_all(day.etcd, web, claim)
    day.run("backup near")
    put_all(day.etcd, written_by("kube-controller-manager", web, spec={"replicas": 5}, status={"replicas": 5}))
    put_all(day.etcd, written_by("kube-controller-manager", claim, spec={**claim["spec"], "volumeName": "disk"}))
    at = day.run("backup near")["id"]
    assert day.restore("near deployment/web pvc/data -n shop --dry-run")["at"] == at


@pytest.mark.parametrize("backups_since", [0, 1])
def test_lost_lists_changed_objects_if_nothing_was_deleted(day: Day, backups_since: int) -> None:
    day.edit(v="intruder")
    if backups_since:
        day.run("backup near")
    changes = day.run("kube lost --from near", 3)["changes"]
    assert "settings" in {change["name"] for change in changes}


def test_lost_lists_an_object_that_was_created_before_the_last_backup(day: Day) -> None:
    put_all(day.etcd, made("ConfigMap", "backdoor", namespace="pay"))
    day.run("backup near")
    assert [change["name"] for change in day.run("kube lost --from near -n pay")["changes"]] == ["backdoor"]


def test_search_lists_a_secret_by_its_value_without_printing_the_value(day: Day) -> None:
    put_all(day.etcd, made("Secret", "database", data={"password": "aHVudGVyMi1wbGFudGVk"}))
    (hit,) = day.run("kube search live hunter2")
    assert (hit["name"], hit["path"], hit["value"]) == ("database", "data.password", "<redacted>")
    assert not day.run("kube search live hunter2 --skip-secrets", 1)
    assert day.run("kube search live hunter2 --show-secrets")[0]["value"] == "aHVudGVyMi1wbGFudGVk"
