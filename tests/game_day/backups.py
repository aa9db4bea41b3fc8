"""README's set-up on every host of a case, its scheduled runs, and the states that its repositories hold."""

import contextlib
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from tests.game_day.cluster import Cluster
from tests.game_day.ledger import State
from tests.game_day.program import Result
from tests.game_day.shell import HOME, Shell
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.hosts.kubelet import WAIT_SECONDS
from tests.support.hosts.supervised_hosts import Host
from tests.support.services.alert_servers import web_hook

_POLICY = ("--schedule", "02:00", "--timezone", "UTC", "--keep-daily", "2")
"""Shorter than README's, so that a few runs let a backup expire."""
_ARCHIVE_DAYS = 2


@dataclass(frozen=True)
class Backup:
    repository: str
    id: str
    state: State

    def __str__(self) -> str:
        return f"the backup {self.id} in {self.repository}"


class Backups:
    """`made` has every backup that was ever listed, oldest first; `present` those that a host can reach now."""

    def __init__(self, cluster: Cluster, shell: Shell, opened: contextlib.ExitStack) -> None:
        self._cluster, self._shell, self._case = cluster, shell, cluster.case
        self.alerts: list[Any] = []
        self._hook = f"{opened.enter_context(web_hook(self.alerts))}/api/v2/alerts"  # so that each alert has its name
        self.made: dict[tuple[str, str], Backup] = {}
        self.present: list[Backup] = []
        self.archived: dict[datetime, State] = {}
        self.mounted: list[str] = []

    def has_alerted(self, name: str) -> bool:
        """Whether Alertmanager has got an alert with this name. Earlier releases send none in its format."""
        return any(one["labels"]["alertname"] == name for sent in self.alerts if isinstance(sent, list) for one in sent)

    def location(self, repository: str) -> Path:
        return self._cluster.directory / repository

    def set_up(self) -> None:
        first, *others = self._cluster.hosts
        self.mounted = ["far"] if self._case.near == "absent" else ["near", "far"]
        places = [word for name in self.mounted for word in ("--to", f"{name}={self.location(name)}")]
        archive = ("--archive", f"{_ARCHIVE_DAYS}d") if self._case.has_archive else ()
        policy = () if self._case.is_hourly else _POLICY
        which = ("--endpoints", first.plane.endpoint) if self._case.is_second_installed else ()
        self._must(first, "config", "init", *which, *places, *policy, *archive, "--alert", self._hook)
        self.alerts.clear()  # the test alert
        home = first.root / HOME
        for secret in (home / "operator.key", *home.glob("recovery-*.txt")):
            shutil.move(secret, self._shell.safe)
        if self._case.has_keys:
            acknowledge_keys(home / "backstay.toml")
        for host in others:
            text = (home / "backstay.toml").read_text().replace(str(first.root), str(host.root))
            host.write(f"{HOME}/backstay.toml", text.replace(first.plane.endpoint, host.plane.endpoint))
            for secret in home.glob("alert-*.secret"):
                shutil.copy(secret, host.root / HOME)
            self.admit(host)
        for host in self._cluster.hosts:
            if self._case.has_keys:
                shutil.copy(self._shell.key, host.root / HOME)
            self._must(host, "run", "--now")  # as `deploy systemd --start` does
        self.refresh()

    def admit(self, host: Host) -> None:
        for name in self.mounted:
            kit, label = self._shell.safe / f"recovery-{name}.txt", f"{host.name}-{self._shell.now:%j%H%M%S}"
            self._must(host, "admit", name, "--root-key", kit, "--writer", label)

    def accept_breaks(self, host: Host) -> None:
        if self.mounted:
            self._shell.type(host, "run", "--now")
        for name in self.mounted:
            for hold in self.holds(name):
                self._must(host, "hold", "remove", name, hold["id"], "--reason", "the present data is right")
        self.refresh()

    def unmount_near(self) -> None:
        self.location("near").rename(self.location("unmounted"))
        self.location("near").mkdir()
        self.mounted.remove("near")

    def _mount_near(self) -> None:
        self.location("unmounted").replace(self.location("near"))
        self.mounted.insert(0, "near")

    def fire_timers(self, killed_at_sync: int = 0) -> list[Result]:
        """The timers fire, on the hosts of the smallest cluster first. A host without a serving etcd has nothing to save."""
        self._shell.wait_until(hour=(self._shell.now.hour + 2) % 24 if self._case.is_hourly else 2)
        self.archived = {
            at: state for at, state in self.archived.items() if (self._shell.now - at).days < _ARCHIVE_DAYS
        }
        if self._case.near == "behind":
            self.unmount_near()
        if self._case.has_backups and self._case.clock_error_days > 0 and not self._cluster.serving:
            for host in self._cluster.hosts:  # the run fails, but it sees which dates are in the future
                self._run(host, killed_at_sync)
        results = []
        for group in reversed(self._cluster.serving) if self._case.has_backups else ():
            for host in self._cluster.chance.sample(group.hosts, len(group.hosts)):
                results.append(self._run(host, killed_at_sync))
                self._shell.jump(timedelta(minutes=5))
                if "turn_of" in results[-1].json:  # then the timer fires again
                    results[-1] = self._run(host, killed_at_sync)
        if self._case.near == "behind":
            self._mount_near()
        self._shell.jump(timedelta(minutes=10))
        self.refresh()
        return results

    def _run(self, host: Host, killed_at_sync: int) -> Result:
        """A run alerts if the archive does not run. That only matters where no alert is allowed."""
        with contextlib.nullcontext() if self._case.accidents else self.archiving():
            return self._shell.type(host, "run", "--once", killed_at_sync=killed_at_sync)

    @contextlib.contextmanager
    def archiving(self) -> Iterator[None]:
        """The archive runs during this block, and stores all its writes."""
        if not self._case.has_archive or self._cluster.main is None:
            yield
            return
        process = self._shell.start(self._cluster.main.hosts[0], "archive", "--scale", "10")
        try:
            self._await_archive()
            yield
            self._await_archive()
        finally:
            process.terminate()
            self._shell.finish(process)
        self.archived[self._shell.now] = self._cluster.main.state
        self.refresh()

    def _await_archive(self) -> None:
        assert self._cluster.main is not None
        revision, second = self._cluster.main.revision, f"{self._shell.now:%Y-%m-%dT%H:%M:%SZ}"
        deadline = time.monotonic() + WAIT_SECONDS
        while time.monotonic() < deadline:
            time.sleep(1)
            spans = self._shell.inspect("list", self.location("far"), "--archive").json
            if any(span["last_revision"] == revision and span["to"] >= second for span in spans):
                return
        raise AssertionError(f"the archive does not reach revision {revision}")

    def refresh(self) -> None:
        """List the repositories, and look up the state of each new backup."""
        self.present = []
        for name in self.mounted:
            listed = self._shell.inspect("list", self.location(name))
            assert listed.out, listed.err
            for point in listed.json:
                key = name, point["id"]
                if key not in self.made:
                    state = self._read(point["revision"], self.location(name), "--at", point["id"])
                    self.made[key] = Backup(repository=name, id=point["id"], state=state)
                    self._cluster.note(f"  {self.made[key]} has {state}")
                self.present.append(self.made[key])

    def restores(self, backup: Backup) -> bool:
        file = self._shell.safe / f"{backup.repository}-{backup.id}.db"
        self._shell.inspect("restore", self.location(backup.repository), "--at", backup.id, "--to", file)
        return file.exists() and self._read(0, file) == backup.state

    def holds(self, repository: str) -> list[Any]:
        return [hold for hold in self._shell.inspect("hold", "list", self.location(repository)).json if hold["active"]]

    def _read(self, revision: int, *source: object) -> State:
        ledger, listed = self._cluster.ledger, self._shell.inspect("keys", *source, "--values")
        assert not listed.error, listed.err
        content = {item["key"]: item.get("text", "") for item in listed.json if item["key"].startswith(ledger.prefix)}
        return ledger.identify(content, revision)

    def _must(self, host: Host, *words: object) -> None:
        assert self._shell.type(host, *words).status in (0, 3), "the set-up fails"
