"""After a virtual machine is reverted, the archived changes stay restorable, and a proven loss sends one alert."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.history.break_check import BreakCheck
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.backups.reverted_etcd import LOST, ORDERS, RevertedEtcd, reverted_etcd

THREE = ("cp1", "cp2", "cp3")
both_reverts = pytest.mark.parametrize("with_state", [False, True], ids=["data alone", "data and state"])


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[RevertedEtcd]:
    with reverted_etcd(tmp_path) as made:
        yield made


def remove_spool(machine: RevertedEtcd, part: str) -> None:
    (directory,) = machine.hosts.root.glob("cp1/*/archive-etcd")
    shutil.rmtree(directory / part)


@pytest.mark.parametrize("compacts", [False, True], ids=["not compacted", "compacted"])
@pytest.mark.parametrize("writes", [2, ORDERS + 4], ids=["before the old revision", "after the old revision"])
@both_reverts
def test_a_revert_sends_one_alert_and_holds_the_last_saved_state(
    machine: RevertedEtcd, with_state: bool, writes: int, compacts: bool
) -> None:
    machine.play(with_state=with_state, writes=writes, compacts=compacts)


@pytest.mark.parametrize(
    ("with_state", "writes"), [pytest.param(True, 0, marks=pytest.mark.integration), (False, ORDERS)]
)
def test_a_revert_is_found_although_etcd_has_the_revision_of_the_last_run(
    machine: RevertedEtcd, with_state: bool, writes: int
) -> None:
    machine.set_up()
    machine.save_orders()
    machine.revert(with_state=with_state)
    machine.write("/after/", writes)
    machine.run_timers(2)
    assert machine.subjects() == [LOST]
    machine.require_reported_loss()


@pytest.mark.integration
def test_a_revert_to_the_previous_day_is_found(machine: RevertedEtcd) -> None:
    """The reverted host does not have the encryption key of the new day."""
    now = machine.hosts.now()
    evening = (now + timedelta(days=1)).replace(hour=22, minute=0)
    machine.hosts.wait(seconds=(evening - now).total_seconds())
    machine.play(with_state=True, writes=ORDERS + 4, compacts=True, hours_later=3)


def test_a_revert_under_a_cronjob_is_found(machine: RevertedEtcd) -> None:
    machine.hosts.variables["KUBERNETES_SERVICE_HOST"] = "127.0.0.1"
    machine.play(with_state=True, writes=ORDERS + 4, compacts=False)


@both_reverts
def test_an_older_mod_revision_in_an_earlier_batch_is_enough_evidence(machine: RevertedEtcd, with_state: bool) -> None:
    """The new history writes the same key as the last batches, and the pruned spool no longer contains the first one."""
    machine.set_up()
    machine.take_snapshot()
    machine.write("/lasting/")
    for _ in range(5):
        machine.run_timers()
        machine.write("/morning/")
    machine.revert(with_state=with_state)
    for _ in range(20):
        machine.write("/morning/")
    machine.compact()
    machine.run_timers(2)
    assert machine.subjects() == [LOST]


@both_reverts
def test_without_evidence_the_archive_restarts_silently_and_keeps_the_old_changes(
    machine: RevertedEtcd, with_state: bool
) -> None:
    machine.set_up()
    machine.save_orders()
    saved = machine.hosts.now() + timedelta(seconds=30)
    machine.revert(with_state=with_state)
    for _ in range(3 * ORDERS):
        machine.write("/morning/")
    machine.compact()
    machine.run_timers(2)
    machine.require_archive_continues()
    assert (machine.subjects(), machine.holds(), len(machine.lineages())) == ([], [], 1)
    assert len(machine.hosts.backups(extra=True)) == 1
    assert machine.restored_keys("--at", f"{saved:%Y-%m-%dT%H:%M:%SZ}").count("/orders/") == ORDERS


@pytest.mark.parametrize("compacts", [False, True], ids=["not compacted", "compacted"])
@pytest.mark.parametrize("accident", ["state reverted", "batches lost", "spool lost"])
def test_a_host_that_forgets_its_batches_sends_no_alert_if_etcd_is_intact(
    machine: RevertedEtcd, accident: str, compacts: bool
) -> None:
    machine.set_up()
    machine.save_orders()
    if accident == "state reverted":
        machine.revert_state("cp1")
    else:
        remove_spool(machine, "runs" if accident == "batches lost" else "")
    machine.write("/orders/", 3)
    machine.write("/after/", 3)
    if compacts:
        machine.compact()
    machine.run_timers(2)
    machine.require_archive_continues()
    assert (machine.subjects(), machine.holds(), len(machine.lineages())) == ([], [], 1)
    assert len(machine.hosts.backups(extra=True)) == 1


def test_a_revert_is_found_after_the_spool_was_lost(machine: RevertedEtcd) -> None:
    machine.set_up()
    machine.save_orders()
    machine.revert(with_state=False)
    remove_spool(machine, "")
    machine.write("/after/", ORDERS + 4)
    machine.run_timers(2)
    assert machine.subjects() == [LOST]
    machine.require_reported_loss()


def test_a_manual_backup_before_the_next_run_finds_the_revert(machine: RevertedEtcd) -> None:
    machine.set_up()
    machine.save_orders()
    machine.revert(with_state=True)
    machine.write("/after/", ORDERS + 4)
    assert machine.hosts.type("backup").status == 3
    machine.run_timers(2)
    assert machine.subjects() == [LOST]
    machine.require_reported_loss()


@both_reverts
def test_a_revert_to_a_state_before_the_last_backup_keeps_the_changes_after_it(
    machine: RevertedEtcd, with_state: bool
) -> None:
    machine.set_up()
    machine.save_orders()
    machine.hosts.must("backup")
    machine.write("/late/")
    machine.run_timers()
    saved = machine.hosts.now() + timedelta(seconds=30)
    machine.revert(with_state=with_state)
    machine.write("/after/", ORDERS + 4)
    machine.run_timers(3)
    machine.require_archive_continues()
    assert (machine.subjects(), len(machine.holds())) == ([LOST], 1)
    assert "/late/0" in machine.restored_keys("--at", f"{saved:%Y-%m-%dT%H:%M:%SZ}")


@both_reverts
def test_a_second_revert_to_the_same_snapshot_is_held_too(machine: RevertedEtcd, with_state: bool) -> None:
    machine.play(with_state=with_state, writes=ORDERS + 4, compacts=False)
    saved = machine.hosts.now() + timedelta(seconds=30)
    machine.revert(with_state=with_state)
    machine.write("/again/", 3 * ORDERS)
    machine.run_timers(3)
    assert len(machine.holds()) == 2
    assert "/latest/0" in machine.restored_keys("--at", f"{saved:%Y-%m-%dT%H:%M:%SZ}")
    machine.require_archive_continues()


@pytest.mark.parametrize("last_backup", ["regular", "extra", "regular, and the next one crashes"])
def test_a_mass_deletion_after_the_revert_does_not_hide_the_lost_changes(
    machine: RevertedEtcd, last_backup: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine.set_up()
    machine.write("/many/", 150)
    machine.hosts.must("backup")
    if last_backup == "extra":
        machine.write("/morning/", 2)
        machine.compact()
        machine.run_timers()
        assert len(machine.hosts.backups(extra=True)) == 1
        machine.hosts.wait(hours=1)
    machine.save_orders()
    machine.revert(with_state=True)
    with Client(ConnectionOptions.of([machine.etcd.endpoint])) as client:
        client.kv.delete_range(b"/many/", range_end=b"/many0")
    if "crashes" in last_backup:
        with monkeypatch.context() as patch:
            patch.setattr(BreakCheck, "finish", Mock(side_effect=RuntimeError))
            assert machine.hosts.type("backup").status != 0
    machine.run_timers(2)
    machine.write("/many/", 150)
    machine.hosts.wait(hours=13)
    machine.run_timers()
    if "crashes" in last_backup:  # the failed backup sends additional alerts
        assert LOST in machine.subjects()
    else:
        assert machine.subjects() == [LOST]
    machine.require_reported_loss()


def test_a_compaction_does_not_take_the_new_history_for_the_saved_one(machine: RevertedEtcd) -> None:
    machine.set_up()
    machine.save_orders()
    with Client(ConnectionOptions.of([machine.etcd.endpoint])) as client:
        saved = client.kv.range(b"/").header.revision
    machine.revert(with_state=False)
    machine.write("/after/", ORDERS + 4)
    (machine.hosts.root / "near").rename(machine.hosts.root / "unmounted")
    said = machine.hosts.type("ctl", "compaction", saved, "--endpoints", machine.etcd.endpoint)
    assert said.status != 0 and "--allow-unsaved" in said.err


def test_the_held_state_outlives_the_retention_period(machine: RevertedEtcd) -> None:
    machine.play(with_state=True, writes=ORDERS + 4, compacts=False)
    for _ in range(8):
        machine.hosts.wait(days=3)
        machine.write("/after/")
        machine.run_timers()
    machine.require_reported_loss()


def test_the_loss_of_everything_since_an_empty_backup_is_found(machine: RevertedEtcd) -> None:
    machine.names = ("cp1",)
    with Client(ConnectionOptions.of([machine.etcd.endpoint])) as client:
        client.kv.put(b"/registry/namespaces/default", b"first installation")
    machine.hosts.set_up(["--endpoints", machine.etcd.endpoint])
    machine.write("/orders/", ORDERS)
    machine.run_timers()
    machine.etcd.kill()
    shutil.rmtree(machine.etcd.data_dir)
    machine.etcd.start()
    machine.run_timers(2)
    assert machine.subjects() == [LOST]
    machine.require_reported_loss()


@both_reverts
@pytest.mark.parametrize("is_late", [False, True], ids=["all hosts run", "another host takes over first"])
def test_three_hosts_find_a_revert(machine: RevertedEtcd, with_state: bool, is_late: bool) -> None:
    machine.set_up(THREE)
    machine.save_orders()
    machine.revert(with_state=with_state)
    machine.write("/after/", ORDERS + 4)
    for _ in range(5 if is_late else 0):
        machine.write("/after/")
        machine.run_timers(names=THREE[:2])
    for _ in range(5):
        machine.write("/after/")
        machine.run_timers()
    machine.require_archive_continues()
    assert set(machine.subjects()) == {LOST}
    assert len(machine.subjects()) <= len(THREE), "each host reports a history break once"
    machine.require_reported_loss()


def test_three_hosts_send_no_alert_about_gaps_lost_spools_or_one_reverted_host(machine: RevertedEtcd) -> None:
    """The other members of a real cluster bring the etcd of a reverted host up to date, so only its state goes back."""
    machine.set_up(THREE)
    machine.save_orders()
    machine.revert_state("cp3")
    for night in range(4):
        for compacts in (False, True, False):
            machine.write("/orders/", 3)
            if compacts:
                machine.compact()
            machine.run_timers()
        for batches in machine.hosts.root.glob("cp*/*/archive-etcd/runs") if night % 2 else ():
            shutil.rmtree(batches)
        machine.require_archive_continues()
        machine.hosts.wait(hours=23, minutes=52)
    assert (machine.subjects(), machine.holds(), len(machine.lineages())) == ([], [], 1)


@contextmanager
def archive_service(machine: RevertedEtcd) -> Iterator[None]:
    """Run the service during the block, and then until the repository contains etcd's newest revision."""
    hosts = machine.hosts
    words = [sys.executable, "-m", "backstay", "archive", "--config", str(hosts.config), "--scale", "10", "--quiet"]

    def has_caught_up() -> bool:
        machine.write("/heartbeat/")
        spans = json.loads(hosts.must("list", "near", "--archive", "-o", "json", "-i", hosts.key))
        return any(span["last_revision"] > revision and span["to"] > began for span in spans)

    with subprocess.Popen(words, env=hosts.environment()) as process:
        try:
            began = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
            yield
            with Client(ConnectionOptions.of([machine.etcd.endpoint])) as client:
                revision = client.kv.range(b"/").header.revision
            assert wait_until(has_caught_up, SystemClock(), timeout=120, interval=0.5)
        finally:
            process.terminate()


def use_service(machine: RevertedEtcd) -> None:
    config = machine.hosts.config
    text = re.sub(r"(?m)^keep_changes.*", "", config.read_text())
    config.write_text(re.sub(r"(?m)^keep_daily.*", '\\g<0>\narchive = "7d"', text))


def test_a_compaction_waits_for_a_running_service_instead_of_taking_a_backup(machine: RevertedEtcd) -> None:
    machine.set_up()
    use_service(machine)
    with archive_service(machine):
        assert wait_until(lambda: any(machine.hosts.root.glob("near/runs/*/log/0*/*/*/*")), SystemClock(), timeout=120)
        machine.write("/orders/", ORDERS)
        machine.hosts.must("defragment", "--compact", "--endpoints", machine.etcd.endpoint)
        assert machine.restored_keys().count("/orders/") == ORDERS
    assert not machine.hosts.backups(extra=True)


@both_reverts
@pytest.mark.parametrize("compacts", [False, True], ids=["not compacted", "compacted"])
def test_the_archive_service_finds_a_revert(machine: RevertedEtcd, with_state: bool, compacts: bool) -> None:
    hosts = machine.hosts
    machine.set_up()
    use_service(machine)
    with archive_service(machine):
        machine.write("/morning/")
    machine.take_snapshot()
    with archive_service(machine):
        machine.write("/orders/", ORDERS)
    machine.revert(with_state=with_state)
    hosts.wait(minutes=-1)  # the service has the real clock
    machine.write("/after/", 200)
    if compacts:
        machine.compact()
    with archive_service(machine):
        pass
    for _ in range(2):
        hosts.type("run", "--once")
    assert machine.subjects() == [LOST]
    machine.require_reported_loss()
