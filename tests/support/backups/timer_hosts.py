"""Hosts with README's set-up for one etcd, whose secret keys are moved away, and a clock that jumps.

All commands are real, and run in this process. The timer's command is that of the unit which `deploy systemd` writes.
"""

import contextlib
import io
import json
import os
import re
import shlex
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.cli.commands.console.site import made_site
from backstay.cli.output.reporter import Reporting
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from backstay.runtime.clock import SystemClock
from tests.support.console.console_server import served
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.alert_servers import web_hook


class Said(NamedTuple):
    """The end of a command."""

    status: int
    out: str
    err: str


class TimerHosts:
    """The hosts share the directory `root`, with backstay.toml and the repository `near`. Each has its own state directory."""

    def __init__(self, root: Path, hook: str, alerts: list[Any]) -> None:
        self.root = root
        self.alerts = alerts
        self.config = root / "backstay.toml"
        self.key = root / "safe/operator.key"
        self.variables = {"PATH": "", "TMPDIR": str(root), "BACKSTAY_HOST_ROOT": str(root)}
        self.hook = hook
        self._ahead = timedelta(0)
        self._timers: dict[str, list[str]] = {}

    def set_up(
        self, connection: Sequence[str], names: Sequence[str] = ("cp1",), keep_daily: int = 7, *, watches: bool = False
    ) -> None:
        """Nightly backups, the next one in twelve hours. Each host makes its first backup."""
        night = f"{self.now() + timedelta(hours=12):%H}:00"
        self.must(
            "config",
            "init",
            *connection,
            "--to",
            self.root / "near",
            "--schedule",
            night,
            "--keep-daily",
            keep_daily,
            "--alert",
            self.hook,
        )
        self.config.write_text(re.sub(r"(?m)^state_dir.*", "", self.config.read_text()))
        if not watches:
            self.configure("watch = false")
        self.key.parent.mkdir()
        kit, *_ = (file.rename(self.key.parent / file.name) for file in list(self.root.glob("recovery-*")))
        (self.root / self.key.name).rename(self.key)
        for name in names:
            if name != names[0]:
                self.must("admit", "near", "--writer", name, "--root-key", kit, host=name)
            units = self.root / f"units-{name}"
            self.must("deploy", "systemd", "--to", units, "--state-dir", self.root / name, host=name)
            words = UnitRunner(units).command("backstay-etcd.service")
            self._timers[name] = words[words.index("run") :]
            self.must("run", "--now", host=name)
        self.alerts.clear()

    def configure(self, line: str) -> None:
        """Add a setting to the cluster."""
        self.config.write_text(re.sub(r"(?m)^\[clusters\.etcd\].*\n", rf"\g<0>{line}\n", self.config.read_text()))

    def now(self) -> datetime:
        return datetime.now(UTC) + self._ahead

    def wait(self, **span: float) -> None:
        """Let time pass."""
        self._ahead += timedelta(**span)

    def environment(self, host: str = "cp1") -> dict[str, str]:
        return {**self.variables, "BACKSTAY_STATE_DIR": str(self.root / host)}

    def type(self, *words: object, host: str = "cp1") -> Said:
        """Run a command."""
        out = io.TextIOWrapper(io.BytesIO(), write_through=True)
        err = io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run([str(word) for word in words], self.environment(host))
        return Said(status, out.buffer.getvalue().decode(), err.getvalue())

    def must(self, *words: object, host: str = "cp1") -> str:
        """The output of a command that has to succeed."""
        said = self.type(*words, host=host)
        assert said.status == 0, said.out + said.err
        return said.out

    def command_of_timer(self, host: str) -> list[str]:
        """The words after `backstay` in the service of `host`."""
        return self._timers[host]

    def timer(self, host: str = "cp1", status: int = 0) -> Any:
        """Start the service once. Returns its JSON."""
        said = self.type(*self._timers[host], "-o", "json", host=host)
        assert said.status == status, said.out + said.err
        return json.loads(said.out)

    def paste(self, text: str, *more: object, host: str = "cp1") -> str:
        """Run the first restore that `text` suggests."""
        return self.must(*shlex.split(re.findall(r"kube restore [^`\n]*", text)[0]), "--yes", *more, host=host)

    def console(self, key: Path | None = None, host: str = "cp1") -> contextlib.AbstractContextManager[Any]:
        """The running console of `near`."""
        environment = self.environment(host) | ({} if key is None else {"BACKSTAY_IDENTITY": str(key)})
        sources = Sources(resolve({}, {}), Access.from_arguments((), environment))
        return served(made_site("near", sources, Settings(), Reporting()), environment)

    def backups(self, *, extra: bool) -> list[Any]:
        """The extra backups in `near`, or the others."""
        return [
            one
            for one in json.loads(self.must("list", "near", "-o", "json"))
            if ("extra-backup" in one["tags"]) == extra
        ]

    def listed(self, host: str = "cp1") -> list[Any]:
        """The deletions in `status`."""
        return list(json.loads(self.type("status", "-o", "json", host=host).out)[0]["deletions"]["listed"])


@contextlib.contextmanager
def timer_hosts(root: Path) -> Iterator[TimerHosts]:
    """The hosts, with their clock and the receiver of their alerts."""
    root.mkdir()
    alerts: list[Any] = []
    put = LocalStore.put

    def put_with_time(store: LocalStore, name: str, *rest: Any, **options: Any) -> int:
        """Retention also asks the storage for the time."""
        size = put(store, name, *rest, **options)
        os.utime(Path(store.location, name), (hosts.now().timestamp(),) * 2)
        return size

    with web_hook(alerts) as hook, pytest.MonkeyPatch.context() as patch:
        hosts = TimerHosts(root, hook, alerts)
        patch.chdir(root)
        patch.setattr("sys.argv", ["/usr/bin/backstay"])
        patch.setattr(SystemClock, "now", lambda _: hosts.now())
        patch.setattr(LocalStore, "put", put_with_time)
        yield hosts
