"""Types commands of backstay on the hosts of a case, under a clock that can jump.

The clock begins in the past. Before each command, files that have changed get its time.
"""

import contextlib
import os
import shlex
import shutil
import sys
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.game_day import ssh
from tests.game_day.cluster import PASSWORD, Cluster
from tests.game_day.program import Process, Program, Result
from tests.support.hosts.supervised_hosts import Host

HOME, STATE = "etc/backstay", "var/lib/backstay"
_PAST = timedelta(days=100)


class Shell:
    """`safe` is a directory on no host, with the operator's `key` and the recovery kits."""

    def __init__(self, cluster: Cluster, program: Program) -> None:
        self._cluster, self._program = cluster, program
        self._offset = -_PAST
        self.safe = cluster.directory / "safe"
        self.key = self.safe / "operator.key"
        self.safe.mkdir()
        self.wait_until(hour=10)

    @property
    def now(self) -> datetime:
        return datetime.now(UTC) + self._offset

    def jump(self, span: timedelta) -> None:
        self._redate()
        self._offset += span

    def wait_until(self, *, hour: int) -> None:
        self.jump((self.now.replace(hour=hour, minute=1) - self.now) % timedelta(days=1))

    def start(self, host: Host, *words: object, killed_at_sync: int = 0) -> Process:
        """A command with --hosts is typed on a machine without etcd. Then it is the session on `host` that is killed."""
        typed = [str(word) for word in words]
        place = "desk" if "--hosts" in typed else host.name
        self._cluster.note(f"{self.now:%m-%d %H:%M:%S} {place}$ backstay {shlex.join(typed)}")
        self._redate()
        if "--hosts" in typed:
            environment, killed_at_sync = self._prepare_desk({host: killed_at_sync}), 0
        else:
            environment = self._environment_on(host)
        return self._program.start(typed, environment | self._login(), self._offset, killed_at_sync)

    def finish(self, process: Process) -> Result:
        result = process.wait()
        lines = (f"[status {result.status}]", *result.err.splitlines(), *result.out.splitlines())
        self._cluster.note("\n".join(f"    {line}" for line in lines if line and '"event": "phase"' not in line))
        assert result.error.get("code") != "unexpected", "a command has crashed"
        return result

    def type(self, host: Host, *words: object, killed_at_sync: int = 0) -> Result:
        return self.finish(self.start(host, *words, killed_at_sync=killed_at_sync))

    def read(self, host: Host, words: Sequence[str]) -> str:
        """The screen of a command on `host`, as a person reads it."""
        self._cluster.note(f"{self.now:%m-%d %H:%M:%S} {host.name}$ backstay {shlex.join(words)}")
        self._redate()
        result = self._program.screen(words, self._environment_on(host) | self._login(), self._offset)
        self._cluster.note("\n".join(f"    {line}" for line in (result.err + result.out).splitlines()))
        return result.out + result.err

    def _login(self) -> dict[str, str]:
        return {"BACKSTAY_USER": "root", "BACKSTAY_PASSWORD": PASSWORD} if self._cluster.case.has_passwords else {}

    def inspect(self, *words: object) -> Result:
        """Run a command with the key on another machine, so that no host learns anything from it."""
        environment = _environment(self._cluster.directory / "laptop")
        return self._program.start([*map(str, words), "--identity", str(self.key)], environment, self._offset).wait()

    def _environment_on(self, host: Host) -> dict[str, str]:
        is_large = {"GAME_DAY_IS_LARGE": "1"} if self._cluster.case.is_large else {}
        return _environment(host.root) | host.environment | is_large

    def _prepare_desk(self, killed_at_sync: Mapping[Host, int]) -> dict[str, str]:
        """Give the administrator's machine an ssh that reaches the hosts which are not lost. Returns its environment."""
        desk = self._cluster.directory / "desk"
        shutil.rmtree(desk / "hosts", ignore_errors=True)
        (desk / "hosts").mkdir(parents=True)
        for host in self._cluster.hosts:
            session = self._program.session(self._environment_on(host), self._offset, killed_at_sync.get(host, 0))
            for name in (host.name, host.plane.address):
                (desk / "hosts" / name).write_text(session)
        (desk / "ssh").write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, "-IS", ssh.__file__])} "$@"\n')
        (desk / "ssh").chmod(0o755)
        return _environment(desk) | {"PATH": str(desk), "HOSTS": str(desk / "hosts")}

    def _redate(self) -> None:
        recently = time.time() - timedelta(days=1).total_seconds()
        for directory, _, names in os.walk(self._cluster.directory):
            for path in (directory, *(f"{directory}/{name}" for name in names)):
                with contextlib.suppress(FileNotFoundError):
                    if (changed := os.lstat(path).st_mtime) > recently:
                        moment = changed + self._offset.total_seconds()
                        os.utime(path, (moment, moment), follow_symlinks=False)


def _environment(root: Path) -> dict[str, str]:
    for name in (HOME, "tmp"):
        (root / name).mkdir(parents=True, exist_ok=True)
    return {
        "BACKSTAY_HOST_ROOT": str(root),
        "BACKSTAY_STATE_DIR": str(root / STATE),
        "HOME": str(root / HOME),
        "TMPDIR": str(root / "tmp"),
        "SSL_CERT_FILE": os.devnull,  # reading the authorities of the machine takes longer than a backup
    }
