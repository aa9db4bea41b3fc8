"""The timer notices a deleted namespace, saves its last state, and tells once. `status`, `kube lost` and the console agree."""

import json
import math
import re
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent.repository_destination import OpenRepositoryCopy
from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.console.console_pages import follow
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import made

etcd = small_cluster.etcd
server = small_cluster.server

THREE = ("cp1", "cp2", "cp3")
TODAY = "secrets/production/today"


@pytest.fixture
def hosts(server: SmallApiServer, tmp_path: Path) -> Iterator[TimerHosts]:
    with timer_hosts(tmp_path / "hosts") as running:
        running.variables["KUBECONFIG"] = str(server.kubeconfig)
        yield running


@pytest.fixture
def cluster(etcd: EtcdProcess, hosts: TimerHosts) -> Iterator[Namespaces]:
    """Production is a small part of it."""
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        namespaces = Namespaces(client, hosts.now)
        namespaces.create("production", 4, days_ago=30)
        for number in range(12):
            namespaces.create(f"team-{number}", days_ago=3)
        namespaces.compact()
        yield namespaces


def set_up(hosts: TimerHosts, cluster: Namespaces, *, keeps_changes: bool = False, **options: Any) -> None:
    """Make the first backups, and then the day's Secret. test_deletion_records.py has the deletions that the archive saves."""
    archive = () if keeps_changes else ("--no-archive",)
    hosts.set_up(["--endpoints", str(cluster.client.options.endpoints[0]), *archive], **options)
    cluster.put(made("Secret", "today", namespace="production"))


def console_pages(hosts: TimerHosts, host: str = "cp1") -> list[str]:
    """The text of the first page, and of that about changes."""
    with hosts.console(host=host) as console:
        return [follow(console, page) for page in ("/etcd", "/etcd/changes")]


@pytest.mark.extended
def test_three_hosts_save_once_and_tell_once_and_the_command_needs_no_key(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster, names=THREE)
    planned = hosts.timer()["next_run"]
    cluster.delete("production")
    revision = cluster.client.maintenance.status().header.revision
    assert "except for an extra backup" in hosts.must("run", "--dry-run")
    assert {hosts.timer(host)["next_run"] for host in THREE * 2} == {planned}
    assert cluster.client.maintenance.status().header.revision == revision
    cluster.compact()
    (notice,) = hosts.alerts
    assert notice["state"] == "notice" and len(hosts.backups(extra=True)) == 1
    for host in THREE:
        assert re.search(
            r"DELETED: namespace production \(6 objects\).*\n.*can be restored until", hosts.must("status", host=host)
        )
    files = [file for file in hosts.root.glob("near/**/*") if file.is_file()]
    assert not any(b"production" in file.name.encode() + file.read_bytes() for file in files)
    hosts.must("check", "near")

    assert re.search(r"Restored (and verified )?6 objects", hosts.paste(notice["text"]))
    assert cluster.has(TODAY) and not hosts.listed()
    assert not any("extra_backup" in hosts.timer(host) for host in ("cp2", "cp1"))
    assert "today" in hosts.must("kube", "get", "near", "secrets", "-n", "production")
    assert hosts.alerts == [notice]


@pytest.mark.extended
def test_without_a_key_each_host_restores_only_what_it_has_saved_itself(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster, names=THREE[:2])
    for name, order in (("production", ("cp1", "cp2")), ("team-1", ("cp2", "cp1"))):
        cluster.delete(name)
        assert ["extra_backup" in hosts.timer(host) for host in order] == [True, False]
        cluster.compact()
    (notice,) = hosts.alerts
    hosts.paste(notice["text"])
    assert cluster.has(TODAY)
    for host, name in (("cp1", "team-1"), ("cp2", "production")):  # an older state must not pass for the last one
        assert "key-unavailable" in hosts.type("kube", "restore", "near", "-n", name, "--dry-run", host=host).err


@pytest.mark.extended
@pytest.mark.parametrize("keep_daily", [2, 7], ids=["an archive that is too short", "the archive"])
def test_days_later_all_give_one_answer_with_or_without_a_key(
    hosts: TimerHosts, cluster: Namespaces, keep_daily: int
) -> None:
    set_up(hosts, cluster, keeps_changes=True, keep_daily=keep_daily)
    cluster.delete("production")
    hosts.timer()
    for _ in range(6):
        cluster.compact()
        hosts.wait(days=1)
        hosts.timer()
    without_key = hosts.type("kube", "lost")
    assert without_key.status == 3 and "production (6 objects)" in without_key.out
    assert "not compared" in without_key.err
    first_page, changes = console_pages(hosts)
    assert "production (6 objects)" in first_page and "Namespace production was deleted" in changes

    cluster.delete("team-1")  # later and smaller, and no run has seen it
    assert [one["name"] for one in hosts.listed()] == ["production", "team-1"]
    for key in ((), ("--identity", hosts.key)):
        lost = hosts.type("kube", "lost", *key).out
        assert "production" in lost and "team-1" in lost
        listed = json.loads(hosts.type("kube", "lost", *key, "-o", "json").out)["deletions"]["listed"]
        assert [(one["name"], one["objects"]) for one in listed] == [("production", 6), ("team-1", 3)]
    assert all("production (6 objects)" in page and "team-1" in page for page in console_pages(hosts))
    for command in re.findall("kube restore .*", lost):
        hosts.paste(command)
    assert cluster.has(TODAY) and not hosts.listed()
    assert len(hosts.alerts) == 1


def test_a_host_that_makes_no_backups_finds_the_deletions_with_the_key(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    cluster.compact()
    hosts.must("backup", "near")
    cluster.remove("configmaps/team-1/c0")
    for host in ("cp1", "laptop"):
        said = hosts.type("kube", "lost", "--identity", hosts.key, host=host)
        assert "DELETED: namespace production (5 objects)" in said.out and "that copy may be out of date" in said.out
    assert "extra_backup" not in hosts.timer()
    assert "that copy may be out of date" in hosts.alerts[0]["text"]


def test_an_extra_backup_after_midnight_leaves_the_evenings_backup_readable(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    hosts.wait(hours=(22 - hosts.now().hour) % 24)
    set_up(hosts, cluster)
    hosts.wait(hours=3)
    for name in ("team-1", "team-2"):
        cluster.delete(name)
        assert [copy["note"] for copy in hosts.timer()["extra_backup"]] == [""], "it is no full backup"
    assert "team-1" in hosts.must("kube", "get", "near", "namespaces", "--at", hosts.backups(extra=False)[0]["id"])


@pytest.mark.extended
def test_an_unverified_extra_backup_in_the_nightly_run_does_not_stop_retention(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster, keep_daily=1)
    marked = 0
    for night in range(4):
        hosts.wait(days=1)
        cluster.delete(f"team-{night}")
        marked += hosts.timer()["copies"][0]["marked"]
    assert marked and "failing" not in [alert["state"] for alert in hosts.alerts]


def test_a_namespace_that_is_stuck_is_saved_once(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.delete("production", is_stuck=True)
    assert "extra_backup" in hosts.timer()
    cluster.remove("namespaces/production")
    assert "extra_backup" not in hosts.timer()
    assert [one["objects"] for one in hosts.listed()] == [6] and len(hosts.alerts) == 1
    hosts.wait(days=7, minutes=1)
    assert not hosts.listed()


def test_an_empty_namespace_of_the_same_name_hides_nothing(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    cluster.create("production", 1)
    hosts.timer()
    assert "It has been recreated, but is missing 4 objects" in hosts.must("status")
    cluster.delete("production")
    hosts.timer()
    cluster.compact()
    hosts.paste(hosts.must("status"))
    assert cluster.has(TODAY) and len(hosts.alerts) == 1


def test_a_namespace_that_a_person_has_restored_before_the_next_run_sends_no_notice(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster, keeps_changes=True)
    hosts.timer()
    cluster.delete("production")
    hosts.must("kube", "restore", "-n", "production", "--yes")
    hosts.timer()
    assert cluster.has(TODAY) and hosts.alerts == []


def test_a_namespace_that_was_emptied_first_is_listed_with_its_objects(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.remove("configmaps/production/")
    cluster.remove("secrets/production/")
    cluster.delete("production")
    cluster.create("production", 0)
    hosts.timer()
    cluster.compact()
    (notice,) = hosts.alerts
    assert "is missing 4 objects" in notice["text"]
    hosts.paste(notice["text"])
    assert cluster.has(TODAY) and not hosts.listed()


def plan_recovery(hosts: TimerHosts) -> Any:
    words = ("recover", "--from", "near", "--identity", hosts.key, "--plan", "-o", "json")
    return json.loads(hosts.must(*words, host="node"))


@pytest.mark.extended
def test_recover_names_an_extra_backup_and_falls_back_beyond_their_damaged_base(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster)
    hosts.wait(days=1)
    hosts.timer()
    for number in range(3):
        cluster.delete(f"team-{number}")
        hosts.timer()
    older, nightly = hosts.backups(extra=False)
    ControlPlane(hosts.root / "node", peers.newest())
    hosts.variables["BACKSTAY_HOST_ROOT"] = str(hosts.root / "node")
    notices = plan_recovery(hosts)["notices"]
    max(hosts.root.glob("near/runs/*/base/*/*/*/*")).unlink()
    assert older["id"] in plan_recovery(hosts)["source"]
    assert any(f"--at {nightly['id']}" in notice for notice in notices)


def test_a_definition_is_saved_and_listed_with_a_notice(hosts: TimerHosts, cluster: Namespaces) -> None:
    definition = "apiextensions.k8s.io/customresourcedefinitions/cars.example.com"
    cluster.put(made("CustomResourceDefinition", "cars.example.com", "apiextensions.k8s.io/v1"))
    set_up(hosts, cluster)
    cluster.client.kv.put(b"/registry/example.com/cars/team-1/red", b"{}")
    cluster.mark(definition)
    cluster.remove("example.com/cars/")
    cluster.remove(definition)
    assert "extra_backup" in hosts.timer()
    (listed,) = hosts.listed()
    assert listed["objects"] == 2 and "restore crd/cars.example.com" in listed["restore"] and len(hosts.alerts) == 1


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("keeps_changes", [False, True])
def test_a_run_in_between_does_not_split_a_mass_deletion(
    hosts: TimerHosts, cluster: Namespaces, *, keeps_changes: bool
) -> None:
    set_up(hosts, cluster, keeps_changes=keeps_changes)
    for number in range(8):
        cluster.delete(f"team-{number}")
        if number == 3:
            assert ("extra_backup" in hosts.timer()) != keeps_changes
            hosts.wait(hours=1)
            hosts.timer()
    hosts.timer(status=3)
    status = hosts.type("status")
    assert status.status == 3 and "(24 objects) were deleted" in status.out and "DELETED" not in status.out
    assert [alert["state"] for alert in hosts.alerts] == ["failing"]
    for number in range(8):
        cluster.create(f"team-{number}")
    hosts.timer()
    hosts.must("status")


def test_a_host_waits_for_the_claim_of_another_and_steps_in_if_that_has_failed(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise errors.StorageFull("it is full")

    set_up(hosts, cluster, names=THREE[:2])
    hosts.wait(hours=1 if hosts.now().hour == 23 else 0)  # claims begin anew at midnight
    cluster.delete("production")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(OpenRepositoryCopy, "store", refuse)
        for status in (3, 3, 3, 0):
            hosts.timer("cp1", status)
    assert "extra_backup" not in hosts.timer("cp2")
    hosts.wait(minutes=2)
    assert "extra_backup" in hosts.timer("cp2")
    assert len(hosts.alerts) == 1


def test_a_notice_that_was_not_sent_is_sent_by_the_next_run(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    hosts.variables["BACKSTAY_ALERT"] = str(hosts.root / "missing-program")
    hosts.timer(status=3)
    del hosts.variables["BACKSTAY_ALERT"]
    hosts.timer()
    assert len(hosts.alerts) == 1


def set_up_plain_copy(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    (hosts.root / "files").mkdir()
    recipients = f"recipients = {re.findall('age1[a-z0-9]+', hosts.key.read_text())[:1]}"
    settings = hosts.config.read_text().replace('["near"]', '["files"]')
    hosts.config.write_text(
        f'{settings}\n[repositories.files]\nlocation = "{hosts.root}/files"\nform = "plain"\n{recipients}\n'
    )
    hosts.timer()


def test_a_pipeline_does_not_fill_a_plain_copy_with_whole_snapshots(hosts: TimerHosts, cluster: Namespaces) -> None:
    cluster.create("ci")
    set_up_plain_copy(hosts, cluster)
    cluster.delete("ci")
    assert "extra_backup" not in hosts.timer()


@pytest.mark.parametrize("source", ["near", "files"])
def test_yesterday_is_not_the_extra_backup_of_that_day(hosts: TimerHosts, cluster: Namespaces, source: str) -> None:
    hosts.wait(hours=-1 if hosts.now().hour == 23 else 0)
    (set_up if source == "near" else set_up_plain_copy)(hosts, cluster)
    cluster.delete("production")
    assert "extra_backup" in hosts.timer()
    hosts.wait(days=1)
    assert "production" in hosts.must("kube", "get", source, "ns", "--at", "yesterday", "--identity", hosts.key)


def test_whoever_gets_an_extra_backup_unasked_is_told_of_the_one_before(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    hosts.timer()
    (nightly,) = hosts.backups(extra=False)
    for line in ("restore near --to new.db", "restore near --at latest --to latest.db", "kube get near ns"):
        said = hosts.type(*line.split())
        assert said.status == 0 and f"--at {nightly['id']}" in said.err


def test_after_a_restore_the_newest_backup_has_its_objects(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    cluster.remove(TODAY)
    hosts.paste("kube restore near -n production")
    assert "today" in hosts.must("kube", "get", "near", "secrets", "-n", "production")


def test_a_repository_that_returns_before_the_compaction_gets_the_last_state(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    away = (hosts.root / "near").rename(hosts.root / "away")
    for _ in range(3):
        hosts.timer(status=3)
    (notice,) = hosts.alerts
    assert "could NOT be backed up" in notice["text"]
    away.rename(hosts.root / "near")
    hosts.timer()
    cluster.compact()
    hosts.paste(notice["text"])
    assert cluster.has(TODAY)


def test_a_pipeline_that_reuses_an_old_name_leaves_the_allowance_of_the_old(
    hosts: TimerHosts, cluster: Namespaces, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.policy.deletions._DAILY_LIMITS", ((timedelta(days=7), 4), (timedelta.min, 1)))
    cluster.create("staging", days_ago=10)
    set_up(hosts, cluster)
    for _ in range(4):
        hosts.wait(minutes=2)
        cluster.delete("staging")
        cluster.create("staging")
        hosts.timer()
    cluster.delete("production")
    assert "extra_backup" in hosts.timer()


def test_a_plain_copy_alone_saves_the_last_state(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up_plain_copy(hosts, cluster)
    cluster.put(made("Secret", "later", namespace="production"))
    cluster.delete("production")
    assert "extra_backup" in hosts.timer()
    cluster.compact()
    hosts.paste(hosts.alerts[-1]["text"], "--identity", hosts.key)
    assert cluster.has("secrets/production/later")


@pytest.mark.extended
def test_the_hold_of_a_plain_copy_keeps_the_last_state_before_a_mass_deletion(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    cluster.create("large", 80, days_ago=30)
    set_up_plain_copy(hosts, cluster)
    hosts.wait(minutes=2)
    cluster.put(made("Secret", "later", namespace="large"))
    cluster.delete("large")
    for _ in range(4):
        hosts.timer(status=3)
        cluster.compact()
        hosts.wait(days=5)
    hosts.paste(hosts.type("status").out, "--identity", hosts.key)
    assert cluster.has("secrets/large/later")


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("is_running", [True, False])
def test_only_a_running_archive_makes_the_extra_backup_needless(
    hosts: TimerHosts, cluster: Namespaces, *, is_running: bool
) -> None:
    set_up(hosts, cluster, keeps_changes=True)
    hosts.timer()
    with_service = re.sub(r"(?m)^keep_changes.*", "", hosts.config.read_text())
    cluster.delete("production")
    if is_running:  # a run that does not look writes the same batch as the service
        hosts.configure("notice_deletions = false")
        hosts.timer()
    hosts.config.write_text(with_service.replace("keep_daily", 'archive = "7d"\nkeep_daily'))
    assert "extra_backup" not in hosts.timer()
    hosts.wait(seconds=110)
    assert ("extra_backup" in hosts.timer()) != is_running
    assert hosts.listed()[0]["kept_until"]


def test_one_setting_switches_it_off(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    assert "*:0/2:00" in hosts.must("deploy", "systemd")
    hosts.configure("notice_deletions = false")
    cluster.delete("production")
    assert "extra_backup" not in hosts.timer() and not hosts.alerts
    assert json.loads(hosts.must("status", "-o", "json"))[0]["deletions"] is None
    assert "*:0/5:00" in hosts.must("deploy", "systemd")


def test_status_says_that_it_has_not_asked_a_silent_etcd(
    hosts: TimerHosts, cluster: Namespaces, etcd: EtcdProcess
) -> None:
    set_up(hosts, cluster)
    hosts.config.write_text(hosts.config.read_text().replace(etcd.endpoint, f"unix://{hosts.root}/none"))
    assert "The list of deleted namespaces may be incomplete" in hosts.must("status")


def test_an_emptied_etcd_and_a_damaged_memory_are_no_deletions(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster)
    for name in ("inventory", "deletions"):
        (hosts.root / "cp1/clusters/etcd" / name).write_text("[1")
    hosts.timer()
    cluster.remove("")
    assert "extra_backup" not in hosts.timer() and not hosts.listed()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("days", "looks"), [(1, 16), pytest.param(9, 20, marks=[pytest.mark.soak, pytest.mark.timeout(1800)])]
)
def test_200_short_lived_namespaces_a_day_cost_little_and_production_is_still_saved(
    hosts: TimerHosts, cluster: Namespaces, days: int, looks: int
) -> None:
    set_up(hosts, cluster, keep_daily=5)
    nightly = [one["id"] for one in hosts.backups(extra=False)]
    is_extra = []
    living: list[str] = []
    for look in range(days * looks - 1):
        hosts.wait(days=1 / looks)
        cluster.compact()
        for name in living:
            cluster.delete(name)
        living = [f"ci-{look}-{number}" for number in range(math.ceil(200 / looks))]
        for name in living:
            cluster.create(name, 1)
        report = hosts.timer()
        nightly += [copy["point"] for copy in report["copies"]]
        is_extra.append("extra_backup" in report)
    assert not hosts.alerts
    assert max(sum(is_extra[first : first + looks]) for first in range(len(is_extra))) == 12
    assert len(nightly) == days + 1
    assert [one["id"] for one in hosts.backups(extra=False)] == nightly[-5:]
    assert len(hosts.backups(extra=True)) <= 8 * 12

    cluster.put(made("Secret", "later", namespace="production"))
    cluster.delete("production")
    hosts.timer()
    cluster.compact()
    assert hosts.listed()[0]["name"] == "production"
    (notice,) = hosts.alerts
    hosts.paste(notice["text"])
    assert cluster.has("secrets/production/later")
