"""docs/guide/upgrade.md: hosts are upgraded from the previous release one at a time."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import connect
from backstay.cli.app import run
from backstay.testing import Etcd
from tests.support.samples.released_program import RELEASES, ReleasedProgram

CONFIGURATION = """
state_dir = "{root}/{host}"

[repositories.near]
location = "{root}/near"

[clusters.prod]
endpoints = ["{endpoint}"]
tier = "critical"
repositories = ["near"]
"""


class Hosts:
    """Two hosts that back up one cluster to one repository. `old` and `new` are the commands of both releases."""

    def __init__(self, root: Path, old: ReleasedProgram, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self.old, self._capsys = root, old, capsys
        self.repository, self.identity, self._kit = root / "near", root / "operator.key", root / "kit"

    def new(self, *words: object, status: int = 0) -> str:
        found = run([str(each) for each in words], {"HOME": str(self.root), "TMPDIR": str(self.root)})
        printed = self._capsys.readouterr()
        assert found == status, printed.out + printed.err
        return printed.out

    def configuration(self, host: str, endpoint: str) -> Path:
        path = self.root / f"{host}.toml"
        path.write_text(CONFIGURATION.format(root=self.root, host=host, endpoint=endpoint))
        return path

    def found(self) -> None:
        """Create the repository with the old release, and admit the second host."""
        keys = ("--new-identity", self.identity, "--recovery-kit", self._kit)
        self.old("init", self.repository, "--state-dir", self.root / "first", *keys)
        self.old(
            "admit", self.repository, "--state-dir", self.root / "second", "--root-key", self._kit, "--writer", "second"
        )


@pytest.fixture
def hosts(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[Hosts]:
    settings = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path)}
    with ReleasedProgram(RELEASES[0], tmp_path / "released", settings) as old:
        yield Hosts(tmp_path, old, capsys)


def test_hosts_that_share_a_repository_are_upgraded_one_at_a_time(hosts: Hosts) -> None:
    hosts.found()
    with Etcd(in_process=True) as etcd, connect(etcd.endpoint) as client:
        first, second = (hosts.configuration(host, etcd.endpoint) for host in ("first", "second"))

        def backup(program: Any, configuration: Path, value: str) -> Any:
            """Write a key, and back it up; the second backup of a host is small, because it remembers the first."""
            client.put("a", value)
            state = ("--state-dir", hosts.root / configuration.stem)
            wish = ("--cluster", "prod", "--endpoints", etcd.endpoint)
            return json.loads(program("backup", hosts.repository, *state, *wish, "-o", "json"))

        assert json.loads(hosts.old("run", "--once", "--config", first, "-o", "json"))["copies"]
        backup(hosts.old, second, "1")
        # The first host is upgraded. It continues what the old release has begun, and so does the other one.
        assert json.loads(hosts.new("run", "--once", "--config", first, "-o", "json"))["due"] == {}
        made = [backup(hosts.new, first, "2"), backup(hosts.old, second, "3"), backup(hosts.new, first, "4")]
        assert not any(each["base"] for each in made)
        # Both releases maintain, in either order.
        for program, configuration in ((hosts.new, first), (hosts.old, second), (hosts.new, first)):
            program("run", "--once", "--config", configuration, "--identity", hosts.identity)
        # The second host is upgraded too.
        assert not backup(hosts.new, second, "5")["base"]
    hosts.new("verify", hosts.repository, "--all", "--level", "rebuilt", "--identity", hosts.identity)


def test_the_data_directory_of_the_previous_release_is_served(hosts: Hosts) -> None:
    place = hosts.root / "store"

    def write(endpoint: str, who: str) -> None:
        """Whoever serves the store has every earlier write, and takes new ones."""
        with connect(endpoint) as client:
            assert {name: value.text for name, value in client.get(prefix="who/").items()} == written
            client.put(f"who/{who}", who)
            client.put("often", who)
            client.delete("often")
            written[f"who/{who}"] = who

    written: dict[str, str] = {}
    with hosts.old.store(place) as endpoint:
        write(endpoint, "released")
    with Etcd(place, in_process=True) as etcd:
        write(etcd.endpoint, "upgraded")
    with Etcd(place, in_process=True) as etcd:
        write(etcd.endpoint, "again")
