"""Runs as agent: one bad place costs only itself, what is remembered survives damage, and clocks that were ahead are forgotten."""

import itertools
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay import errors
from backstay.backups.agent.destination import CheckResult, CopyState, MaintenanceResult, Stored
from backstay.backups.agent.due import plans_of
from backstay.backups.agent.journal import CopyMemory, RunJournal, RunMemory, decode, encode
from backstay.backups.agent.maintainer import maintain
from backstay.backups.agent.objectives import promised
from backstay.backups.agent.scheduler import Agent, AgentReport, CopyOutcome
from backstay.backups.create.live_snapshot import read_cluster
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.schedule import Run
from backstay.policy.three_two_one import CopyStorage
from backstay.policy.tiers import BUILT_IN
from backstay.runtime.workers import ThreadedWorkers, of_all_clusters
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from backstay.testing.clock import SteppingClock
from tests.support.backups.copy_states import sample_state
from tests.support.backups.snapshot_saves import content_of
from tests.support.backups.workers import SequentialWorkers
from tests.support.etcd.fake_member import FakeMember

NOW = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
PROMISE = promised("prod", "fra", BUILT_IN["critical"])
PLACE = CopyStorage("disk", "fra", object_store=False, plain=False)


@dataclass
class FakeCopy:
    """A copy that does what a test wants."""

    name: str
    place: CopyStorage = PLACE
    opening: Callable[[], None] = lambda: None
    storing: Callable[[], None] = lambda: None
    caring: Callable[[], CheckResult] = CheckResult
    stored: list[datetime] = field(default_factory=list)

    @contextmanager
    def open(self) -> Iterator[FakeCopy]:
        self.opening()
        yield self

    def newest(self, now: datetime) -> datetime | None:
        return self.stored[-1] if self.stored else None

    def store(self, source: None, taken: datetime) -> Stored:
        self.storing()
        self.stored.append(taken)
        return Stored("point", 1)

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        return self.caring()

    def state(self, now: datetime) -> CopyState:
        return sample_state("point", self.newest(now), None, None)


def fails(kind: errors.ErrorKind) -> Callable[[], None]:
    def fail() -> None:
        raise errors.error_class(kind.code)("it fails")

    return fail


@contextmanager
def source() -> Iterator[None]:
    yield


def once(*copies: FakeCopy, memory: RunMemory | None = None, clock: SteppingClock | None = None) -> AgentReport:
    agent = Agent(PROMISE, copies, source, clock=clock or SteppingClock(), workers=SequentialWorkers())
    return agent.run(memory or RunMemory())


@pytest.mark.parametrize(
    ("problems", "status"),
    [
        ({}, ExitStatus.OK),
        ({"far": errors.StorageUnreachable.kind}, ExitStatus.WARNINGS),
        ({"near": errors.StorageFull.kind, "far": errors.StorageUnreachable.kind}, ExitStatus.STORAGE),
        ({"far": errors.RepositoryRolledBack.kind}, ExitStatus.TAMPERED),
        ({"near": errors.SigningKeyInvalid.kind, "far": errors.SigningKeyInvalid.kind}, ExitStatus.KEY_OR_PERMISSION),
    ],
)
def test_the_exit_status_is_the_worst_and_one_dead_copy_is_a_warning(
    problems: dict[str, errors.ErrorKind], status: ExitStatus
) -> None:
    copies = [
        FakeCopy(name, storing=fails(problems[name]) if name in problems else lambda: None) for name in ("near", "far")
    ]
    report = once(*copies)
    assert report.exit_status is status
    assert [len(copy.stored) for copy in copies] == [int(copy.name not in problems) for copy in copies]


def test_a_host_relies_on_backups_of_other_hosts_for_at_most_a_day() -> None:
    """Otherwise the stolen key of one host could keep all other hosts from backing up."""
    own: list[datetime] = []
    clock, memory = SteppingClock(NOW), RunMemory()
    fake_copy = FakeCopy("near", storing=lambda: own.append(clock.now()))
    for _ in range(3 * 24 * 12):
        clock.sleep(300)
        fake_copy.stored.append(clock.now() - timedelta(seconds=20))  # another host is always a little faster
        memory = decode(encode(once(fake_copy, memory=memory, clock=clock).memory))
    assert 2 <= len(own) <= 4
    assert all(after - before <= timedelta(hours=25) for before, after in itertools.pairwise((NOW, *own)))


def test_a_new_host_makes_a_backup_at_once_even_if_other_hosts_have() -> None:
    own: list[datetime] = []
    clock, memory = SteppingClock(NOW), RunMemory()
    fake_copy = FakeCopy("near", storing=lambda: own.append(clock.now()))
    while clock.now() < NOW + 2 * PROMISE.interval:
        fake_copy.stored.append(clock.now() - timedelta(seconds=20))
        memory = decode(encode(once(fake_copy, memory=memory, clock=clock).memory))
        assert memory.of("near").is_elsewhere == (not own)
        clock.sleep(60)
    assert len(own) == 1


def test_a_defect_in_one_copy_costs_only_that_one() -> None:
    def defect() -> None:
        raise ZeroDivisionError("a defect")

    near, far = FakeCopy("near", storing=defect), FakeCopy("far")
    report = once(near, far)
    assert (report.exit_status, len(far.stored)) == (ExitStatus.WARNINGS, 1)
    assert report.outcomes[0].failure is not None
    assert isinstance(report.outcomes[0].failure, errors.Unexpected)


class _Kept:
    """A copy for a maintainer: it works, or has a defect."""

    def __init__(self, name: str) -> None:
        self.name = name

    @contextmanager
    def open_for_maintenance(self) -> Iterator[Any]:
        if self.name == "defective":
            raise RuntimeError("nobody thought of this")
        yield self

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        return MaintenanceResult(CheckResult(), 0, 0, 0)


def test_a_defect_in_one_copy_does_not_keep_the_others_from_their_maintenance() -> None:
    promise = PROMISE
    report = maintain(promise, [_Kept("defective"), _Kept("well")], RunMemory(), clock=SteppingClock())
    failed, well = report.outcomes
    assert failed.failure is not None and isinstance(failed.failure, errors.Unexpected)
    assert well.result is not None


def test_a_defect_while_the_cluster_is_read_is_remembered_as_a_failure() -> None:
    @contextmanager
    def broken() -> Iterator[None]:
        raise ZeroDivisionError("a defect")
        yield

    report = Agent(PROMISE, [FakeCopy("near")], broken, clock=SteppingClock(), workers=SequentialWorkers()).run(
        RunMemory()
    )
    assert report.exit_status is ExitStatus.ERROR
    assert report.memory.source_problem == report.memory.of("near").problem == "unexpected"


def test_an_unreachable_copy_does_not_cause_a_snapshot() -> None:
    reads: list[int] = []

    @contextmanager
    def counted() -> Iterator[None]:
        reads.append(1)
        yield

    copies = [FakeCopy(name, opening=fails(errors.StorageUnreachable.kind)) for name in ("near", "far")]
    report = Agent(PROMISE, copies, counted, clock=SteppingClock(), workers=SequentialWorkers()).run(RunMemory())
    assert (report.exit_status, reads) == (ExitStatus.STORAGE, [])


def test_several_hosts_that_run_for_one_cluster_share_the_work() -> None:
    clock, reads = SteppingClock(), list[datetime]()

    @contextmanager
    def counted() -> Iterator[None]:
        reads.append(clock.now())
        yield

    fake_copies = [FakeCopy("near"), FakeCopy("far")]
    hosts = [Agent(PROMISE, fake_copies, counted, clock=clock, workers=SequentialWorkers()) for _ in range(3)]
    memories = [RunMemory()] * 3
    for _ in range(120):
        for number, host in enumerate(hosts):
            report = host.run(memories[number])
            memories[number] = report.memory
            clock.sleep(2)
        clock.sleep(54)
    firsts = len(hosts) - 1  # each host makes a first one itself
    assert len(reads) == pytest.approx(120 * MINUTE / PROMISE.interval + firsts, abs=2)
    gaps = [after - before for before, after in itertools.pairwise(reads)]
    assert max(gaps) <= PROMISE.rpo


def test_verification_that_fails_does_not_undo_the_point() -> None:
    def fail() -> CheckResult:
        raise errors.StorageUnreachable("it fails")

    report = once(FakeCopy("near", caring=fail))
    assert report.exit_status is ExitStatus.WARNINGS
    assert report.memory.of("near").last_good is not None
    assert report.memory.of("near").checked is None


def test_a_point_counts_although_the_care_for_older_ones_takes_longer_than_anybody_waits() -> None:
    class Impatient(SequentialWorkers):
        def work(self, jobs: Mapping[str, Callable[[], Any]], seconds: float) -> Mapping[str, Any]:
            done = super().work(jobs, seconds)
            late = errors.CopyLate("nobody waited for its end")
            return {name: late if isinstance(each, CopyOutcome) else each for name, each in done.items()}

    report = Agent(PROMISE, [FakeCopy("near")], source, clock=SteppingClock(), workers=Impatient()).run(RunMemory())
    (outcome,) = report.outcomes
    assert outcome.stored is not None and outcome.failure is None
    assert outcome.check_failure is not None and isinstance(outcome.check_failure, errors.CopyLate)
    assert report.exit_status is ExitStatus.WARNINGS
    assert not report.memory.of("near").failures


def test_a_cluster_that_waits_does_not_delay_the_next_and_the_order_stays() -> None:
    over = threading.Event()
    assert of_all_clusters([lambda: over.wait(60), lambda: "second", over.set]) == [True, "second", None]


def test_a_copy_that_hangs_is_left_behind() -> None:
    over = threading.Event()
    outcome = ThreadedWorkers().work({"slow": lambda: over.wait(60), "fast": lambda: True}, 0.05)
    over.set()
    assert outcome["fast"] is True
    assert isinstance(outcome["slow"], errors.BackstayError)
    assert outcome["slow"].kind is errors.CopyLate.kind


def test_a_slow_copy_does_not_make_the_others_look_slow() -> None:
    """The duration of a copy decides how early it starts, so a shared duration makes all backups more frequent."""
    clock = SteppingClock()
    report = once(FakeCopy("near"), FakeCopy("far", storing=lambda: clock.sleep(400)), clock=clock)
    plans = plans_of(PROMISE, report.memory.copies, clock.now())
    assert plans["near"].start - report.started == PROMISE.interval
    assert plans["far"].start - report.started < PROMISE.interval


def test_a_copy_is_tried_again_soon_and_rarer_while_others_are_fresh() -> None:
    bad = CopyMemory().after(Run(NOW, NOW + MINUTE, good=False), "storage-full")
    good = CopyMemory().after(Run(NOW, NOW + MINUTE, good=True), "")
    now = NOW + 2 * MINUTE
    for _ in range(8):
        bad = bad.after(Run(now, now, good=False), "storage-full")
    alone, beside = plans_of(PROMISE, {"far": bad}, now), plans_of(PROMISE, {"far": bad, "near": good}, now)
    assert alone["far"].start - now == PROMISE.rpo / 15
    assert beside["far"].start - now == PROMISE.interval


def test_runs_of_a_clock_that_was_ahead_are_forgotten_when_it_is_right_again() -> None:
    ahead = CopyMemory().after(Run(NOW + timedelta(hours=2), NOW + timedelta(hours=2), good=True), "")
    right = ahead.after(Run(NOW, NOW, good=True), "")
    assert right.last_good == Run(NOW, NOW, good=True)
    later = NOW + timedelta(hours=2, minutes=1)
    assert plans_of(PROMISE, {"near": right}, later)["near"].due(later)


@pytest.mark.parametrize("minutes_ahead", range(10, 30))
def test_a_backup_dated_by_a_clock_that_was_ahead_replaces_no_later_backup(minutes_ahead: int) -> None:
    def saved_minutes(error: int) -> list[int]:
        """The timer fires every minute. Only in minute 1 is the clock wrong."""
        near, memory, saved = FakeCopy("near"), RunMemory(), []
        for minute in range(45):
            clock = SteppingClock(NOW + MINUTE * (minute + error if minute == 1 else minute))
            report = once(near, memory=memory, clock=clock)
            memory = report.memory
            assert not memory.of("near").is_elsewhere
            if report.has_saved and minute != 1:
                saved.append(minute)
        return saved

    assert saved_minutes(minutes_ahead) == saved_minutes(0) == [0, 13, 26, 39]


def test_the_journal_round_trips_and_a_damaged_one_counts_as_empty(tmp_path: Path) -> None:
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    assert journal.load() == RunMemory()
    check = CheckResult(1, 0, (), {"intact": NOW}, NOW, 1.5)
    report = once(FakeCopy("near", caring=lambda: check))
    for _ in range(3):
        journal.save(report.memory)
    assert journal.load() == report.memory
    (file,) = tmp_path.glob("clusters/prod/runs-*")
    for damage in (b"", b"{}", b"[" * 100_000, b"\xff\xfe", file.read_bytes()[:-9], b'{"format": 1, "copies": 3}'):
        file.write_bytes(damage)
        assert journal.load() == RunMemory()


def test_a_copy_that_moved_to_another_place_has_no_backups_yet(tmp_path: Path) -> None:
    def journal(location: str) -> RunJournal:
        return RunJournal(tmp_path, "prod", LocalDisk(), {"near": location} if location else None)

    journal("").save(once(FakeCopy("near")).memory)  # as an earlier release writes it
    before = journal("/mnt/a").load()
    assert before.of("near").runs
    journal("/mnt/a").save(before)
    assert journal("/mnt/a").load() == before
    assert not journal("/mnt/b").load().of("near").runs


def test_only_one_command_stays_to_make_the_backups(tmp_path: Path) -> None:
    """Otherwise cron would start one more `backstay run` every hour."""
    journal = RunJournal(tmp_path, "eu", LocalDisk())
    near, far = tmp_path / "near.toml", tmp_path / "far.toml"
    with (
        journal.lock_service(near),
        journal.lock_service(near, is_maintainer=True),
        journal.lock_service(far),
        journal.lock(),
    ):
        with pytest.raises(errors.BackstayError) as caught, journal.lock_service(near):
            pass
        assert isinstance(caught.value, errors.RunAtWork)
        assert "`backstay run --once`" in caught.value.next_step
    with journal.lock_service(near):
        pass


def test_a_run_that_began_earlier_does_not_remove_a_request(tmp_path: Path) -> None:
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    asking = threading.Thread(target=journal.request)
    with journal.lock():
        asking.start()
        asking.join(0.1)
        journal.clear_request()
    asking.join()
    assert journal.is_requested


def test_a_backup_may_be_requested_again_before_it_was_made(tmp_path: Path) -> None:
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    for _ in range(2):
        journal.request()
        assert journal.is_requested
    journal.clear_request()
    assert not journal.is_requested


def test_two_runs_at_once_are_refused(tmp_path: Path) -> None:
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    with journal.lock(), pytest.raises(errors.BackstayError) as caught, journal.lock():
        pass
    assert isinstance(caught.value, errors.RunAtWork)


def test_long_maintenance_delays_no_backup_and_both_runs_keep_each_others_state(tmp_path: Path) -> None:
    """`deploy systemd --identity` has both on one host."""
    journal = RunJournal(tmp_path, "prod", LocalDisk())
    with journal.lock(is_maintainer=True):
        at_first = journal.load()
        with journal.lock():
            report = once(FakeCopy("near", caring=lambda: CheckResult(1, levels={"intact": NOW}, points=7)))
            journal.save(report.memory, journal.load())
        near = replace(at_first.of("near"), levels={"rebuilt": NOW}, rebuilt_seconds=3.0)
        journal.save(replace(at_first.with_copy("near", near), maintained=NOW), at_first)
    known = journal.load()
    assert known.of("near").runs == report.memory.of("near").runs != ()
    assert known.of("near").levels == {"intact": NOW, "rebuilt": NOW}
    assert (known.of("near").points, known.of("near").rebuilt_seconds, known.maintained) == (7, 3.0, NOW)


def test_nothing_hangs_on_the_cluster_while_copies_are_stored(tmp_path: Path) -> None:
    """P17: the snapshot is read to the end and the connection closed before any storage is written to."""
    left = tmp_path / ".part-0000000012345678"  # the unencrypted snapshot of a run that was killed before a reboot
    left.mkdir()
    (left / "snapshot.db").write_bytes(b"secret")
    for path in (left / "snapshot.db", left):
        os.utime(path, (0, 0))
    with FakeMember(content_of("3.6.16")) as member:
        reading = read_cluster(
            ConnectionOptions.of([member.endpoint]),
            tmp_path,
            state=None,
            clock=SteppingClock(),
            progress=SilentProgress(),
        )
        found = reading.__enter__()
    assert not left.exists()
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]  # nothing in clear would outlive a kill
    # The member is gone, and everything can still be stored.
    with open_file(found.path) as store:
        assert store.database.page_size
    assert found.saved.hash_kv is not None
    reading.__exit__(None, None, None)
    assert not list(tmp_path.iterdir())


def minutes_of_snapshots(copies: list[FakeCopy], minutes: range) -> list[int]:
    """When a timer that starts at these `minutes` reads the cluster, whose backups are nightly."""
    day = timedelta(days=1)
    nightly = replace(PROMISE, every=day, rpo=day + 60 * MINUTE, schedule=CronSchedule.parse(f"{NOW:%H:%M}"))
    memory = RunMemory()
    read = []
    for minute in minutes:
        counted = mock.Mock(side_effect=source)
        agent = Agent(nightly, copies, counted, clock=SteppingClock(NOW + minute * MINUTE), workers=SequentialWorkers())
        memory = decode(encode(agent.run(memory).memory))
        read += [minute] * counted.call_count
    return read


def test_a_full_storage_soon_costs_no_snapshot_beside_the_nightly_one() -> None:
    copies = [FakeCopy("near"), FakeCopy("far", storing=fails(errors.StorageFull.kind))]
    hours = [minute // 60 for minute in minutes_of_snapshots(copies, range(0, 80 * 60, 60))]
    assert hours == [0, 1, 6, 24, 48, 72]


def test_the_only_storage_is_tried_after_pauses_that_double_until_the_next_night() -> None:
    copies = [FakeCopy("far", storing=fails(errors.StorageFull.kind))]
    assert minutes_of_snapshots(copies, range(0, 3000, 30)) == [0, 30, 60, 120, 240, 480, 960, 1440, 2880]


def test_an_etcd_that_did_not_answer_gets_no_longer_pause() -> None:
    down = mock.Mock(side_effect=errors.EndpointUnreachable("it is down"))
    agent = Agent(PROMISE, [FakeCopy("near")], down, clock=SteppingClock(), workers=SequentialWorkers())
    assert agent.run(RunMemory()).memory.of("near").wasted_since is None
