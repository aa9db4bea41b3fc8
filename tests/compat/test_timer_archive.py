"""With README's set-up, each run of the timer stores the changes since the last one. etcd is real, and the keys are moved away."""

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent import timer_archive
from backstay.cli.commands.ctl import check
from backstay.daemon.agent_run import AgentRun
from backstay.doctor.repairs.steps import Compact, Machine
from backstay.durable import LocalDisk
from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.messages.results import AlarmType
from backstay.host import LocalHost
from backstay.jobs.backup.recent_changes import save_before_compaction
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.telemetry import SilentReporter
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness import peers
from tests.support.services.s3_stand_in import S3StandIn

THREE = ("cp1", "cp2", "cp3")
KEYS = {"AWS_ACCESS_KEY_ID": "name", "AWS_SECRET_ACCESS_KEY": "secret"}


class Day:
    """An etcd that keeps the history of the last three runs, as under Kubernetes."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess, client: Client) -> None:
        self.hosts, self.etcd, self.client = hosts, etcd, client
        self.revisions: list[int] = []
        self._compacted = 0
        for number in range(10):
            client.kv.put(b"/lasting/%d" % number, b"value")

    def set_up(self, names: Sequence[str] = ("cp1",), *options: str) -> None:
        self.hosts.set_up(["--endpoints", self.etcd.endpoint, *options], names)

    def change(self) -> int:
        self.client.kv.delete_range(b"/passing")
        self.client.kv.put(b"/passing", b"value")
        self.revisions.append(self.client.kv.put(b"/counter", b"%d" % len(self.revisions)).header.revision)
        return self.revisions[-1]

    def compact(self, revision: int) -> None:
        if revision > self._compacted:
            self.client.kv.compact(revision, physical=True)
            self._compacted = revision

    def tick(self, names: Sequence[str] = ("cp1",), count: int = 1, minutes: int = 2) -> None:
        for _ in range(count):
            self.hosts.wait(minutes=minutes)
            self.change()
            self.compact(self.revisions[-4] if len(self.revisions) > 3 else 0)
            for name in names:
                self.hosts.timer(name)

    def batches(self, below: str = "near") -> list[Path]:
        return sorted((self.hosts.root / below).glob("**/log/0*/*/*/*"))

    def json(self, *words: object, host: str = "cp1") -> Any:
        return json.loads(self.hosts.must(*words, "-o", "json", host=host))

    def at_risk(self) -> timedelta:
        (status,) = json.loads(self.hosts.type("status", "-o", "json").out)
        return timedelta(seconds=status["rpo"]["now_seconds"])

    def require_newest_state(self, *options: object, host: str = "cp1") -> None:
        """A restore has every key of etcd, with its value and its revisions."""
        file = self.hosts.root / "restored.db"
        self.hosts.must("restore", "--to", file, *options, host=host)
        live = ("live", "--endpoints", self.etcd.endpoint)
        assert self.json("keys", file) == self.json("keys", *live)
        assert self.hosts.must("get", file, "/counter") == self.hosts.must("get", *live, "/counter")
        file.unlink()

    def require_every_revision(self) -> None:
        for number, revision in enumerate(self.revisions):
            assert self.hosts.must("get", f"near@{revision}", "/counter", "-i", self.hosts.key).split()[-1] == str(
                number
            )


@pytest.fixture
def day(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Day]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    monkeypatch.setattr("backstay.defragment.urgency._FREE_DISK_PERCENT", 0)  # the disk of this machine may be full
    with (
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        timer_hosts(tmp_path / "hosts") as hosts,
    ):
        yield Day(hosts, etcd, client)


def test_each_run_stores_one_batch_and_a_run_without_changes_none(day: Day) -> None:
    day.set_up()
    day.tick(count=7)
    day.hosts.wait(hours=3)
    day.hosts.timer()
    assert (len(day.batches()), len(day.batches("cp1"))) == (7, 3)
    assert day.at_risk() < timedelta(minutes=2)
    assert "kept for at least 7 days" in day.hosts.must("status")
    day.require_newest_state()
    day.require_every_revision()
    assert not day.hosts.backups(extra=True) and not day.hosts.alerts

    day.batches()[-1].unlink()
    assert day.at_risk() > timedelta(hours=3)
    assert day.hosts.type("status").status == 3


@pytest.mark.extended
def test_a_run_sends_a_bucket_few_requests_and_writes_nothing_without_changes(day: Day) -> None:
    with S3StandIn() as bucket:
        day.hosts.variables |= KEYS
        day.set_up(("cp1",))
        day.hosts.must("config", "add", "--to", bucket.location())
        day.tick(count=5)
        bucket.asked.clear()
        day.tick()
        methods = [method for method, _, _ in bucket.asked]
        assert methods.count("PUT") == 1 and len(methods) <= 11
        bucket.asked.clear()
        day.hosts.timer()
        methods = [method for method, _, _ in bucket.asked]
        assert "PUT" not in methods and len(methods) <= 8


def test_a_missing_share_puts_nothing_at_risk_while_etcd_does_not_change(day: Day) -> None:
    day.set_up()
    day.tick()
    (day.hosts.root / "near").rename(day.hosts.root / "away")
    for _ in range(3):
        day.hosts.wait(minutes=40)
        day.hosts.type(*day.hosts.command_of_timer("cp1"))
    assert not any("not being archived" in alert["text"] for alert in day.hosts.alerts)


def test_a_time_between_two_runs_gives_the_run_before_it_and_says_so(day: Day) -> None:
    day.set_up()
    day.tick(count=2)
    between = day.hosts.now() + timedelta(minutes=1)
    day.tick(count=2, minutes=4)
    for written in (f"{between:%Y-%m-%dT%H:%M}Z", f"{between:%Y-%m-%dT%H:%M:%S}Z"):
        said = day.hosts.type("restore", "--at", written, "--to", f"{len(written)}.db", "-o", "json")
        assert (said.status, json.loads(said.out)["revision"]) == (0, day.revisions[1])
        assert "the latest known restore point before" in said.err


def advised_state(warning: str) -> tuple[str, str]:
    (state,) = re.findall(r"--at (\S+@\d+)", warning)
    return "--at", state


def test_restore_warns_if_the_archive_ends_after_a_mass_deletion_and_names_the_state_before(day: Day) -> None:
    day.set_up()
    for number in range(20):
        day.client.kv.put(b"/job/%d" % number, b"value")
        day.client.kv.delete_range(b"/job/%d" % number)
    day.tick(count=2)
    assert "warning" not in day.hosts.type("restore", "--to", "ordinary.db").err
    for number in range(10):
        day.client.kv.delete_range(b"/lasting/%d" % number)
    day.hosts.wait(minutes=2)
    day.hosts.timer()
    said = day.hosts.type("restore", "--to", "after.db")
    assert said.status == 0
    assert day.json("restore", "--to", "before.db", *advised_state(said.err))["revision"] == day.revisions[-1]


def test_false_as_the_period_gets_advice_that_works(day: Day) -> None:
    day.set_up(("cp1",), "--no-archive")
    day.hosts.configure("keep_changes = false")
    said = day.hosts.type("config", "check")
    assert said.status == 2 and "remove this line" in said.out + said.err


@pytest.mark.extended
def test_changes_stay_for_seven_days_without_a_gap_and_then_expire(day: Day) -> None:
    day.set_up()
    day.tick(count=4)
    first = day.batches()
    day.hosts.must("backup")  # `keep_daily` alone would now drop the backup that these batches follow
    for _ in range(6):
        day.tick(minutes=24 * 60 - 4)
        day.tick(count=2)
    day.require_every_revision()
    (span,) = day.json("list", "--archive", "-i", day.hosts.key)
    assert span["last_revision"] == day.revisions[-1]
    day.tick(count=5, minutes=24 * 60)
    assert not set(first) & set(day.batches())
    assert not day.hosts.backups(extra=True) and not day.hosts.alerts


def test_after_a_long_reboot_one_extra_backup_restarts_the_archive(day: Day) -> None:
    day.set_up()
    day.tick()
    day.etcd.stop()
    day.hosts.timer()
    assert "changes are not being archived to near" in day.hosts.must("status")
    day.etcd.start()
    day.tick(names=(), count=5)
    day.tick(count=3)
    assert len(day.hosts.backups(extra=True)) == 1
    day.require_newest_state()
    assert "Paused" not in day.hosts.must("status") and not day.hosts.alerts


@pytest.mark.extended
def test_a_script_that_keeps_compacting_costs_few_snapshots_a_day_and_is_told(day: Day) -> None:
    day.set_up(THREE[:2])
    for _ in range(23):
        day.hosts.wait(hours=1)
        day.compact(day.change())
        day.hosts.timer("cp1")
        day.hosts.timer("cp2")
    assert len(day.hosts.backups(extra=True)) == 8
    status = day.hosts.type("status")
    assert status.status == 3
    assert "etcd has compacted" in status.out
    assert day.at_risk() > timedelta(hours=1)
    assert [alert["text"].partition("\n")[0] for alert in day.hosts.alerts] == [
        "etcd changes in etcd are not being archived"
    ]


def test_a_share_that_is_away_between_two_backups_pages_nobody(day: Day) -> None:
    day.set_up()
    near = day.hosts.root / "near"
    day.tick()
    away = near.rename(near.with_name("away"))
    day.tick(count=5)
    away.rename(near)
    day.tick(count=2)
    day.require_newest_state()
    assert not day.hosts.alerts


def test_without_room_for_the_next_backups_the_archive_yields_to_them(
    day: Day, monkeypatch: pytest.MonkeyPatch
) -> None:
    day.set_up()
    (base,) = (day.hosts.root / "near").glob("runs/*/base/*/*/*/*")
    with monkeypatch.context() as patch:
        free = 4 * base.stat().st_size
        patch.setattr("backstay.durable.free_space.free_bytes", lambda path: free if path.name == "near" else 1 << 40)
        day.tick(count=6)
        assert not day.batches() and not day.hosts.backups(extra=True)
        assert "the upcoming scheduled backups" in day.hosts.must("status")
    day.tick(count=2)
    day.require_newest_state()
    assert not day.hosts.alerts


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("phase", ["back_up", "drill_and_delete"])
def test_a_long_run_goes_on_storing_changes(day: Day, monkeypatch: pytest.MonkeyPatch, phase: str) -> None:
    day.set_up()
    original = getattr(AgentRun, phase)

    def slowly(*arguments: Any) -> Any:
        for _ in range(3):
            count = len(day.batches())
            revision = day.client.kv.put(b"/counter", b"%d" % len(day.revisions)).header.revision
            day.revisions.append(revision)
            assert wait_until(lambda count=count: len(day.batches()) > count, SystemClock(), timeout=60)
            day.compact(revision)
        return original(*arguments)

    monkeypatch.setattr(timer_archive, "EVERY_SECONDS", 0.05)
    monkeypatch.setattr(AgentRun, phase, slowly)
    day.hosts.must("run", "--now")
    day.require_every_revision()


@pytest.mark.extended
def test_three_hosts_store_a_change_once_and_one_goes_on_if_that_host_dies(day: Day) -> None:
    day.set_up(THREE)
    day.tick(THREE)  # until cp3 has stored a batch, the others cannot know that it will
    before = len(day.batches())
    day.tick(THREE, count=4)
    for _ in range(4):  # a quiet etcd is no sign of a dead host
        day.hosts.wait(minutes=2)
        for name in THREE:
            day.hosts.timer(name)
    day.tick(THREE)
    assert (len(day.batches()) - before, day.hosts.backups(extra=True)) == (5, [])
    day.require_newest_state(host="cp3")

    day.tick(THREE[:2], count=5)
    assert len(day.hosts.backups(extra=True)) == 1
    before = len(day.batches())
    day.tick(THREE, count=3)
    assert len(day.batches()) - before == 3
    day.require_newest_state("-i", day.hosts.key, host="another")
    day.require_every_revision()
    assert not day.hosts.alerts


@pytest.mark.extended
def test_the_archive_follows_the_turns_of_the_nightly_backups(day: Day) -> None:
    day.set_up(THREE)
    for _ in range(3):
        day.tick(THREE, minutes=24 * 60 - 10)
        day.tick(THREE, count=3)
        before = len(day.batches())
        day.tick(THREE, count=2)
        assert len(day.batches()) - before == 2
    day.require_every_revision()
    assert not day.hosts.backups(extra=True) and not day.hosts.alerts


@pytest.mark.extended
def test_changes_of_another_history_never_join_the_archived_ones(day: Day) -> None:
    day.set_up()
    day.tick()
    day.etcd.stop()
    earlier = shutil.copytree(day.etcd.data_dir, day.hosts.root / "earlier")
    day.etcd.start()
    day.tick()
    day.etcd.stop()
    shutil.rmtree(day.etcd.data_dir)
    earlier.rename(day.etcd.data_dir)
    day.etcd.start()
    for number in range(5):
        day.client.kv.put(b"/other/%d" % number, b"value")
    day.hosts.timer()
    day.client.kv.put(b"/other/last", b"value")
    day.hosts.timer()
    day.require_newest_state()


def test_an_existing_file_keeps_its_behaviour_until_it_gets_the_line(day: Day) -> None:
    day.set_up(("cp1",), "--no-archive")
    day.tick(count=2)
    status = day.hosts.must("status")
    assert not day.batches() and "Changes" not in status and "Archive:" not in status
    day.hosts.configure('keep_changes = "7d"')
    day.tick(count=2)
    assert len(day.batches()) == 1
    day.require_newest_state()


def test_the_set_up_of_an_earlier_release_can_be_repeated(day: Day) -> None:
    line = ("config", "init", "--endpoints", day.etcd.endpoint, "--to", "near")
    day.hosts.must(*line, "--no-archive")
    assert not day.json(*line)["written"]


def test_a_set_up_that_cannot_keep_changes_says_what_is_at_risk(day: Day) -> None:
    day.set_up()
    cronjob = ("deploy", "cronjob", "--image", "backstay:test")
    said = day.hosts.type(*cronjob, "--node", "cp1", "--schedule", "*/5 * * * *").err
    assert "of changes could be lost" in said and "--schedule '*/2 * * * *'" in said
    assert "cannot read backstay's state directory" in day.hosts.type(*cronjob).err
    assert "warning" not in day.hosts.type(*cronjob, "--node", "cp1").err
    recipient = next(word for word in day.hosts.key.read_text().split() if word.startswith("age1"))
    text = day.hosts.config.read_text().replace("identity =", f'form = "plain"\nrecipients = ["{recipient}"]\n#')
    day.hosts.config.write_text(text)
    assert "plain backup files do not support continuous archiving" in day.hosts.type("config", "check").err


@pytest.mark.extended
@pytest.mark.parametrize("command", ["defragment", "ctl"])
@pytest.mark.parametrize("host", ["cp2", "cp1"], ids=["this host keeps the archive", "another host keeps it"])
def test_the_changes_are_saved_before_backstay_compacts(day: Day, command: str, host: str) -> None:
    day.set_up(THREE[:2])
    day.tick(THREE[:2], count=2)
    day.change()
    newest = day.change()
    words = ("defragment", "--compact") if command == "defragment" else ("ctl", "compaction", newest)
    said = day.hosts.type(*words, "--endpoints", day.etcd.endpoint, host=host)
    assert (said.status, "warning" in said.err) == (0, False)
    with pytest.raises(errors.RevisionCompacted):
        day.client.kv.range(b"/counter", revision=newest - 1)
    day.change()
    day.hosts.timer("cp1")
    day.hosts.timer("cp2")
    day.require_every_revision()
    assert len(day.hosts.backups(extra=True)) == (host == "cp1")


def test_the_compaction_of_a_repair_saves_the_changes_too(day: Day) -> None:
    day.set_up()
    day.change()
    save = partial(save_before_compaction, environment=day.hosts.environment(), reporter=SilentReporter())
    Compact(day.change()).apply(
        Machine(LocalHost(day.hosts.root), LocalDisk(), SystemClock(), day.client.options, save)
    )
    day.require_every_revision()


def is_compacted(day: Day) -> bool:
    try:
        day.client.kv.range(b"/counter", revision=day.revisions[-1] - 1)
    except errors.RevisionCompacted:
        return True
    return False


def unmount(day: Day, name: str = "near") -> None:
    (day.hosts.root / name).rename(day.hosts.root / f"{name}-away")


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("command", ["defragment", "ctl compaction", "ctl check"])
def test_unsaved_changes_are_compacted_only_with_the_printed_option(
    day: Day, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(check._SCALE, "s", check._Size(2, 10))
    day.set_up()
    newest = day.change()
    words = {
        "defragment": ("defragment", "--compact"),
        "ctl compaction": ("ctl", "compaction", newest),
        "ctl check": ("ctl", "check", "datascale", "--auto-compact"),
    }[command] + ("--endpoints", day.etcd.endpoint)
    day.hosts.must(*words, "--dry-run")
    assert not day.batches()
    unmount(day)
    said = day.hosts.type(*words)
    assert said.status != 0 and "--allow-unsaved" in said.out + said.err
    assert not is_compacted(day)
    said = day.hosts.type(*words, "--allow-unsaved")
    assert said.status == 0 and "changes have not been saved to any repository" in said.err
    assert is_compacted(day)


def test_a_compaction_needs_no_option_if_one_repository_has_the_changes(day: Day) -> None:
    day.set_up(("cp1",))
    day.hosts.must("config", "add", "--to", f"far={day.hosts.root / 'far'}")
    day.tick()
    unmount(day, "far")
    said = day.hosts.type("ctl", "compaction", day.change(), "--endpoints", day.etcd.endpoint)
    assert said.status == 0 and "could not be saved to far" in said.err

    day.tick()
    unmount(day)
    day.change()
    day.hosts.must("ctl", "compaction", day.revisions[-2], "--endpoints", day.etcd.endpoint)


@pytest.mark.parametrize("shortage", ["NOSPACE alarm", "of its quota", "free disk space"])
def test_an_etcd_that_is_running_out_of_space_is_compacted_without_a_repository(
    day: Day, shortage: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    day.set_up()
    day.change()
    status = day.client.maintenance.status()
    if shortage == "NOSPACE alarm":
        day.client.maintenance.activate_alarm(status.header.member_id, AlarmType.NOSPACE)
    elif shortage == "of its quota":
        day.etcd.stop()
        day.etcd._extra_args = ("--quota-backend-bytes", str(status.database_size_bytes * 11 // 10))
        day.etcd.start()
    else:
        monkeypatch.setattr("backstay.defragment.urgency._FREE_DISK_PERCENT", 101)
    unmount(day)
    said = day.hosts.type("ctl", "compaction", day.revisions[-1], "--endpoints", day.etcd.endpoint)
    assert said.status == 0 and shortage in said.err
    assert is_compacted(day)


def test_a_compaction_takes_an_extra_backup_if_the_archive_service_has_stopped(day: Day) -> None:
    day.set_up()
    text = re.sub(r"(?m)^keep_changes.*", "", day.hosts.config.read_text())
    day.hosts.config.write_text(re.sub(r"(?m)^keep_daily.*", '\\g<0>\narchive = "7d"', text))
    day.change()
    day.hosts.must("ctl", "compaction", day.change(), "--endpoints", day.etcd.endpoint)
    day.require_every_revision()
    unmount(day)
    assert day.hosts.type("ctl", "compaction", day.change(), "--endpoints", day.etcd.endpoint).status != 0
    assert not is_compacted(day)


def test_the_compaction_of_another_etcd_with_the_same_advertised_address_stores_nothing_of_it(
    day: Day, tmp_path: Path
) -> None:
    """A container with a mapped port advertises 127.0.0.1:2379, like the etcd of its host."""
    day.set_up()
    day.change()
    advertised = ["--advertise-client-urls", day.etcd.endpoint]
    with EtcdProcess(peers.newest(), tmp_path / "other", extra_args=advertised) as other:
        other.etcdctl("put", "/other", "value")
        day.hosts.must("ctl", "compaction", 2, "--endpoints", other.endpoint)
    assert not day.hosts.backups(extra=True)
    day.hosts.timer()
    day.require_newest_state()
    assert day.hosts.must("status").startswith("OK")


def test_a_compaction_through_an_address_that_the_configuration_lacks_saves_the_changes(day: Day) -> None:
    (port,) = free_ports(1)
    second = f"http://127.0.0.1:{port}"
    day.etcd.stop()
    day.etcd._extra_args = ("--listen-client-urls", f"{day.etcd.endpoint},{second}")
    day.etcd.start()
    day.set_up()
    day.change()
    day.hosts.must("ctl", "compaction", day.change(), "--endpoints", second)
    day.require_every_revision()


def test_a_compaction_begins_no_backup_to_a_storage_that_has_not_answered(
    day: Day, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a share that hangs, that backup would hold up the repair of a full etcd for an hour."""
    day.set_up(THREE[:2])
    day.tick(THREE[:2], count=2)
    day.change()
    attempts: list[object] = []
    monkeypatch.setattr(timer_archive.TimerArchive, "_back_up", lambda _, copies, *rest: attempts.append(copies))
    (day.hosts.root / "near").rename(day.hosts.root / "away")
    said = day.hosts.type("defragment", "--compact", "--allow-unsaved", "--endpoints", day.etcd.endpoint)
    assert (said.status, attempts) == (0, [])
    assert "could not be saved to near" in said.err
