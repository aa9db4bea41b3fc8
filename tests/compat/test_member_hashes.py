"""Backups and the watch find a member with different data, without making a member compute a hash."""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.formats.hashkv import stores_hashes
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.snapshot import hash_history
from backstay.snapshot.save import save
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.etcd.compacted_cluster import CompactedCluster
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd, free_ports
from tests.support.harness import peers
from tests.support.harness.peers import Peer

VALUE = b"the value that one member changes"
STORING = [version for version in peers.VERSIONS if stores_hashes(version)]
_TOML = """
state_dir = "{cli.state}"

[repositories.near]
location = "{cli.place}"

[clusters.etcd]
endpoints = ["{endpoint}"]
tier = "production"
repositories = ["near"]
"""


def client_of(member: EtcdProcess) -> Client:
    return Client(ConnectionOptions.of([member.endpoint]))


class Site:
    """Three members, and a host that backs up the member `one`. For that host, every database is large."""

    def __init__(self, cluster: CompactedCluster, cli: RepositoryCli) -> None:
        self.cluster = cluster
        self.cli = cli
        self._config = cli.directory / "backstay.toml"
        self._config.write_text(_TOML.format(cli=cli, endpoint=cluster.members["one"].endpoint))
        self._alerts = cli.directory / "alerts"
        cli.found()
        cluster.compact()

    def run(self, *words: object) -> int:
        alert = f"/bin/sh -c '/bin/cat >> {self._alerts}'"
        return self.cli.run(*words, BACKSTAY_CONFIG=str(self._config), BACKSTAY_ALERT=alert, PATH="")

    def configure(self, line: str) -> None:
        self._config.write_text(f"{self._config.read_text()}{line}\n")

    def back_up(self) -> None:
        assert self.run("backup") == 0, self.cli.err

    def require_backup_of_majority(self) -> None:
        """A backup is stored with the right value, and reports the member that differs."""
        assert self.run("backup") == 3, self.cli.err
        assert "differs from the other members" in self.cli.err
        assert self.run("get", "near", "/value") == 0, self.cli.err
        assert VALUE.decode() in self.cli.out

    def look(self) -> list[str]:
        """Let the timer run when the next look is due. Returns what the watch has found about the hashes."""
        (self.cli.state / "clusters/etcd/etcd-alert").unlink(missing_ok=True)
        self.run("run", "--once")
        self.run("status", "-o", "json")
        (status,) = json.loads(self.cli.out)
        assert "checks-unfinished" not in str(status["etcd"])
        return [problem["evidence"] for problem in status["etcd"]["problems"] if problem["code"] == "hashes-differ"]

    def alerts(self) -> str:
        return self._alerts.read_text()

    def restart(self, name: str) -> None:
        self.cluster.members[name].stop()
        self.cluster.start()

    def put_value(self, name: str) -> None:
        with client_of(self.cluster.members[name]) as client:
            client.kv.put(b"/value", VALUE)

    def change_value(self, name: str) -> None:
        """Change a value on the disk of one member. No earlier backup has the right one, which would show the change."""
        self.put_value(name)
        member = self.cluster.members[name]
        member.stop()
        database = member.data_dir / "member/snap/db"
        content = database.read_bytes()
        assert VALUE in content
        database.write_bytes(content.replace(VALUE, VALUE.upper()))
        self.cluster.start()


@pytest.fixture
def site(
    peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Site]:
    monkeypatch.setattr(sys.modules[save.__module__], "_QUICKLY_HASHED_BYTES", 0)
    cluster = CompactedCluster(peer, tmp_path / "etcd", extra_args=["--strict-reconfig-check=false"])
    try:
        yield Site(cluster.start(), RepositoryCli(tmp_path, capsys))
    finally:
        cluster.kill()


@pytest.fixture(params=peers.each_release(STORING))
def peer(request: pytest.FixtureRequest) -> Peer:
    return peers.peer(request.param)


@pytest.mark.extended
@pytest.mark.parametrize("changed", ["one", "two"])
def test_a_changed_value_is_reported_after_three_compactions(site: Site, changed: str) -> None:
    """The first one is older than the value, and the second one must have become the one before the last."""
    site.cluster.compact()
    site.back_up()
    site.change_value(changed)
    site.back_up()
    for _ in range(2):
        site.cluster.compact()
        assert site.look() == []
    site.cluster.compact()
    (evidence,) = site.look()
    assert f"member {changed}:" in evidence
    assert "[hashes-differ]" in site.alerts()
    site.run("status")
    assert ("[backup-diverged]" in site.cli.out) == (changed == "one"), site.cli.out
    site.require_backup_of_majority()
    assert site.cluster.computed_hashes() == 0


@pytest.mark.extended
def test_the_report_outlasts_a_restart_and_ends_with_a_repair_and_a_new_backup(site: Site) -> None:
    site.cluster.compact()
    site.back_up()
    site.change_value("one")
    site.back_up()
    for _ in range(3):
        site.cluster.compact()
        found = site.look()
    assert found
    site.restart("one")
    assert site.look() == found
    site.require_backup_of_majority()

    site.put_value("one")
    for _ in range(3):
        site.cluster.compact()
        found = site.look()
    assert found == []
    assert "member-outvoted" in site.cli.out
    site.back_up()
    site.run("status")
    assert "member-outvoted" not in site.cli.out and "backup-diverged" not in site.cli.out


@pytest.mark.extended
def test_a_rolling_restart_and_a_learner_cause_no_alarm_and_no_pause(site: Site, start_etcd: StartEtcd) -> None:
    site.cluster.compact()
    site.back_up()
    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    with client_of(site.cluster.members["one"]) as client:
        client.cluster.add([url], is_learner=True)
    start_etcd(
        site.cluster.peer,
        name="learner",
        peer_port=port,
        initial_cluster=f"{site.cluster.initial_cluster},learner={url}",
        initial_cluster_state="existing",
        ready_path="/version",
    )
    for name in site.cluster.names:
        site.restart(name)
        assert site.look() == []
        site.back_up()
        assert site.cluster.computed_hashes() == 0
        site.cluster.compact()
    site.cluster.compact()
    assert site.look() == []


@pytest.mark.extended
def test_without_new_compactions_the_members_compute_their_hashes_once_a_day(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(2):
        site.back_up()
        assert site.look() == []
        assert site.cluster.computed_hashes() == 2
    monkeypatch.setattr(hash_history, "DUE_AFTER_SECONDS", 0)
    site.change_value("three")
    site.require_backup_of_majority()


@pytest.mark.parametrize("peer", peers.each_release(sorted(set(peers.VERSIONS) - set(STORING))), indirect=True)
def test_a_release_without_stored_hashes_is_still_compared(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for _ in range(2):
        site.cluster.compact()
        site.back_up()
        assert site.look() == []
        assert site.cluster.computed_hashes() == 2
    monkeypatch.setattr(hash_history, "DUE_AFTER_SECONDS", 0)
    site.change_value("two")
    site.require_backup_of_majority()


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("changed", ["one", "three"], ids=["the member of this host", "another member"])
def test_a_member_that_differs_stops_neither_the_backups_nor_the_archive(
    site: Site, monkeypatch: pytest.MonkeyPatch, changed: str
) -> None:
    """The last revision is the one that differs, so the archive cannot prove its history on that member."""
    monkeypatch.setattr(sys.modules[save.__module__], "_QUICKLY_HASHED_BYTES", 1 << 30)
    site.configure('keep_changes = "7d"')
    site.change_value(changed)
    site.require_backup_of_majority()
    with client_of(site.cluster.members["one"]) as client:
        client.kv.put(b"/later", b"archived")
    site.run("run", "--once")
    site.run("status")
    assert "[member-outvoted]" in site.cli.out and "Paused" not in site.cli.out
    assert "[member-outvoted]" in site.alerts()
    site.run("list", "near", "-o", "json")
    assert len(json.loads(site.cli.out)) == 1
    restored = site.cli.directory / "restored.db"
    site.run("restore", "near", "--to", restored)
    assert all(value in restored.read_bytes() for value in (b"archived", VALUE))


def test_three_members_that_all_differ_get_no_backup(site: Site) -> None:
    site.change_value("one")
    member = site.cluster.members["two"]
    member.stop()
    database = member.data_dir / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(VALUE, VALUE.title()))
    site.cluster.start()
    assert site.run("backup") == 4
    assert "members-disagree" in site.cli.err


@pytest.mark.extended
@pytest.mark.parametrize("compactions", [0, 2], ids=["a fresh hash differs", "a newer stored hash differs"])
def test_an_old_agreement_does_not_outvote_a_member_that_has_the_right_data(site: Site, compactions: int) -> None:
    """Only the member that was away is due. The stored hash of the third is older than the damage."""
    cluster = site.cluster
    away = cluster.members.pop("three")
    away.stop()
    for _ in range(3):
        cluster.compact()
        site.back_up()
    cluster.members["three"] = away
    cluster.start()
    site.restart("three")
    site.put_value("one")
    database = cluster.members["one"].data_dir / "member/snap/db"
    assert wait_until(lambda: VALUE in database.read_bytes(), SystemClock(), timeout=60)
    with database.open("r+b") as file:  # a restart would make the member forget its stored hashes
        for found in re.finditer(re.escape(VALUE), file.read()):
            os.pwrite(file.fileno(), VALUE.upper(), found.start())
    for _ in range(compactions):
        cluster.compact()
    site.require_backup_of_majority()
