"""`kube restore` and `kube lost` use what only the running etcd has, and a restore ends with what is still different."""

import io
import json
import os
import re
import shutil
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay import connect, errors
from backstay.cli.app import run
from backstay.cli.context import Call
from backstay.crypto.key_slots import identity_of
from backstay.crypto.recipients import read_recipients
from backstay.formats import deletion_timestamp
from backstay.kube.history.losses import NEAR_WRITES
from backstay.runtime import machine
from tests.support.commands.keyboard import Keyboard
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.small_cluster import DEFINITION, HIGH, ORDER, ROOT, SHOP, Json, key_of, made, put_all
from tests.support.kubernetes.working_day import DNS, LEDGER, PAY, SETTINGS, TODAY, Day, command_in
from tests.support.kubernetes.working_day import day as day

pytestmark = pytest.mark.slow


@pytest.mark.extended
@pytest.mark.parametrize("source", ["near", "files"])
def test_todays_work_comes_back_although_etcd_compacts_during_the_question(
    source: str, day: Day, monkeypatch: pytest.MonkeyPatch
) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    monkeypatch.setattr(Call, "confirm", lambda *_: day.compact())
    report = day.restore(f"{source} -n shop")
    assert day.has_todays_work and report["gap"] is None
    assert ("snapshot save" in day.said) is (source == "files")
    if source == "near":
        assert day.restore()["at"] == report["at"]


@pytest.mark.extended
def test_a_host_that_cannot_write_keeps_the_history_and_says_how_to_save_it(
    day: Day, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.environment["BACKSTAY_STATE_DIR"] = str(tmp_path / "laptop")
    monkeypatch.setattr(Call, "confirm", mock.Mock(side_effect=KeyboardInterrupt))
    day.restore("near -n shop --identity key", errors.Interrupted.kind.exit_status)
    (revision,) = re.findall(r"as SOURCE and add --at (\d+)", day.said)
    day.run(command_in(next(said for said in day.said.splitlines() if "snapshot save" in said)))
    monkeypatch.setattr(Call, "confirm", lambda *_: day.compact())
    day.restore("near -n shop --identity key")
    assert day.has_todays_work and not day.extra_backups
    day.delete(SETTINGS, TODAY, SHOP)
    day.restore(f"{next(tmp_path.glob('etcd-*.db'))} -n shop --at {revision}")
    assert day.has_todays_work


def test_a_rebuilt_cluster_does_not_become_the_latest_backup(day: Day) -> None:
    day.delete(ROOT, SETTINGS, TODAY, SHOP)
    put_all(day.etcd, made("Namespace", "kube-system", metadata={"uid": "other"}))
    day.restore("near -n shop", errors.OtherCluster.kind.exit_status)
    assert not day.extra_backups


@pytest.mark.extended
def test_later_extra_backups_raise_no_question_and_hide_nothing(day: Day) -> None:
    day.delete(SETTINGS)
    day.restore("near -n pay")  # in the middle of the accident
    day.delete(TODAY)
    for _ in range(2):
        day.restore("near -n pay")
        day.compact()
    assert day.restore()["gap"] is None and day.has_todays_work


@pytest.mark.extended
@pytest.mark.parametrize("source", ["near", "files"])
@pytest.mark.parametrize("accident", ["edit", "new object", "deletion and edit"])
def test_a_permission_does_not_change_the_state(day: Day, source: str, accident: str) -> None:
    put_all(day.etcd, made("ConfigMap", "added"))
    if accident != "edit":
        day.delete(SETTINGS if accident == "new object" else TODAY)
    day.edit(v="bad")
    permissions = ("", "--overwrite cm/settings", "--overwrite configmaps --prune", "--prune")
    plans = [day.restore(f"{source} -n shop --dry-run {words}", 0, 3) for words in permissions]
    assert len({plan["revision"] for plan in plans}) == 1
    assert day.restore(f"{source} -n shop --overwrite cm/settings", 0, 3)["revision"] == plans[0]["revision"]
    assert day.has_todays_work


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("source", ["near", "files"])
@pytest.mark.parametrize("is_created_again", [False, True])
def test_a_harmless_edit_does_not_hide_the_bad_one_before_it(day: Day, source: str, is_created_again: bool) -> None:
    if is_created_again:
        day.delete(SETTINGS)
    day.edit(v="bad")
    day.edit(v="bad", synced="yes")
    day.restore(f"{source} -n shop --overwrite cm/settings", errors.SourceUnclear.kind.exit_status)
    assert not day.server.writes
    named, at = re.findall(r"\((?:SOURCE (\S+) )?(--at \S+)\): [^(]*which differs in data.synced, data.v", day.said)[0]
    day.restore(f"{named or source} {at} -n shop --overwrite cm/settings")
    assert day.has_todays_work


@pytest.mark.extended
def test_the_history_of_an_edit_is_saved_and_older_versions_are_listed(day: Day) -> None:
    for value in ("draft", "today", "bad"):
        day.edit(v=value)
    day.restore("near cm/settings -n shop", 3)
    day.compact()
    day.restore("near -n shop --overwrite cm/settings")
    assert day.has_todays_work
    _, older = re.findall(r"\((--at \S+)\)", day.said)
    day.restore(f"near cm/settings -n shop --overwrite cm/settings {older}")
    assert day.settings == {"v": "night"}


def test_a_named_object_that_was_changed_before_the_last_backup_shows_its_difference(day: Day) -> None:
    day.run("backup near")
    (settings,) = day.restore("near cm/settings -n shop", 3)["objects"]
    assert settings["fields"] == [{"path": "data.v", "before": "night", "after": "today"}]


@pytest.mark.extended
def test_the_history_is_secured_even_if_the_question_is_declined_and_a_backup_follows(
    day: Day, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    day.delete(SETTINGS, TODAY, SHOP)
    assert run(["kube", "restore", "near", "-n", "shop"], day.environment) and not day.server.writes
    day.compact()
    day.run("backup near", 0, 3)
    day.restore("near -n shop --identity key")
    assert day.has_todays_work


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("line", ["kube lost --from near -n shop", "kube restore near -n shop --dry-run"])
def test_a_command_that_changes_nothing_begins_with_the_way_to_secure_the_history(line: str, day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    report = day.run(line, 0, 3)
    assert "made-today" in json.dumps(report) and not day.extra_backups
    day.run(command_in(next(said for said in day.said.splitlines() if '"message"' in said)), 0, 3)
    day.compact()
    day.restore(f"near -n shop --at {report['at']}")
    assert day.has_todays_work


@pytest.mark.extended
def test_a_printed_state_that_only_etcd_has_is_secured_too(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.restore(f"near -n shop --at {day.run('kube lost --from near', 3)['at']}")
    assert day.has_todays_work and day.extra_backups


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("obstacle", ["compacted", "another cluster", "cannot be read"])
def test_without_the_history_the_missing_time_is_named(obstacle: str, day: Day, tmp_path: Path) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    with EtcdProcess(peers.newest(), tmp_path / "other") as other:
        put_all(other, made("Namespace", "kube-system", metadata={"uid": "other"}))
        if obstacle == "compacted":
            day.compact()
        else:
            day.environment["BACKSTAY_ENDPOINTS"] = other.endpoint
        report = day.restore("near -n shop" + " --user nobody" * (obstacle == "cannot be read"))
    assert report["gap"] and "may be missing" in report["warnings"][0] and obstacle in report["warnings"][0]
    assert day.server.find("configmap", "settings", "shop")
    assert bool(day.extra_backups) == (obstacle == "compacted")


def test_a_named_state_is_restored_as_it_is(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.restore("near -n shop --at latest")
    assert not day.has_todays_work and not day.extra_backups


@pytest.mark.extended
def test_a_small_deletion_does_not_hide_an_earlier_one(day: Day) -> None:
    day.delete(LEDGER, PAY)
    day.compact()
    day.delete(TODAY)
    (warning,) = day.restore("near")["warnings"]
    day.run(f"{command_in(warning)} -y")
    assert day.has_todays_work and day.server.find("configmap", "ledger", "pay")


def test_a_version_from_the_middle_of_the_accident_is_offered(day: Day) -> None:
    day.delete(TODAY)
    put_all(day.etcd, {**SETTINGS, "data": {"v": "last"}})
    day.delete(SETTINGS, SHOP)
    (warning,) = day.restore()["warnings"]
    day.run(f"{command_in(warning)} -y")
    assert (day.server.find("configmap", "settings", "shop") or {})["data"] == {"v": "last"}


@pytest.mark.extended
def test_a_second_run_does_not_undo_the_first(day: Day) -> None:
    put_all(day.etcd, {**SETTINGS, "data": {"v": "bad"}}, made("ConfigMap", "unwanted"))
    for _ in range(2):
        day.restore("near -n shop --overwrite configmap/settings --prune")
        assert day.has_todays_work and not day.server.find("configmap", "unwanted", "shop")


@pytest.mark.extended
@pytest.mark.parametrize("source", ["near", "files/night.db"])
def test_one_command_restores_the_rest_of_the_accident_in_every_scope(source: str, day: Day) -> None:
    day.delete(HIGH, LEDGER, SETTINGS, TODAY, SHOP, PAY, DNS)
    rest = day.restore(f"{source} -n shop")["stillMissing"]
    assert {each["name"] for each in rest["objects"]} == {"high", "ledger", "pay", "dns"}
    assert rest["sameAccident"] is (source == "near")
    day.compact()
    assert day.run(f"{rest['remedy']} -y")["stillMissing"] is None
    assert day.server.find("configmap", "ledger", "pay") and day.server.find("priorityclass", "high")


@pytest.mark.extended
@pytest.mark.parametrize("is_emptied_first", [False, True])
def test_a_namespace_that_is_slowly_deleted_neither_joins_nor_hides_the_accident(
    day: Day, is_emptied_first: bool
) -> None:
    put_all(day.etcd, made("Namespace", "pay", metadata={"deletionTimestamp": "2024-01-01T00:00:00Z"}))
    day.run("backup near")
    if is_emptied_first:
        day.delete(LEDGER, PAY, HIGH, SETTINGS)
    else:
        day.delete(HIGH, SETTINGS)
        put_all(day.etcd, *[DNS] * (NEAR_WRITES + 1))
        day.delete(LEDGER, PAY)
    rest = day.restore()["stillMissing"]
    assert [each["name"] for each in rest["objects"]] == ["high"]
    day.run(f"{rest['remedy']} -y")
    assert day.server.find("priorityclass", "high")


@pytest.mark.extended
@pytest.mark.parametrize("has_its_beginning", [True, False])
def test_a_namespace_that_is_slowly_deleted_hides_no_accident_from_a_restore_of_everything(
    day: Day, has_its_beginning: bool
) -> None:
    quiet_time = [DNS] * (NEAR_WRITES + 1)
    put_all(day.etcd, made("Namespace", "pay", metadata={"deletionTimestamp": "2024-01-01T00:00:00Z"}))
    source = "near" if has_its_beginning else "files"
    if not has_its_beginning:
        day.compact()
        day.run("snapshot save files/night.db --replace")
    put_all(day.etcd, *quiet_time, later := made("ConfigMap", "later"), *quiet_time)
    day.delete(later)
    put_all(day.etcd, *quiet_time)
    day.delete(LEDGER, PAY)
    (warning,) = (said for said in day.restore(source)["warnings"] if "later" in said)
    day.run(f"{command_in(warning)} -y")
    assert day.server.find("configmap", "later", "shop")


ON_TERMINAL = ["kube", "restore", "near", "-n", "shop", "--wait", "0s"]


def lose_in_every_scope(day: Day) -> None:
    """The incident begins with an object that the namespace refers to, and a tool creates one object again."""
    put_all(
        day.etcd,
        DEFINITION,
        {**ORDER, "spec": {"ledgerRef": {"kind": "ConfigMap", "namespace": "pay", "name": "ledger"}}},
    )
    day.delete(HIGH, LEDGER, PAY, SETTINGS, TODAY)
    put_all(day.etcd, made("ConfigMap", "settings", data={"v": "empty"}, metadata={"uid": "new"}))


@pytest.mark.parametrize(
    ("answer", "status", "last_line"),
    [("a", 0, "4 objects were restored"), ("y\nm", 0, "Not restored: "), ("", 130, "No changes were made.")],
)
def test_a_person_takes_the_whole_accident_or_the_selection_or_nothing(
    day: Day, answer: str, status: int, last_line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    lose_in_every_scope(day)
    with mock.patch("sys.stdin", Keyboard(f"{answer}\n")):
        assert run(ON_TERMINAL, day.environment) == status
    out, err = capsys.readouterr()
    plan = err.partition("Restore [a]ll")[0]
    assert all(word in plan for word in ("high", "ledger", "made-today", "OVERWRITE"))
    assert "Error" not in err and last_line in err.splitlines()[-1], err
    assert (out + err).count("kube-restore/") == (answer == "a"), "the way back is printed once"
    assert bool(day.server.find("secret", "made-today", "shop")) == bool(answer)
    assert bool(day.server.find("configmap", "ledger", "pay")) == day.has_todays_work == (answer == "a")
    assert not day.server.find("priorityclass", "high"), "nothing in the selection refers to it"


@pytest.mark.extended
@pytest.mark.parametrize("names_state", [False, True])
def test_a_script_keeps_its_selection_and_gets_one_command_for_the_whole(day: Day, names_state: bool) -> None:
    lose_in_every_scope(day)
    plan = day.restore("near -n shop --dry-run", 3)
    report = day.restore("near -n shop" + f" --at {plan['at']}" * names_state, 3)
    assert day.settings == {"v": "empty"} and not day.server.find("configmap", "ledger", "pay")
    assert "configmaps/pay/ledger" in plan["wholeCommand"] and report["replaceCommand"] == report["wholeCommand"]
    day.run(f"{report['wholeCommand']} --wait 0s -y")
    assert day.has_todays_work and not day.server.find("priorityclass", "high")
    assert day.server.find("configmap", "ledger", "pay")


def test_a_person_is_asked_to_undo_an_edit_and_needs_no_second_command(day: Day) -> None:
    day.edit(v="bad")
    with mock.patch("sys.stdin", Keyboard("y\n")):
        assert run([*ON_TERMINAL, "cm/settings"], day.environment) == 0
    assert day.has_todays_work


@pytest.mark.extended
def test_after_a_finished_job_no_overwrite_of_later_work_is_advised(
    day: Day, capsys: pytest.CaptureFixture[str]
) -> None:
    day.delete(TODAY)
    day.restore()
    day.edit(v="upgraded")
    with mock.patch("sys.stdin", Keyboard("y\n")):
        assert run(ON_TERMINAL, day.environment) == 3
    said = "".join(capsys.readouterr())
    assert day.settings == {"v": "upgraded"} and "Error" not in said and "--overwrite" not in said


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("is_named", [False, True])
def test_a_claim_that_has_its_volume_is_not_said_to_lack_data(day: Day, is_named: bool) -> None:
    put_all(day.etcd, VOLUME, CLAIM)
    day.delete(TODAY)
    day.restore("near -n shop secret/made-today" + " pvc/data" * is_named)
    assert "backup of your storage" not in day.said and ("still bound to its volume" in day.said) == is_named


def test_the_commands_that_lost_prints_restore_a_node_too(day: Day, capsys: pytest.CaptureFixture[str]) -> None:
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker", "uid": "worker"}}
    with connect(day.etcd.endpoint) as client:
        client.put("/registry/minions/worker", json.dumps(node))
        client.delete("/registry/minions/worker")
    day.delete(TODAY)
    assert run(["kube", "lost", "--from", "near"], day.environment) == 3
    for line in re.findall(r"to restore: (.*)", capsys.readouterr().out):
        day.run(f"{line} --wait 0s -y")
    assert day.server.find("node", "worker") and day.has_todays_work


def test_a_new_public_address_is_named(day: Day) -> None:
    def front(address: str, **metadata: str) -> Json:
        status = {"loadBalancer": {"ingress": [{"ip": address}]}}
        return made("Service", "front", spec={"type": "LoadBalancer"}, status=status, metadata=metadata)

    put_all(day.etcd, front("192.0.2.10"))
    day.delete(front(""))
    put_all(day.etcd, front("192.0.2.77", uid="new"))
    (service,) = day.restore("near service/front -n shop")["objects"]
    assert service["newAddresses"] == [{"field": "external address", "before": "192.0.2.10", "now": "192.0.2.77"}]


CLAIM = made("PersistentVolumeClaim", "data", spec={"volumeName": "disk"})
VOLUME = made("PersistentVolume", "disk", spec={
    "nfs": {"server": "nas.invalid", "path": "/export/shop-data"}, "persistentVolumeReclaimPolicy": "Delete",
    "claimRef": {name: CLAIM["metadata"][name] for name in ("namespace", "name", "uid")},
})  # fmt: skip


def test_the_report_says_where_the_data_of_a_deleted_volume_may_lie(day: Day) -> None:
    put_all(day.etcd, VOLUME, CLAIM)
    day.delete(CLAIM, VOLUME)
    assert "archived-shop-data in nas.invalid:/export" in json.dumps(day.restore("near pvc/data -n shop"))


@pytest.mark.parametrize(("kind", "victim"), [("pv", VOLUME), ("pvc", CLAIM)])
def test_a_restore_does_not_wait_for_storage_that_is_in_use(kind: str, victim: Json, day: Day) -> None:
    pod = made("Pod", "db", spec={"nodeName": "n", "volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]})
    ending = {"deletionTimestamp": "2020-01-01T00:00:00Z", "finalizers": [f"kubernetes.io/{kind}-protection"]}
    put_all(day.etcd, VOLUME, CLAIM, pod, {**victim, "metadata": victim["metadata"] | ending})
    day.run(f"kube restore near {kind}/{victim['metadata']['name']} --wait 1h -y", 3)
    assert "--replace persistentvolume" in day.said
    assert not any(method == "DELETE" for method, _ in day.server.writes)
    assert day.server.find(kind, victim["metadata"]["name"], victim["metadata"].get("namespace", ""))["metadata"][
        "finalizers"
    ]


def follow_advice(day: Day, report: Any) -> None:
    for warning in report["warnings"]:
        if "`" in warning:
            day.run(f"{command_in(warning)} -y")
    if report["stillMissing"]:
        day.run(f"{report['stillMissing']['remedy']} -y")


def scratch_comes_and_goes(day: Day, namespace: str) -> Any:
    scratch = made("ConfigMap", "scratch", namespace=namespace)
    put_all(day.etcd, scratch)
    day.delete(scratch)
    return scratch


@pytest.mark.extended
def test_a_later_scratch_object_does_not_cost_todays_work(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    scratch_comes_and_goes(day, "pay")
    follow_advice(day, day.restore("near"))
    assert day.has_todays_work


def test_lost_is_not_0_while_a_namespace_of_the_backup_is_gone(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    scratch = scratch_comes_and_goes(day, "pay")
    put_all(day.etcd, {**scratch, "metadata": scratch["metadata"] | {"uid": "new"}})
    day.run("kube lost --from near", 3)


@pytest.mark.extended
def test_the_command_of_status_brings_back_what_status_names(day: Day) -> None:
    many = [made("ConfigMap", f"c{number}") for number in range(20)]
    put_all(day.etcd, *many)
    day.run("backup near")
    day.delete(*many)
    day.compact()
    day.run("backup near", 3)
    scratch_comes_and_goes(day, "shop")
    follow_advice(day, day.restore("near -n shop --identity key"))
    assert day.server.find("configmap", "c0", "shop")


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("source", ["near", "files"])
def test_a_compaction_within_the_deletion_loses_nothing_that_etcd_has(day: Day, source: str) -> None:
    put_all(day.etcd, {**SHOP, "metadata": SHOP["metadata"] | {"deletionTimestamp": "2020-01-01T00:00:00Z"}})
    day.compact()
    day.delete(SETTINGS, TODAY, SHOP)
    follow_advice(day, day.restore(f"{source} -n shop"))
    assert day.has_todays_work


def test_a_folder_offers_the_version_from_the_middle_of_the_accident(day: Day) -> None:
    day.delete(TODAY)
    put_all(day.etcd, {**SETTINGS, "data": {"v": "last"}})
    day.delete(SETTINGS, SHOP)
    follow_advice(day, day.restore("files -n shop"))
    assert (day.server.find("configmap", "settings", "shop") or {})["data"] == {"v": "last"}


def test_a_folder_still_restores_after_the_advised_snapshot(day: Day) -> None:
    put_all(day.etcd, made("ConfigMap", "survivor"))
    day.delete(SETTINGS, TODAY)
    day.run("kube restore files -n shop --dry-run")
    day.run(command_in(next(said for said in day.said.splitlines() if "snapshot save" in said)))
    day.run("kube lost --from files -n shop", 0, 3)
    follow_advice(day, day.restore("files -n shop"))
    assert day.has_todays_work


@pytest.fixture
def long_after(day: Day) -> Day:
    """Two later files lack `settings`, and no history has its deletion."""
    day.delete(SETTINGS)
    for name in ("second", "third"):
        day.compact()
        day.run(f"snapshot save files/{name}.db")
    return day


def test_an_object_that_only_an_older_file_of_a_folder_has_is_found_and_restored(long_after: Day) -> None:
    report = long_after.run("kube lost --from files -n shop", 3)
    assert report["counts"]["deleted"] == 1 and report["gap"]
    long_after.restore("files configmap/settings -n shop", 0, 3)
    assert long_after.server.find("configmap", "settings", "shop")


def test_a_folder_asks_before_it_undoes_an_old_deletion_that_nobody_has_named(long_after: Day) -> None:
    long_after.restore("files -n shop", errors.SourceUnclear.kind.exit_status)
    assert not long_after.server.writes
    older = re.findall(r"--at (\d+)", long_after.said)[-1]
    long_after.restore(f"files -n shop --at {older}", 0, 3)
    assert long_after.server.find("configmap", "settings", "shop")


@pytest.mark.extended
def test_a_typing_error_does_not_discard_the_secured_history(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.restore("near -n shpo", 2, 3)
    day.compact()
    follow_advice(day, day.restore())
    assert day.has_todays_work


@pytest.mark.parametrize("source", ["near", "files"])
def test_a_copy_of_a_deleted_namespace_has_todays_work(day: Day, source: str) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    assert day.restore(f"{source} -n shop --to-namespace look")["gap"] is None
    assert day.server.find("secret", "made-today", "look") and not day.server.find("namespace", "shop")
    assert (day.server.find("configmap", "settings", "look") or {})["data"] == {"v": "today"}


def test_a_copy_finds_a_namespace_that_the_newest_backup_lacks(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.run("backup near", 0, 3)
    day.restore("near -n shop --to-namespace look --identity key")
    assert day.server.find("secret", "made-today", "look")


def test_a_copy_of_a_whole_namespace_shows_the_backup(day: Day) -> None:
    day.restore("near -n shop --to-namespace look")
    assert (day.server.find("configmap", "settings", "look") or {})["data"] == {"v": "night"}


def test_the_advice_about_a_copy_changes_only_the_copy(day: Day) -> None:
    day.delete(TODAY)
    put_all(day.etcd, {**SETTINGS, "data": {"v": "last"}})
    day.delete(SETTINGS, SHOP)
    follow_advice(day, day.restore("near -n shop --to-namespace look"))
    assert (day.server.find("configmap", "settings", "look") or {})["data"] == {"v": "last"}
    assert not day.server.find("namespace", "shop")


def test_the_secured_history_is_in_no_file_as_plain_text(day: Day, tmp_path: Path) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    day.restore("near configmap/settings -n shop")
    files = [file for place in ("state", "near") for file in (tmp_path / place).rglob("*") if file.is_file()]
    assert day.extra_backups and not any(b"made-today" in file.read_bytes() for file in files)


def leave_snapshot_of_0_7_0(day: Day) -> None:
    identity = identity_of(os.urandom(32))
    key = machine.shared_memory() / f"backstay-{os.geteuid()}/history.key"
    key.parent.mkdir(mode=0o700, exist_ok=True)
    key.write_text(identity.secret)
    Path("state/kube-restore").mkdir()
    day.run("snapshot save plain.db")
    with Path("plain.db").open("rb") as plain, Path("state/kube-restore/etcd-1.db.age").open("wb") as encrypted:
        read_recipients([identity.public], {}).encrypt(plain, encrypted)


def test_the_history_that_0_7_0_has_secured_is_still_read(day: Day) -> None:
    day.delete(SETTINGS, TODAY, SHOP)
    leave_snapshot_of_0_7_0(day)
    day.compact()
    assert day.restore()["gap"] is None and day.has_todays_work


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("secured_by", ["0.7.0", "an extra backup"])
def test_a_history_that_etcd_has_abandoned_does_not_answer(day: Day, tmp_path: Path, secured_by: str) -> None:
    day.etcd.stop()
    shutil.copytree(tmp_path / "data", tmp_path / "old")
    day.etcd.start()
    day.edit(v="abandoned")
    day.delete(DNS, HIGH, LEDGER)
    if secured_by == "0.7.0":
        leave_snapshot_of_0_7_0(day)
    else:
        day.restore("near -n pay")
    day.etcd.stop()
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "old").rename(tmp_path / "data")
    day.etcd.start()
    day.edit(v="last")
    day.delete(SETTINGS)
    day.restore("near cm/settings -n shop")
    assert day.settings == {"v": "last"}


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("is_admitted", [True, False], ids=["admitted", "shared key"])
def test_a_replaced_node_whose_etcd_went_back_is_a_warning(day: Day, tmp_path: Path, is_admitted: bool) -> None:
    day.etcd.stop()
    shutil.copytree(tmp_path / "data", tmp_path / "old")
    day.etcd.start()
    put_all(day.etcd, *(made("Secret", f"s{number}") for number in range(4)))
    day.run("backup near")
    day.etcd.stop()
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "old").rename(tmp_path / "data")
    day.etcd.start()
    day.environment["BACKSTAY_STATE_DIR"] = str(tmp_path / "new-state")
    if is_admitted:
        day.run("admit near --root-key kit --writer new")
    else:
        (key,) = tmp_path.glob("state/*/signing.key")
        (tmp_path / "new-state" / key.parent.name).mkdir(parents=True)
        shutil.copy(key, tmp_path / "new-state" / key.parent.name)
    for _ in range(2):
        day.run("backup near", 0, 3)
    if is_admitted:
        day.run("admit near --root-key kit --writer new", 0, 3)
    day.run("status near", 3)


def test_the_missing_time_of_a_copied_file_begins_when_it_was_saved(day: Day) -> None:
    Path("files/night.db").rename("files/etcd-backup-20200101-020000.db")  # as after scp
    day.delete(SETTINGS, TODAY, SHOP)
    day.compact()
    assert day.restore("files -n shop")["gap"]["since"].startswith("2020"), day.said


def back_up_a_long_history(day: Day, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the only backup of the repository `far`. Its history counts as long, so a search first chooses the keys to read."""
    monkeypatch.setattr("backstay.kube.history.losses._PARTS", (1, 2))
    put_all(day.etcd, LEDGER, DNS, LEDGER)
    day.run("init far --new-identity far.key --recovery-kit far.kit")
    day.run("backup far")


def test_a_stuck_deletion_is_found_in_a_long_history(day: Day, monkeypatch: pytest.MonkeyPatch) -> None:
    with connect(day.etcd.endpoint) as client:
        last_whole = client.put("compact_rev_key", "")
    put_all(day.etcd, made("Secret", "made-today", metadata={"deletionTimestamp": "2024-01-01T00:00:00Z"}))
    back_up_a_long_history(day, monkeypatch)
    day.delete(TODAY)
    day.compact()
    assert day.run("kube restore far -n shop --dry-run")["revision"] == last_whole


def test_the_plan_for_a_namespace_does_not_read_the_values_of_the_others_in_a_long_history(
    day: Day, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up_a_long_history(day, monkeypatch)
    day.delete(TODAY)
    day.compact()
    with mock.patch.object(deletion_timestamp, "is_terminating", wraps=deletion_timestamp.is_terminating) as asked:
        day.run("kube restore far -n shop --dry-run")
    read = {call.args[0].key.decode() for call in asked.call_args_list}
    assert key_of(SETTINGS) in read and not read & {key_of(LEDGER), key_of(DNS)}
