"""A long-running simulation of an `Installation` that injects failures and checks invariants every day at noon.

Each simulated day starts after the noon check, Berlin time. The backups that must be retained are computed here from
the calendar, independently of `backstay.policy`.
"""

import json
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from backstay.backups.deploy.environment import environment_file
from backstay.sources import Selection
from backstay.sources.open import open_direct
from tests.support.backups.installation import KEYS, PLACES, VALUE_BYTES, Backup, History, Installation
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.samples.released_program import ReleasedProgram

BERLIN, DAY = ZoneInfo("Europe/Berlin"), timedelta(days=1)
BEGIN = datetime(2022, 3, 23, 12, tzinfo=BERLIN)
"""The start of the simulation, four days before daylight saving time begins and skips the hour starting at 02:00."""
_FORMS = {"daily": "%Y-%m-%d", "weekly": "%G-%V", "monthly": "%Y-%m"}
_SET_CLOCK = """
import datetime, time, types
from backstay.blobs.s3 import store as s3
from backstay.clock import SystemClock
ahead = {} - time.time()
SystemClock.now = lambda _: datetime.datetime.fromtimestamp(time.time() + ahead, datetime.UTC)
s3.SystemClock = lambda: types.SimpleNamespace(now=lambda: datetime.datetime.now(datetime.UTC))
"""
_FAILS, _WORKS = "Backups of etcd are failing", "Backups of etcd are succeeding again"
_BREAK, _BREAK_ENDS = "Data loss detected in cluster etcd", "The data loss alert for etcd is resolved"


@dataclass(frozen=True)
class Setup:
    """The options passed to `config init`. If `counts` is empty, a built-in tier is used that retains backups for `days` days."""

    counts: Mapping[str, int] = field(default_factory=dict)
    archive_days: int = 0
    tier: str = "production"
    days: int = 30
    timer_days: int = 7
    """The retention period of archived changes, in days, when `archive_days` is 0. In that case, the timer does the
    archiving instead of a service.
    """

    @property
    def changes_days(self) -> int:
        return self.archive_days or self.timer_days

    @property
    def options(self) -> list[str]:
        counts = [f"--keep-{word}={number}" for word, number in self.counts.items()]
        return [
            f"--tier={self.tier}",
            *(["--schedule=0 2 * * *"] if counts else []),
            *counts,
            *([f"--archive={self.archive_days}d"] * bool(self.archive_days)),
        ]

    def kept(self, backups: Sequence[Backup]) -> set[str]:
        """Return the IDs of the backups that must be retained according to `docs/reference/retention.md`. Unscheduled
        ("extra") backups have separate retention rules.
        """
        young = [backup for backup in backups if backup.time >= backups[-1].time - 7 * DAY]
        extra = {backup.id for backup in (*young, *self._recent_or_last(backups)) if backup.is_extra}
        return extra | self._kept_by_rules([backup for backup in backups if not backup.is_extra])

    def _recent_or_last(self, backups: Sequence[Backup]) -> list[Backup]:
        """Return the recent backups, the newest backup that precedes them, and the last backup of each backup chain
        (lineage) that ended in the past 30 days.
        """
        newest = backups[-1].time
        all_since = newest - DAY * (max(self.changes_days, 1) if self.counts else 7)
        kept = [backup for backup in backups if backup.time >= all_since]
        kept += [backup for backup in backups if backup.time < all_since][-1:]
        kept += [backup for backup in _last_of(backups, lambda _: "") if backup.time > newest - 30 * DAY]
        return kept

    def _kept_by_rules(self, backups: Sequence[Backup]) -> set[str]:
        newest = backups[-1].time
        kept = [*backups[-3:], *self._recent_or_last(backups)]
        if not self.counts:
            kept += _last_of(
                [backup for backup in backups if backup.time > newest - self.days * DAY], lambda time: f"{time:%F %H}"
            )
            return {
                backup.id for backup in (*kept, *([backups[0]] if backups[0].time > newest - self.days * DAY else []))
            }
        periods = list[str]()
        for word, number in self.counts.items():

            def period(time: datetime, form: str = _FORMS[word]) -> str:
                return f"{time.astimezone(BERLIN):{form}}"

            periods = sorted({period(backup.time) for backup in backups})
            kept += [backup for backup in _last_of(backups, period) if period(backup.time) in periods[-number:]]
        is_filling = len(periods) < list(self.counts.values())[-1]
        return {backup.id for backup in (*kept, *(backups[:1] if is_filling else ()))}


def _last_of(backups: Sequence[Backup], period: Callable[[datetime], str]) -> list[Backup]:
    """Return the last backup of each period within each backup lineage."""
    return list({(backup.id.partition("-")[0], period(backup.time)): backup for backup in backups}.values())


HOURLY, NIGHTLY = Setup(), Setup({"daily": 7, "weekly": 4, "monthly": 6})
ARCHIVED = Setup(NIGHTLY.counts, archive_days=3)


@dataclass
class Life:
    """A day-by-day simulation of an installation. `troubles` maps a day to the name of the method that injects a
    failure on that day.
    """

    setup: Setup
    troubles: Mapping[int, str]
    history: History = field(default_factory=lambda: History(BEGIN.astimezone(UTC), BEGIN.astimezone(UTC)))
    day: int = 0
    sizes: dict[int, int] = field(default_factory=dict)
    """The combined size of both repositories in bytes, excluding archive batches, on each day without a failure."""
    settled_on: int = 0
    """The day by which all expired backups must have been deleted. Deletion can lag behind expiry, because a large
    number of expired backups is deleted in several steps.
    """

    def install(self, host: Installation) -> None:
        """Install backstay with the two commands from the README."""
        host.must(*host.init_words(), *self.setup.options)
        acknowledge_keys(host.root / "backstay.toml")
        host.must("deploy", "systemd", "--start")
        assert self._news() == ["Test alert for etcd"]
        assert self.history.drills == len(PLACES)

    def install_release(self, host: Installation, release: str, days: int) -> None:
        """Install an earlier release with the commands from the README and let it take backups for `days` days."""
        self.setup = replace(self.setup, timer_days=0)
        with ReleasedProgram(release, host.root / "release", host.shell) as old:
            old.execute(_SET_CLOCK.format(host.now().timestamp()))
            old(*host.init_words(), *self.setup.options, "--keys", host.root, host.root / "backstay.toml")
            old("deploy", "systemd", "--program", "/usr/bin/backstay", "--to", host.root / "etc/systemd/system")
            (host.root / "etc/backstay").mkdir()
            (host.root / "etc/backstay/backstay-etcd.env").write_text(environment_file(host.s3.environment))
            self.day = days
            while self.history.next_run < self._noon:
                host.jump_to(self.history.next_run + timedelta(seconds=1))
                host.write()
                old.execute(_SET_CLOCK.format(host.now().timestamp()))
                host.note(json.loads(old("run", "--once", "-o", "json")))
        acknowledge_keys(host.root / "backstay.toml")
        self.history.alerts.clear()

    def upgrade(self, host: Installation) -> None:
        """Check that after an upgrade, no backups are deleted until the user adds `maintain = true`, as `status` suggests."""
        before = {path for top in host.folders for path in top.glob("runs/**/*")}
        self.day += 3
        host.live_until(self._noon)
        assert all(path.exists() for path in before)
        status, (said,) = host.type("status")
        remedies = {found["code"]: found["remedy"] for found in said["findings"] if found["severity"] == "warning"}
        assert (status, remedies.keys()) == (3, {"deletion-overdue", "rto-unmeasured"})
        assert all("`maintain = true` under [clusters.etcd]" in remedy for remedy in remedies.values())
        with (host.root / "backstay.toml").open("a") as file:
            file.write("maintain = true\n")
        self._good_day(host, [])
        assert not all(path.exists() for path in before)

    def go_on(self, host: Installation) -> None:
        """Simulate the next day, or the failure scenario that starts on that day."""
        if self.day in self.troubles:
            getattr(self, self.troubles[self.day])(host)
        else:
            self._good_day(host, [])

    # --- problems ---

    def host_is_off(self, host: Installation) -> None:
        host.stop_archive()
        for _ in range(7):
            self.day += 1
            host.jump_to(self._noon)
            assert host.type("status")[0] == 5
        before = len(self.history.backups["near"])
        host.live_until(self._noon + timedelta(minutes=30))
        assert len(self.history.backups["near"]) == before + 1, "the missed runs are made up once"
        self.settled_on = self.day + 2
        self._good_day(host, ["Backups of etcd have resumed after missed runs"])

    def storage_is_down(self, host: Installation) -> None:
        with self._bad_days(host, 3, "copy-unreachable"):
            host.s3.stop()
        host.s3.start_on(host.s3.port)
        self._good_day(host, [_WORKS])

    def repository_is_full(self, host: Installation) -> None:
        with self._bad_days(host, 1, "copy-behind"):
            host.is_full = True
        host.is_full = False
        self._good_day(host, [_WORKS])

    def certificates_are_renewed(self, host: Installation) -> None:
        with self._bad_days(host, 1, "rpo-breached"):
            host.renew_server()
        host.renew_client()
        self._good_day(host, [_WORKS])

    def cluster_is_restored(self, host: Installation) -> None:
        """Restore the cluster from an older backup, which causes a history break that persists until the operator
        acknowledges it.
        """
        host.stop_archive()
        before = self.history.backups["near"][-3]
        host.restore_cluster(before)
        self.day += 1
        host.live_until(self._noon)
        assert host.type("status")[0] == 3
        assert self._news() == [_BREAK]
        for place in PLACES:
            (hold,) = host.must("hold", "list", place)
            host.must("hold", "remove", place, hold["id"], "--reason", "the restore was intended")
        self.settled_on = self.day + 2
        self._good_day(host, [_BREAK_ENDS])
        assert self.history.backups["near"][-1].id.partition("-")[0] != before.id.partition("-")[0]

    def state_is_lost(self, host: Installation) -> None:
        with self._bad_days(host, 1, "rpo-breached"):
            shutil.rmtree(host.root / "state")
        for place in PLACES:
            host.must("admit", place, "--writer", "again", "--root-key", f"recovery-{place}.txt")
        self._good_day(host, [_WORKS])

    def archive_ends(self, host: Installation) -> None:
        host.stop_archive()
        host.has_archive_stopped = True
        for minutes in (5, 16, 30):
            host.jump_to(self._noon + timedelta(minutes=minutes))
            host.start("backstay-etcd.service")
        assert self._news() == ["Continuous archiving for etcd has stalled"]
        assert host.type("status")[0] == 3
        host.has_archive_stopped = False
        self._good_day(host, ["Continuous archiving for etcd has resumed"])

    # --- assertions ----------

    @contextmanager
    def _bad_days(self, host: Installation, days: int, finding: str) -> Iterator[None]:
        """Check that the failure injected by the `with` block is reported on each of the next `days` days. Archiving is
        paused during that time, because archive failures are tested separately in
        `tests/compat/test_archive_command.py`.
        """
        host.stop_archive()
        host.has_archive_stopped = True
        yield
        for _ in range(days):
            self.day += 1
            host.live_until(self._noon)
            status, (said,) = host.type("status")
            assert status != 0
            assert finding in [found["code"] for found in said["findings"]], said["findings"]
        reminders = sum(
            "Still unresolved on" in alert["text"] and _FAILS in alert["text"] for alert in self.history.alerts
        )
        assert days - 1 <= reminders <= days
        news = self._news()
        self._has_stalled = "Continuous archiving for etcd has stalled" in news
        assert [subject for subject in news if "archiv" not in subject] == [_FAILS], f"day {self.day}"
        host.has_archive_stopped, self.settled_on = False, self.day + 2

    _has_stalled = False

    def _good_day(self, host: Installation, news: Sequence[str]) -> None:
        self.day += 1
        drills = self.history.drills
        host.live_until(self._noon)
        status, (said,) = host.type("status")
        assert status == 0, f"day {self.day}: {said['findings']}"
        assert self._news() == [*news, *(["Continuous archiving for etcd has resumed"] if self._has_stalled else [])], (
            f"day {self.day}"
        )
        self._has_stalled = False
        assert self.history.drills >= drills + len(PLACES) or news, f"day {self.day}"
        for place, copy in zip(PLACES, said["copies"], strict=True):
            self._check_backups(host, place, copy["points"])
        files = (path for top in host.folders for path in top.rglob("*") if path.is_file())
        self.sizes[self.day] = sum(path.stat().st_size for path in files if not self._is_batch(path.as_posix()))
        batches = [path for top in host.folders for path in top.glob("runs/*/log/0*/*/*/*")]
        oldest = min((path.stat().st_mtime for path in batches if path.exists()), default=host.now().timestamp())
        assert host.now().timestamp() - oldest < (self.setup.changes_days + 14) * DAY.total_seconds(), f"day {self.day}"

    @staticmethod
    def _is_batch(path: str) -> bool:
        """Check whether `path` is an archive batch. Batches are written in real time, so their number depends on the
        speed of the machine.
        """
        return "/log/0" in path

    def _check_backups(self, host: Installation, place: str, count: int) -> None:
        assert host.must("hold", "list", place) == [], f"day {self.day}, {place}"
        made = self.history.backups[place]
        tags = {backup["id"]: backup["tags"] for backup in host.must("list", place)}
        listed = {name: host.time_of(place, name) for name in tags}
        known = {backup.id for backup in made}
        for name in listed.keys() - known:  # These backups were taken by the archiver.
            made.append(Backup(name, listed[name], "", is_extra="extra-backup" in tags[name]))
        # Use the exact times from the manifests, because an approximate time could put a backup in the wrong retention
        # period. For example, a run may start in one hour and take its backup in the next. A period boundary can even
        # fall between two backups taken within a second of each other.
        made[:] = (replace(backup, time=listed[backup.id]) if backup.id in listed else backup for backup in made)
        made.sort(key=lambda backup: backup.time)
        judged = made[: [backup.id for backup in made].index(self.history.marked_after[place]) + 1]
        wanted = self.setup.kept(judged) | {backup.id for backup in made[len(judged) :]}
        assert len(listed) == count
        assert wanted <= listed.keys(), f"day {self.day}, {place}: {wanted - listed.keys()} are gone"
        assert listed.keys() <= wanted or self.day < self.settled_on, (
            f"day {self.day}, {place}: {listed.keys() - wanted} stay"
        )
        if self.setup.counts and self.day >= self.settled_on:
            assert f"{made[-1].time.astimezone(BERLIN):%H:%M}" == ("03:00" if _has_no_two(self._noon) else "02:00")

    def check_restores(self, host: Installation) -> int:
        """Restore and check every retained backup, and return how many there were."""
        count = 0
        for place in PLACES:
            written = {backup.id: backup.written for backup in self.history.backups[place]}
            for backup in host.must("list", place):
                file = host.root / f"{place}-{backup['id']}.db"
                host.must("restore", place, "--at", backup["id"], "--to", file)
                with open_direct(str(file)) as source:
                    values = {item.key: item.value for item in source.items(Selection())}
                assert sum(len(value) == VALUE_BYTES for value in values.values()) == KEYS
                assert written[backup["id"]] in ("", values[b"/written"].decode())
                file.unlink()
                count += 1
        return count

    def check_size(self, early: range, late: range, more: float = 1.15) -> None:
        """Assert that the repositories did not grow by more than the factor `more` between the `early` and `late` days."""
        before, after = (max(size for day, size in self.sizes.items() if day in days) for days in (early, late))
        assert after <= more * before, f"{before} bytes, then {after}"

    @property
    def _noon(self) -> datetime:
        return (BEGIN + self.day * DAY).astimezone(UTC)

    def _news(self) -> list[str]:
        """Return and clear the subjects of the received alerts, excluding reminders."""
        texts = [alert["text"] for alert in self.history.alerts if "Still unresolved on" not in alert["text"]]
        self.history.alerts.clear()
        return [text.partition("\n")[0] for text in texts]


def _has_no_two(noon: datetime) -> bool:
    """Check whether daylight saving time began during the previous night."""
    return bool(noon.astimezone(BERLIN).dst()) and not (noon - DAY).astimezone(BERLIN).dst()


def troubles(setup: Setup, *days: int) -> dict[int, str]:
    """Return a schedule that assigns one failure scenario to each of the given days."""
    names = [
        "host_is_off", "storage_is_down", "repository_is_full", "certificates_are_renewed", "cluster_is_restored",
        "state_is_lost", *(["archive_ends"] if setup.archive_days else []),
    ]  # fmt: skip
    return dict(zip(days, names, strict=False))
