"""The orders that matter among the phases of a run. Each test looks at the host in the middle of a real run."""

import json
import signal
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay import errors
from backstay.backups.agent.alerts import BACKUPS, CHECKS, ETCD, MAINTENANCE, Topic, open_problems
from backstay.backups.agent.journal import RunJournal
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.cli.app import run
from backstay.daemon.etcd_watch import EtcdWatch
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.runtime.signals import Terminated, raise_interruption
from tests.support.backups.snapshot_saves import content_of
from tests.support.etcd.fake_member import FakeMember

READ = "daemon.agent_run.read_cluster"
DRILL = "backups.agent.own_maintenance._maintain_copy"
VERDICT = "daemon.verdict.RunVerdict.renew"
WATCH = "daemon.etcd_watch.EtcdWatch.keep"
CONFIGURATION = """
state_dir = "{root}/state"
alert = "ops@example.org"
repositories.near.location = "{root}/near"
repositories.missing.location = "{root}/missing"
tiers.own = {{like = "production"}}

[clusters.eu]
endpoints = ["http://{endpoint}"]
tier = "own"
repositories = ["near"]
maintain = true
"""


class Host:
    """A host whose alerts and heartbeats end in lists."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self.journal = RunJournal(root / "state", "eu", LocalDisk())
        self.alerts: list[str] = []
        self.heartbeats: list[list[str]] = []
        self._monkeypatch = monkeypatch
        self.replace("backups.agent.alerts.send", lambda _, message, __: self.alerts.append(message.name))
        self.replace("backups.agent.turns.Turns.put_heartbeats", lambda *given, **_: self.heartbeats.append(given[2]))
        self.replace("daemon.base_run.etcd_for_drills", lambda *_: None)
        self.replace(WATCH, lambda *_, **__: None)

    def replace(self, name: str, function: Callable[..., object]) -> None:
        self._monkeypatch.setattr(f"backstay.{name}", function)

    def fail_at(self, name: str, failure: BaseException) -> None:
        def fail(*_: object, **__: object) -> None:
            raise failure

        self.replace(name, fail)

    def edit(self, old: str, new: str) -> None:
        file = self.root / "backstay.toml"
        file.write_text(file.read_text().replace(old, new))

    def type(self, *words: object) -> int:
        return run([*map(str, words)], {"BACKSTAY_CONFIG": str(self.root / "backstay.toml"), "TMPDIR": str(self.root)})

    def run(self, *words: object) -> int:
        return self.type("run", "--once", "--metrics-file", self.root / "metrics.prom", *words)

    def problems(self, topic: Topic) -> list[str]:
        return [problem.code for problem in open_problems(self.root / "state", "eu", (topic,))]

    @property
    def metrics(self) -> str:
        return (self.root / "metrics.prom").read_text()

    @property
    def has_backup(self) -> bool:
        return self.journal.load().of("near").last_good is not None


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    host = Host(tmp_path, monkeypatch)
    with FakeMember(content_of("3.6.16")) as member:
        text = CONFIGURATION.format(root=tmp_path, endpoint=member.endpoint.removeprefix("http://"))
        (tmp_path / "backstay.toml").write_text(text)
        assert host.type("init", "near", "--new-identity", tmp_path / "key", "--recovery-kit", tmp_path / "kit") == 0
        yield host


def test_people_and_other_hosts_know_about_the_backups_before_a_drill_begins(host: Host) -> None:
    host.edit('["near"]', '["near", "missing"]')
    host.fail_at(DRILL, Terminated())
    host.run()
    assert host.has_backup
    assert host.alerts == [BACKUPS.name]
    ((alert,),) = host.heartbeats
    assert alert.startswith(f"{BACKUPS.name} missing")


def test_a_run_that_is_killed_in_its_drill_has_not_failed_to_back_up(host: Host) -> None:
    host.fail_at(DRILL, Terminated())
    host.run()
    host.run()
    assert host.alerts == [CHECKS.name]


def test_a_failed_check_is_told_before_the_verdict_and_reaches_the_other_hosts(host: Host) -> None:
    told_before: list[str] = []
    host.replace(
        "backups.agent.run_problems.of_checks", lambda _: ProblemSet.of([Problem(code="drill-failed", evidence="")])
    )
    host.replace(VERDICT, lambda *_: told_before.extend(host.alerts))
    host.run()
    assert told_before == [CHECKS.name]
    assert host.heartbeats == [[], [f"{CHECKS.name} drill-failed"]]


def test_an_alert_of_the_verdict_reaches_the_other_hosts(host: Host) -> None:
    trouble = ProblemSet.of([Problem(code="drill-overdue", evidence="")])
    host.replace("backups.agent.run_problems.of_verdict", lambda *_: trouble)
    host.run()
    assert host.heartbeats == [[], ["BackstayNeedsAttention drill-overdue"]]


def test_a_run_without_a_trouble_sends_one_heartbeat_and_no_alert(host: Host) -> None:
    host.replace(VERDICT, lambda *_: None)
    assert host.run() == 0
    assert (host.heartbeats, host.alerts) == ([[]], [])


def test_a_killed_run_is_reported_although_the_next_one_is_killed_at_the_same_step(host: Host) -> None:
    host.fail_at(READ, Terminated())
    host.run()
    assert host.alerts == []
    host.run("--now")
    assert host.problems(BACKUPS) == ["run-killed"]
    assert host.alerts == [BACKUPS.name]
    assert 'code="run-killed"' in host.metrics


@pytest.mark.parametrize(
    ("number", "is_killed"), [(signal.SIGTERM, True), (signal.SIGINT, False), (signal.SIGHUP, False)]
)
def test_only_sigterm_leaves_a_killed_run(host: Host, number: int, is_killed: bool) -> None:
    host.replace(READ, lambda *_, **__: raise_interruption(number, None))
    host.run()
    assert (host.journal.unfinished_attempt("agent") is not None) == is_killed


def test_a_run_that_is_killed_during_its_verdict_has_done_its_work(host: Host) -> None:
    host.edit("maintain = true", "")
    host.fail_at(VERDICT, Terminated())
    host.run()
    assert host.journal.unfinished_attempt("agent") is None


def test_a_verdict_that_fails_is_only_a_warning(host: Host) -> None:
    host.fail_at(VERDICT, errors.StorageUnreachable("it is gone"))
    assert host.run() == 3
    assert host.has_backup


def test_the_archive_of_a_service_starts_after_the_backup(host: Host) -> None:
    host.edit('"production"', '"production", archive = "1d"')
    host.fail_at("daemon.archive_threads.Archives.keep", Terminated())
    assert host.type("run") == 0
    assert host.has_backup


def test_etcd_is_watched_after_the_result_without_the_lock_and_before_the_metrics(
    host: Host, capsys: pytest.CaptureFixture[str]
) -> None:
    def watch(watch: EtcdWatch, *_: object, **__: object) -> None:
        with host.journal.lock():
            assert "saved to" in capsys.readouterr().out
        watch.alerts.send(ETCD, ProblemSet.of([Problem(code="disk-filling", evidence="")]))

    host.replace(WATCH, watch)
    assert host.run() == 0
    assert 'code="disk-filling"' in host.metrics


def test_an_error_that_ends_a_run_is_in_its_alert_and_its_metrics(host: Host) -> None:
    assert host.run("--signing-key", host.root / "missing.key") == 7
    assert host.alerts == [BACKUPS.name]
    assert 'code="signing-key-invalid"' in host.metrics


def test_a_second_agent_leaves_in_silence_but_a_maintainer_works_and_makes_no_backup(host: Host) -> None:
    with host.journal.lock():
        assert host.run() == 75
        assert not (host.root / "metrics.prom").exists()
        assert host.run("--identity", host.root / "key") == 0
    assert (host.alerts, host.has_backup) == ([], False)


def test_a_run_remembers_everything_although_a_later_release_has_added_fields(host: Host) -> None:
    host.edit('["near"]', '["near", "missing"]')
    host.run()
    before = (host.journal.load(), host.problems(BACKUPS))
    paths = StateDirectory(host.root / "state").cluster("eu")

    def add_field(fields: dict[str, Any]) -> dict[str, Any]:
        return {**fields, "later": 1} if fields.keys() & {"format", "runs", "codes", "code"} else fields

    for file in (paths.alert("agent"), *paths.path.glob("runs-*")):
        file.write_text(json.dumps(json.loads(file.read_text(), object_hook=add_field)))
    assert (host.journal.load(), host.problems(BACKUPS)) == before


@pytest.mark.parametrize("is_requested", [False, True])
def test_killed_runs_wait_longer_each_time_but_a_new_request_does_not(host: Host, is_requested: bool) -> None:
    start = datetime.now(UTC)
    read = mock.Mock(side_effect=Terminated)
    host.replace(READ, read)
    host.replace(VERDICT, lambda *_: None)

    def is_tried(minute: int) -> bool:
        host.replace("runtime.clock.SystemClock.now", lambda _: start + timedelta(minutes=minute))
        read.reset_mock()
        host.run()
        return read.called

    if is_requested:
        host.journal.request()
    assert list(filter(is_tried, range(10))) == [0, 1, 2, 4, 8]
    host.journal.request()
    assert is_tried(10)


def test_a_maintainer_without_room_for_its_drill_warns_and_does_the_rest(
    host: Host, capsys: pytest.CaptureFixture[str]
) -> None:
    host.run()
    capsys.readouterr()
    host.replace("backups.agent.maintainer.wants_rebuild", lambda *_: True)
    host.replace("daemon.base_run._drill_with", lambda *_: mock.Mock(side_effect=errors.TargetFull("no room")))
    assert host.run("--identity", host.root / "key") == errors.ExitStatus.WARNINGS
    assert "0 deleted, 0 B freed\n    drill not completed: no room" in capsys.readouterr().out
    assert host.problems(MAINTENANCE) == ["target-full"]


def test_a_maintainer_that_stays_waits_longer_after_each_failure(host: Host) -> None:
    pauses = []

    def sleep(_: object, seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) == 3:
            host.edit('["missing"]', '["near"]')
        if len(pauses) == 4:
            raise Terminated

    host.edit('["near"]', '["missing"]')
    host.replace("runtime.clock.SystemClock.sleep", sleep)
    host.type("run", "--identity", host.root / "key")
    assert pauses == [60, 120, 240, 60]


@pytest.mark.slow
def test_a_maintainer_that_is_killed_every_hour_works_less_and_less(host: Host) -> None:
    start = datetime.now(UTC)
    attempts = []

    def killed(*_: object, **__: object) -> None:
        attempts.append(hour)
        raise Terminated

    host.replace("daemon.maintainer_run.maintain", killed)
    host.replace("runtime.clock.SystemClock.now", lambda _: start + timedelta(hours=hour))
    for hour in range(10):  # noqa: B007
        assert host.run("--identity", host.root / "key") != errors.ExitStatus.OK
    assert attempts == [0, 1, 2, 4, 8]
    assert host.problems(MAINTENANCE) == ["run-killed"]
