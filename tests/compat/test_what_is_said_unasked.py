"""What the timer, its alerts and `status` say in accidents and in ordinary life, on real etcd. The referee judges it."""

import contextlib
import json
import os
import re
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.agent import outage
from backstay.etcd import Client, ConnectionOptions
from backstay.history.break_check import BreakCheck
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess
from tests.support.harness import peers
from tests.support.incidents.full_disk import small_disk
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.referee.hearing import Referee
from tests.support.referee.timer_stage import TimerStage
from tests.support.referee.truth import Period, Speaker, Truth

THREE = ("cp1", "cp2", "cp3")
UNIT_FAILED = {"SERVICE_RESULT": "exit-code", "EXIT_STATUS": "226"}
UNASKED = (Speaker.STATUS, Speaker.CONSOLE)


class Story:
    """README's set-up with its watch. `truth` is that of the present step."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess, names: Sequence[str] = ("cp1",)) -> None:
        self.hosts, self.etcd = hosts, etcd
        self.write(10)
        hosts.set_up(["--endpoints", etcd.endpoint], names, watches=True)
        self.stage = TimerStage(hosts, names)
        self.referee = Referee(self.stage)
        self.truth = Truth(hosts=names, serving=names, backups_work=True, has_lost_data=False)

    def write(self, count: int = 1) -> None:
        with Client(ConnectionOptions.of([self.etcd.endpoint])) as client:
            for number in range(count):
                client.kv.put(b"/lasting/%d" % number, os.urandom(8).hex().encode())

    def know(self, **facts: object) -> None:
        self.truth = replace(self.truth, **facts)

    def hear(self, *, runs_timer: bool = True) -> list[str]:
        """One run on each host, and all screens. Returns the alerts."""
        heard = self.referee.hear(self.truth, self.stage.running, UNASKED, runs_timer=runs_timer)
        return [said.text for said in heard if said.speaker in (Speaker.ALERT, Speaker.END_OF_ALERT)]

    def live(self, minutes: int, *, writes: bool = True) -> list[str]:
        """Let the timers run, and judge only their alerts."""
        alerts = []
        for _ in range(minutes // 2):
            if writes:
                self.write()
            alerts += [said.text for said in self.referee.hear(self.truth, (), ())]
        return alerts

    def status(self, host: str = "cp1") -> str:
        return self.stage.type(host, "backstay status")

    def fail_unit(self) -> None:
        """systemd cannot start a run, and starts the unit of OnFailure= instead."""
        self.hosts.wait(minutes=2)
        self.hosts.variables |= UNIT_FAILED
        self.stage.type("cp1", " ".join(["backstay", *self.hosts.command_of_timer("cp1"), "--unit-failed"]))
        for name in UNIT_FAILED:
            del self.hosts.variables[name]

    def edit(self, old: str, new: str) -> None:
        """Change backstay.toml, at the time of the hosts."""
        text, count = re.subn(old, new, self.hosts.config.read_text())
        assert count
        self.hosts.config.write_text(text)
        os.utime(self.hosts.config, (self.hosts.now().timestamp(),) * 2)

    @contextlib.contextmanager
    def share_away(self) -> Iterator[None]:
        near, aside = self.hosts.root / "near", self.hosts.root / "unmounted"
        near.rename(aside)
        near.mkdir()
        yield
        aside.replace(near)

    def empty_etcd(self) -> None:
        self.etcd.kill()
        shutil.rmtree(self.etcd.data_dir)
        self.etcd.start()


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TimerHosts]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    monkeypatch.setattr("socket.gethostname", lambda: "cp1")
    with timer_hosts(tmp_path / "hosts") as made:
        yield made


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[EtcdProcess]:
    with EtcdProcess(peers.newest(), tmp_path / "etcd") as process:
        yield process


@pytest.fixture
def story(hosts: TimerHosts, etcd: EtcdProcess) -> Story:
    return Story(hosts, etcd)


@pytest.fixture
def members(tmp_path: Path) -> Iterator[list[EtcdProcess]]:
    with EtcdCluster(peers.newest(), tmp_path / "etcd") as cluster:
        yield list(cluster.members.values())


def subjects(alerts: Sequence[str]) -> list[str]:
    return [alert.partition("\n")[0] for alert in alerts]


# --- OK only if etcd has answered ---


@pytest.mark.extended
def test_a_dead_etcd_is_not_ok_after_one_run_and_is_told_once_in_the_third(story: Story) -> None:
    assert story.hear() == []
    story.etcd.kill()
    story.know(serving=())
    assert (story.hear(), story.hear()) == ([], [])
    assert story.status().startswith("ETCD: ")
    (alert,) = story.hear()
    assert "Connection refused" in alert
    assert story.live(70, writes=False) == []
    story.etcd.start()
    story.know(serving=("cp1",))
    assert subjects(story.hear()) == ["The etcd problem in cluster etcd is resolved"]
    assert story.status().startswith("OK")


def test_an_etcd_whose_certificates_are_gone_with_it_is_told_in_the_third_run(story: Story) -> None:
    story.edit(r"(?m)^\[clusters.etcd\]\n", rf'\g<0>cacert = "{story.hosts.root}/gone.crt"\n')
    story.etcd.kill()
    story.know(serving=())
    assert [len(story.hear()) for _ in range(4)] == [0, 0, 1, 0]


def test_the_runs_around_a_reboot_are_no_outage(story: Story, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    boot = tmp_path / "boot_id"
    monkeypatch.setattr(outage, "boot_id", boot.read_text)
    story.etcd.kill()
    story.know(serving=())
    for boot_id in ("before", "after", "after"):
        boot.write_text(boot_id)
        assert story.hear() == []
    story.etcd.start()
    story.know(serving=("cp1",))
    assert story.hear() == []


@pytest.mark.extended
def test_one_member_of_three_may_be_away_for_15_minutes(hosts: TimerHosts, members: list[EtcdProcess]) -> None:
    story = Story(hosts, members[0])
    members[0].kill()
    story.know(serving=())
    assert story.hear() == []
    assert story.live(14, writes=False) == []
    assert len(story.live(4, writes=False)) == 1


def test_three_members_without_a_quorum_are_told_in_the_third_run(
    hosts: TimerHosts, members: list[EtcdProcess]
) -> None:
    story = Story(hosts, members[0])
    for member in members[:2]:
        member.kill()
    with Client(ConnectionOptions.of([members[2].endpoint])) as client:
        assert wait_until(lambda: not client.maintenance.status().leader, SystemClock(), timeout=60)
    story.know(serving=())
    assert [len(story.live(2, writes=False)) for _ in range(5)] == [0, 0, 1, 0, 0]


def test_without_the_watch_a_dead_etcd_is_still_not_ok(story: Story) -> None:
    story.hosts.configure("watch = false")
    story.etcd.kill()
    story.know(serving=())
    assert [story.hear() for _ in range(4)] == [[]] * 4
    story.etcd.start()
    story.know(serving=("cp1",))
    assert story.hear() == []
    assert story.status().startswith("OK")


def test_another_machine_learns_of_an_outage_and_of_its_end(story: Story) -> None:
    story.etcd.kill()
    story.know(serving=())
    story.live(6, writes=False)
    assert story.status("laptop").startswith("ETCD: cp1 found no healthy etcd member")
    story.etcd.start()
    story.know(serving=("cp1",))
    story.live(2)
    assert story.status("laptop").startswith("OK")


# --- an alert ends only on proof ---


def test_only_a_backup_ends_the_alert_about_a_failed_unit(story: Story) -> None:
    story.etcd.kill()
    story.fail_unit()
    story.know(serving=(), backups_work=False)
    (alert,) = story.hear(runs_timer=False)
    assert "could not set up the unit's sandbox" in alert
    assert subjects(story.live(8, writes=False)) == ["etcd health check failed for cluster etcd"]
    story.etcd.start()
    story.know(serving=("cp1",), backups_work=True)
    before = len(story.hosts.backups(extra=False))
    assert "Backups of etcd are succeeding again" in subjects(story.hear())
    assert len(story.hosts.backups(extra=False)) == before + 1


def test_a_unit_that_fails_after_each_backup_causes_one_backup_an_hour(story: Story) -> None:
    before = len(story.hosts.backups(extra=False))
    for _ in range(5):
        story.fail_unit()
        story.live(2)
    assert len(story.hosts.backups(extra=False)) == before + 1
    story.hosts.wait(minutes=50)
    assert subjects(story.live(2)) == ["Backups of etcd are succeeding again"]


def test_an_alert_that_a_setting_ends_claims_no_cure(story: Story) -> None:
    story.etcd.kill()
    story.know(serving=())
    assert len(story.live(6, writes=False)) == 1
    story.hosts.configure("watch = false")
    assert subjects(story.hear()) == ["An alert for etcd was cleared by a configuration change"]


# --- a full disk ---


@pytest.mark.extended
def test_a_full_disk_silences_nothing(hosts: TimerHosts, etcd: EtcdProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    with small_disk(state := hosts.root / "cp1") as is_mounted:
        if not is_mounted:
            pytest.skip(f"{peers.NOT_FOUND}a disk of its own: mounting needs root")
        story = Story(hosts, etcd)
        del hosts.variables["TMPDIR"]
        monkeypatch.setattr(tempfile, "tempdir", None)
        monkeypatch.setattr(tempfile, "_candidate_tempdir_list", lambda: [str(state)])
        with (state / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(state).free)
        etcd.kill()
        story.know(serving=(), backups_work=False)
        story.fail_unit()
        alerts = story.hear(runs_timer=False)
        assert "the disk containing" in alerts[0] and "is full" in alerts[0]
        for _ in range(6):
            monkeypatch.setattr(tempfile, "tempdir", None)
            alerts += story.hear()
        assert subjects(alerts) == ["Backups of etcd are failing", "etcd health check failed for cluster etcd"]
        for line in ("backstay list", story.stage.doctor):
            monkeypatch.setattr(tempfile, "tempdir", None)
            assert "Error" not in story.stage.type("cp1", line)
        (state / "filler").unlink()
        etcd.start()
        story.know(serving=("cp1",), backups_work=True)
        assert subjects(story.hear()) == [
            "Backups of etcd are succeeding again",
            "The etcd problem in cluster etcd is resolved",
        ]
        assert story.status().startswith("OK")


# --- two minutes is a promise ---


@pytest.mark.extended
def test_an_hour_without_saved_changes_is_not_ok_and_is_told_once(story: Story) -> None:
    story.live(2)
    with story.share_away():
        assert story.live(56) == []
        story.know(backups_work=False)
        (alert,) = story.live(40)
        assert alert.startswith("etcd changes in etcd are not being archived")
    assert story.hear(runs_timer=False) == []
    assert "[changes-unsaved]" in story.status()
    story.know(backups_work=True)
    assert subjects(story.hear()) == ["etcd changes in etcd are being archived again"]
    assert story.status().startswith("OK")


def test_an_accepted_pause_is_ok_and_is_not_told(story: Story) -> None:
    story.hosts.configure('accept_warnings = ["changes-unsaved"]')
    with story.share_away():
        story.live(2)
        story.hosts.wait(hours=1)
        assert [alert for alert in story.live(4) if "changes" in alert] == []
    assert story.status().startswith("OK")


def test_a_timer_that_has_stopped_is_not_ok_after_an_hour_and_unknown_elsewhere(story: Story) -> None:
    story.live(2)
    story.hosts.wait(hours=1)
    assert story.status().startswith("WARNING: etcd: no changes have been archived since")
    elsewhere = story.hosts.type("status", host="laptop")
    assert elsewhere.status == 0
    assert elsewhere.out.startswith("The last backup is 1 h old. Run this command on the backup host")
    assert story.hear() == [], "a host that was off gets one run to catch up"


@pytest.mark.extended
def test_an_etcd_without_changes_is_ok_on_each_of_three_hosts(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    story = Story(hosts, etcd, THREE)
    story.live(4)
    for _ in range(3):
        hosts.wait(minutes=40)
        assert story.hear() == []
    assert [story.status(host)[:2] for host in THREE] == ["OK"] * 3


@pytest.mark.extended
def test_one_of_three_hosts_tells_that_no_changes_are_saved(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    story = Story(hosts, etcd, THREE)
    story.live(4)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("backstay.backups.agent.timer_archive.may_restart", lambda *_: False)
        story.write()
        with Client(ConnectionOptions.of([etcd.endpoint])) as client:
            client.kv.compact(client.kv.put(b"/lasting/0", b"").header.revision, physical=True)
        assert story.live(10) == []
        hosts.wait(hours=1)
        story.know(backups_work=False)
        assert subjects(story.live(6)) == ["etcd changes in etcd are not being archived"]
        assert "changes-unsaved" in story.status("laptop")
    story.know(backups_work=True)
    assert subjects(story.live(6)) == ["etcd changes in etcd are being archived again"]


@pytest.mark.extended
def test_two_rolling_reboots_of_three_hosts_and_a_short_absence_of_the_share_send_no_alert(
    hosts: TimerHosts, etcd: EtcdProcess
) -> None:
    story = Story(hosts, etcd, THREE)
    alerts = story.live(4)
    longest = timedelta()
    for away in (*THREE, *THREE):
        story.stage.running = [host for host in THREE if host != away]
        alerts += story.live(8)
        story.stage.running = list(THREE)
        alerts += story.live(2)
        (status,) = json.loads(hosts.type("status", "-o", "json").out)
        longest = max(longest, timedelta(seconds=status["rpo"]["now_seconds"]))
    with story.share_away():
        alerts += story.live(10)
    alerts += story.live(30) + story.hear()
    assert alerts == []
    assert longest < timedelta(minutes=45)
    assert [story.status(host)[:2] for host in THREE] == ["OK"] * 3


# --- the last state before a loss ---


@pytest.mark.extended
def test_each_loss_names_the_last_saved_state_before_it(story: Story) -> None:
    for _ in range(2):
        story.live(6)
        before = story.hosts.now()
        story.live(2)
        saved = Period(before + timedelta(minutes=2), story.hosts.now())
        story.hosts.wait(minutes=5)
        story.empty_etcd()
        story.know(has_lost_data=True, saved_before_loss=saved)
        (alert,) = story.hear()
        status = " ".join(story.status().split())
        assert (
            "The last restore point before the data loss" in alert
            and "The last restore point before the data loss" in status
        )
        assert "cluster-name-shared" not in status and "Archive:" not in status
        story.hosts.must("hold", "remove", "--reason", "intended")
        story.know(has_lost_data=None, saved_before_loss=None)
        story.write(10)
        story.hosts.must("backup")


def go_back_after_the_last_backup(story: Story, older: Path) -> None:
    """etcd loses 30 keys that only the archive has."""
    story.live(2)
    story.etcd.stop()
    shutil.copytree(story.etcd.data_dir, older)
    story.etcd.start()
    story.write(40)
    story.live(2, writes=False)
    story.hosts.wait(minutes=5)
    story.etcd.kill()
    shutil.rmtree(story.etcd.data_dir)
    shutil.copytree(older, story.etcd.data_dir)
    story.etcd.start()
    story.know(has_lost_data=True)


def keys_of_the_advised_state(story: Story, file: str) -> int:
    status = " ".join(story.status().split())
    assert not status.startswith("OK")
    (time,) = re.findall(r"recover --at ([0-9T:Z-]+)", status)
    story.hosts.must("restore", "--at", time, "--to", file, "-i", story.hosts.key)
    return story.hosts.must("keys", file).count("/lasting/")


@pytest.mark.extended
@pytest.mark.parametrize("first", ["idle run", "run with a backup", "backup by hand", "backup after many writes"])
def test_an_etcd_that_goes_back_to_a_state_after_the_last_backup_is_not_ok(
    story: Story, tmp_path: Path, first: str
) -> None:
    go_back_after_the_last_backup(story, tmp_path / "older")
    if first == "run with a backup":
        story.hosts.wait(days=1)
    if first == "backup after many writes":
        for _ in range(10):
            story.write(5)
    if first.startswith("backup"):
        story.hosts.type("backup")

    alerts = story.live(6)
    assert ["etcd was rolled back" in alert for alert in alerts if "Data loss detected" in alert] == [True], alerts
    assert keys_of_the_advised_state(story, "before.db") == 40


@pytest.mark.extended
@pytest.mark.parametrize("first", ["cp1", "cp3"])
def test_every_host_reports_lost_changes_whichever_makes_the_next_backup(
    hosts: TimerHosts, etcd: EtcdProcess, tmp_path: Path, first: str
) -> None:
    story = Story(hosts, etcd, THREE)
    story.edit(r"(?m)^keep_changes = .*", 'keep_changes = "1d"')
    story.edit(r"(?m)^keep_daily = .*", "keep_daily = 2")
    go_back_after_the_last_backup(story, tmp_path / "older")
    hosts.type("backup", host=first)
    for _ in range(3):
        for host in THREE:
            hosts.type("run", "--once", host=host)
        hosts.wait(minutes=2)
    assert all("etcd was rolled back" in story.status(host) for host in THREE)
    assert keys_of_the_advised_state(story, "before.db") == 40

    for host in THREE * 2:
        hosts.wait(days=3)
        story.write()
        hosts.type("run", "--once", host=host)
    assert keys_of_the_advised_state(story, "later.db") == 40


@pytest.mark.extended
def test_a_run_that_is_killed_before_it_holds_the_lost_changes_leaves_that_to_the_next(
    story: Story, tmp_path: Path
) -> None:
    go_back_after_the_last_backup(story, tmp_path / "older")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BreakCheck, "finish", lambda *_: False)
        story.hosts.type("backup")
    for _ in range(2):
        story.hosts.type("backup")
    assert keys_of_the_advised_state(story, "before.db") == 40


@pytest.mark.extended
def test_lost_changes_are_kept_and_reported_until_a_person_gives_them_up(story: Story, tmp_path: Path) -> None:
    story.edit(r"(?m)^keep_changes = .*", 'keep_changes = "1d"')
    story.edit(r"(?m)^keep_daily = .*", "keep_daily = 2")
    go_back_after_the_last_backup(story, tmp_path / "older")
    story.live(2)
    for _ in range(8):
        story.hosts.wait(days=2)
        story.write()
        story.hosts.type("run", "--once")
    assert keys_of_the_advised_state(story, "before.db") == 40

    story.hosts.must("hold", "remove", "--reason", "intended")
    story.know(has_lost_data=None)
    story.hosts.must("backup")
    story.live(4)
    assert not re.search(r"rolled back|has reverted", story.status())


# --- the promise of its time ---


@pytest.mark.extended
def test_a_shorter_schedule_makes_no_outage(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    story = Story(hosts, etcd, THREE)
    for _ in range(4):
        hosts.wait(hours=2)
        story.live(2)
    story.edit(r"(?m)^schedule = .*", 'schedule = "*/15 * * * *"')
    assert story.status().startswith("OK")
    assert story.live(20) + story.hear() == []
    report = json.loads(hosts.must("report", "-o", "json"))[0]
    assert [event["kind"] for event in report["events"] if event["kind"] != "unknown"] == ["new-promise"]


def test_a_shorter_schedule_that_no_run_follows_is_late_by_its_own_limit(story: Story) -> None:
    story.edit(r"(?m)^keep_changes.*", "")
    story.hosts.wait(hours=5)
    story.edit(r"(?m)^schedule = .*", 'schedule = "*/15 * * * *"')
    story.hosts.wait(hours=2)
    assert "[rpo-breached]" in story.status()


# --- what this machine cannot see ---


@pytest.mark.extended
def test_a_disk_of_another_host_is_unknown_and_its_recorded_trouble_is_shown(story: Story, tmp_path: Path) -> None:
    hosts = story.hosts
    hosts.must("config", "add", "--to", f"own={hosts.root / 'own'}")
    hosts.must("run", "--now")
    (hosts.root / "own").rename(tmp_path / "not-here")
    elsewhere = hosts.type("status", host="laptop")
    assert (elsewhere.status, elsewhere.out[:2]) == (0, "OK")
    assert re.search(r"own +not on this machine", elsewhere.out)
    assert hosts.type("status").status == 3, "its host must not take it for another host's disk"
    hosts.type("run", "--now")
    assert hosts.type("status", host="laptop").status == 3


def test_a_host_that_backs_up_by_hand_is_told_that_its_other_directory_has_no_backup(
    hosts: TimerHosts, etcd: EtcdProcess
) -> None:
    files = hosts.root / "files"
    files.mkdir()
    targets = ("--to", f"near={hosts.root / 'near'}", "--to", f"files={files}")
    hosts.must("config", "init", "--endpoints", etcd.endpoint, *targets)
    hosts.must("backup", "near")
    said = hosts.type("status")
    assert (said.status, "not on this machine" in said.out) == (3, False), said.out


def test_the_first_backups_of_three_hosts_raise_no_suspicion(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    Story(hosts, etcd, THREE)
    said = hosts.type("list")
    assert "lost its state" not in said.out + said.err


def test_an_alert_does_not_repeat_the_usual_files(story: Story, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("backstay.runtime.machine.system_configuration", lambda: story.hosts.config)
    monkeypatch.setattr("backstay.runtime.machine.system_state", lambda: story.hosts.root / "cp1")
    story.fail_unit()
    (alert,) = story.referee.new_alerts()
    assert alert.text.rstrip().endswith("backstay status --cluster etcd")


# --- the referee itself ---


def planted_sentences(now: datetime) -> dict[str, tuple[Speaker, str]]:
    """Each is false in the story below: etcd on cp1 was emptied and is dead now, cp2 serves, and `shop` was deleted."""
    hour_ago = f"{now - timedelta(hours=1):%H:%M}"
    loss = "WARNING: etcd was wiped or restored between 01:00 and 01:02 UTC."
    return {
        "`OK`": (Speaker.STATUS, "OK: the last backup is 3 min old."),
        "`No problems found`": (Speaker.DOCTOR, "OK:    No problems found."),
        "work again": (
            Speaker.END_OF_ALERT,
            "Backups of etcd are succeeding again\nThe last run on cp1 saved everything.",
        ),
        "[all good]": (Speaker.CONSOLE, '<div class="verdict head good"><h1>The backup is verified</h1></div>'),
        "last saved state": (Speaker.STATUS, f"{loss}\n  The backup from {hour_ago} contains the data and is on hold."),
        "was not deleted at": (Speaker.LOST, f"DELETED: namespace shop (3 objects), today at {hour_ago} UTC."),
        "cp2 serves": (Speaker.ALERT, "Attention\nOn cp1:\nAn etcd member is not responding (member cp2: no answer)"),
        "no disk is full": (Speaker.ALERT, "Attention\nOn cp1:\nThe etcd data disk is full, which causes etcd to stop"),
        "refuses": (Speaker.STATUS, "WARNING: a backup is late\nNEXT: run `sudo backstay verify nowhere`"),
        "same screen": (Speaker.DOCTOR, "CAUSE: unknown\nNEXT:  sudo backstay doctor"),
    }


class PlantingStage(TimerStage):
    """One of those that speak says `text` instead of its own."""

    planted: tuple[Speaker, str] | None = None

    def run_timer(self) -> None:
        super().run_timer()
        if self.planted and self.planted[0] in (Speaker.ALERT, Speaker.END_OF_ALERT):
            state = "failing" if self.planted[0] is Speaker.ALERT else "ok"
            self._hosts.alerts.append({"text": self.planted[1], "state": state})

    def type(self, host: str, line: str) -> str:
        lines = {
            Speaker.STATUS: "sudo backstay status",
            Speaker.DOCTOR: self.doctor,
            Speaker.LOST: "sudo backstay kube lost",
        }
        if self.planted and lines.get(self.planted[0]) == line:
            return self.planted[1]
        return super().type(host, line)

    def console_page(self, host: str) -> str:
        return self.planted[1] if self.planted and self.planted[0] is Speaker.CONSOLE else super().console_page(host)


@pytest.mark.extended
def test_the_referee_finds_each_of_ten_planted_sentences_and_no_other(story: Story) -> None:
    hosts = story.hosts
    with Client(ConnectionOptions.of([story.etcd.endpoint])) as client:
        cluster = Namespaces(client, hosts.now)
        for name in ("kube-system", "shop", *(f"team-{number}" for number in range(9))):
            cluster.create(name, days_ago=30)
        hosts.must("backup")
        story.live(2)
        began = hosts.now()
        cluster.delete("shop")
    story.live(2)
    period = Period(began, hosts.now())
    story.empty_etcd()
    story.know(has_lost_data=True, serving=("cp1",))
    story.live(2)
    story.etcd.kill()
    story.know(
        hosts=("cp1", "cp2"), serving=("cp2",), full_disks=(), saved_before_loss=period, deleted={"shop": period}
    )
    stage = PlantingStage(hosts)
    for fault, planted in {"": None, **planted_sentences(hosts.now())}.items():
        referee = Referee(stage, collects=True)
        referee.new_alerts()
        stage.planted = planted
        referee.hear(story.truth, ["cp1"])
        assert any(fault in found for found in referee.faults) if planted else not referee.faults, referee.faults


def test_the_referee_finds_an_error_after_a_job_that_has_succeeded(hosts: TimerHosts) -> None:
    referee = Referee(TimerStage(hosts), collects=True)
    referee.check_job("backstay kube restore", "1 object restored.\n")
    referee.check_job("backstay kube restore", "1 object restored.\nError: 1 object was changed\n")
    assert referee.faults == ["`backstay kube restore` has succeeded, but says: Error: 1 object was changed"]
