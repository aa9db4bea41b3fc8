"""A test host in the state immediately after `config init` and the first backup, with the private keys still in their
original location.
"""

import io
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from backstay.testing import Etcd
from tests.support.backups.timer_hosts import Said, TimerHosts, timer_hosts


class FreshSetup:
    """The host `cp1` with the repositories `near` and `far`. `key` and `kit` are the paths of the original private key
    and recovery kit.
    """

    def __init__(self, hosts: TimerHosts, etcd: Etcd) -> None:
        self.hosts = hosts
        self.etcd = etcd
        self.root = hosts.root
        self.key = self.root / "operator.key"
        self.kit = self.root / "recovery-near.txt"

    def create(self, *options: object) -> Any:
        """Run `config init`, take the first backup and return the JSON output of `config init`."""
        places = ("--to", self.root / "near", "--to", self.root / "far")
        words = ("config", "init", "--endpoints", self.etcd.endpoint, *places, "--alert", self.hosts.hook, *options)
        created = json.loads(self.hosts.must(*words, "-o", "json"))
        self.hosts.configure("watch = false")
        self.hosts.must("run", "--now")
        self.hosts.alerts.clear()
        return created

    def later(self, **span: float) -> None:
        """Advance the clock by `span`, then run the scheduled command twice, two minutes apart."""
        self.hosts.wait(**span)
        for _ in range(2):
            self.hosts.wait(minutes=2)
            said = self.hosts.type("run", "--once")
            assert said.status == 0, said.out + said.err

    def findings(self, code: str, host: str = "cp1") -> list[Any]:
        """Return the findings with the given code that `status` reports."""
        (cluster,) = json.loads(self.hosts.type("status", "-o", "json", host=host).out)
        return [finding for finding in cluster["findings"] if finding["code"] == code]

    def pipe(self, text: str, *words: object, host: str = "cp1") -> Said:
        """Run a command with `text` on its standard input."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
            return self.hosts.type(*words, host=host)


@contextmanager
def fresh_setup(directory: Path) -> Iterator[FreshSetup]:
    """Yield a `FreshSetup` on which `create` has not been called yet."""
    with Etcd(directory / "disk", in_process=True) as etcd, timer_hosts(directory / "hosts") as hosts:
        yield FreshSetup(hosts, etcd)
