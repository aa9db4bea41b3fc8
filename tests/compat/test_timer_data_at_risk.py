"""The timer and `status` count only what a recovery would restore, on one host and on three."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay.durable import mounts
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.harness.peers import Peer

ONE, THREE = ("cp1",), ("cp1", "cp2", "cp3")


class Site:
    """A real etcd and the hosts that back it up."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess, client: Client) -> None:
        self.hosts, self.etcd, self.client = hosts, etcd, client
        self.names: Sequence[str] = ()

    def set_up(self, names: Sequence[str], *options: str) -> None:
        self.names = names
        self.client.kv.put(b"/lasting", b"value")
        self.hosts.set_up(["--endpoints", self.etcd.endpoint, *options], names)

    def tick(self, minutes: int = 2) -> None:
        """Change a key, and start the timer of each host."""
        self.hosts.wait(minutes=minutes)
        self.client.kv.put(b"/counter", b"value")
        for name in self.names:
            self.hosts.type(*self.hosts.command_of_timer(name), host=name)

    def status(self, host: str = "cp1") -> Any:
        return json.loads(self.hosts.type("status", "-o", "json", host=host).out)[0]

    def at_risk(self, host: str = "cp1") -> timedelta:
        return timedelta(seconds=self.status(host)["rpo"]["now_seconds"])

    def backups(self) -> int:
        return len(self.hosts.backups(extra=False))

    def data_files(self) -> set[Path]:
        return {
            file for file in (self.hosts.root / "near/runs").rglob("*") if file.is_file() and "log" not in file.parts
        }


@pytest.fixture
def peer(request: pytest.FixtureRequest) -> Peer:
    return peers.peer(request.param) if getattr(request, "param", None) else request.getfixturevalue("newest_peer")


@pytest.fixture
def site(peer: Peer, start_etcd: Any, tmp_path: Path) -> Iterator[Site]:
    etcd = start_etcd(peer)
    with timer_hosts(tmp_path / "hosts") as hosts, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        yield Site(hosts, etcd, client)


@pytest.mark.extended
@pytest.mark.parametrize(("peer", "names"), [("3.4.23", ONE), (None, THREE)], indirect=["peer"])
def test_a_change_to_users_is_saved_by_one_host_at_most_once_an_hour(site: Site, names: Sequence[str]) -> None:
    site.set_up(names)
    site.tick()
    before = site.backups()
    site.client.auth.add_user("alice", "password")
    site.tick()
    site.tick()
    assert site.backups() == before + 1
    assert "Unsaved" not in site.hosts.must("status", host=names[-1])

    site.client.auth.add_role("reader")
    site.tick()
    site.tick(minutes=50)
    assert site.backups() == before + 1
    for host in (*names, "laptop"):
        assert "a change to etcd users or roles" in site.hosts.must("status", host=host)
        assert site.at_risk(host) > timedelta(minutes=50)

    site.tick(minutes=8)
    site.tick()
    assert site.backups() == before + 2
    assert site.at_risk() < timedelta(minutes=1)
    site.tick(minutes=70)
    assert (site.backups(), site.hosts.alerts) == (before + 2, [])


@pytest.mark.extended
@pytest.mark.parametrize("names", [ONE, THREE])
def test_a_corrupt_backup_is_replaced_and_stays_listed(site: Site, names: Sequence[str]) -> None:
    site.set_up(names)
    good = site.data_files()
    site.tick(minutes=300)
    site.hosts.must("run", "--now")
    for file in site.data_files() - good:
        file.write_bytes(bytes(file.stat().st_size))
    site.hosts.wait(minutes=1)
    before = site.backups()
    assert site.hosts.type("verify", "near", "--identity", site.hosts.key, host="laptop").status

    assert "because the latest backup is corrupt" in site.hosts.type("status").out
    newest = datetime.fromisoformat(site.status()["last_point"])
    assert site.hosts.now() - newest > timedelta(minutes=300)
    with site.hosts.console() as console:
        assert "backup is corrupt" in console.get("/etcd").body

    for _ in range(3):
        site.tick()
    assert site.backups() == before + 1
    site.hosts.must("restore", "near", "--to", "restored.db", "--identity", site.hosts.key)
    assert site.at_risk() < timedelta(minutes=3)
    assert "verification-failed" in site.hosts.type("status").out


def test_the_timer_notices_that_no_private_key_opens_the_newest_backup(site: Site) -> None:
    site.set_up(ONE, "--no-archive")  # the change archive would upload the key slots again
    shutil.rmtree(site.hosts.root / "near/keys")
    site.tick(minutes=31)
    site.hosts.must("restore", site.hosts.root / "near", "--to", "restored.db", "-i", site.hosts.key, host="laptop")


def test_the_timer_notices_deleted_data_files_by_itself(site: Site) -> None:
    site.set_up(ONE)
    for file in site.data_files():
        file.unlink()
    site.tick()
    site.hosts.must("restore", "near", "--to", "restored.db", "--identity", site.hosts.key)
    assert len(site.hosts.alerts) == 1


@pytest.mark.extended
@pytest.mark.parametrize(("names", "has_second"), [(ONE, False), (THREE, True)])
def test_the_printed_commands_rebuild_a_lost_repository_but_not_below_an_empty_mount_point(
    site: Site, names: Sequence[str], has_second: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts = site.hosts
    site.set_up(ONE, *(["--to", str(hosts.root / "far")] if has_second else []))
    kit = next(hosts.key.parent.glob("recovery-*"))
    for name in names[1:]:
        hosts.must("admit", "--writer", name, "--root-key", kit, host=name)
        hosts.must("run", "--now", host=name)
    site.tick()
    shutil.rmtree(hosts.root / "near")
    site.tick()

    advice = next(one["remedy"] for one in site.status()["findings"] if one["code"] == "copy-unreachable")
    assert advice.index("mount") < advice.index("destroyed")
    words, *others = (shlex.split(one.replace("KIT", str(kit))) for one in re.findall(r"`backstay ([^`]*)`", advice))
    assert len(others) == (len(names) > 1)
    with monkeypatch.context() as patch:
        patch.setattr(mounts, "points_of_units", lambda _: [str(hosts.root / "near")])
        assert "is not mounted" in hosts.type(*words).err
        assert not (hosts.root / "near").exists()

    assert "backstay init" in hosts.type("repair", words[1]).err
    assert "SECRET-KEY" not in hosts.must(*words)
    site.tick()
    assert all(copy["newest"] for copy in site.status()["copies"])
    for name in names[1:]:
        hosts.must(*others[0], "--writer", name, host=name)
    for name in (*names, *names):
        hosts.wait(minutes=2)
        site.client.kv.put(b"/counter", name.encode())
        hosts.must("run", "--now", host=name)
    assert hosts.must("status").startswith("OK")
    hosts.must("restore", hosts.root / "near", "--to", "restored.db", "--identity", hosts.key)


def test_a_lost_repository_is_not_filled_with_a_copy_of_another_one_of_the_cluster(site: Site) -> None:
    hosts = site.hosts
    site.set_up(ONE)
    far = hosts.root / "far"
    hosts.must("config", "add", "--to", f"far={far}")
    shutil.rmtree(far)
    far.mkdir()
    for words in (("near", "far"), ("near", "far", "--dry-run"), (hosts.root / "near", far)):
        said = hosts.type("copy", *words)
        assert said.status == 2 and "backstay init far --root-key KIT" in said.err
    assert not any(far.iterdir())
    hosts.must("init", "far", "--root-key", next(hosts.key.parent.glob("recovery-*")))

    (hosts.root / "mirror").mkdir()
    hosts.must("copy", "near", hosts.root / "mirror")


def test_a_summary_is_not_ok_if_the_saved_changes_of_a_cluster_are_old(site: Site) -> None:
    site.set_up(ONE)
    site.tick()
    fleet = site.hosts.root / "fleet"
    fleet.mkdir()
    for name in ("a", "b"):
        shutil.copy(site.hosts.config, fleet / f"{name}.toml")
    assert site.hosts.must("status", "--config", fleet, host="watcher").startswith("All 2 clusters are OK")
    site.hosts.wait(hours=6)
    summary = site.hosts.must("status", "--config", fleet, host="watcher")
    assert summary.startswith("2 of 2 clusters may have unsaved changes")
    assert "OK" not in summary


def test_a_run_publishes_its_deadline_when_it_starts_and_when_it_ends(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts = site.hosts
    site.set_up(ONE)
    file, during = hosts.root / "backstay.prom", list[timedelta]()

    def allowed() -> timedelta:
        (value,) = re.findall(r"(?m)^backstay_report_deadline_timestamp_seconds\S+ (.*)", file.read_text())
        return timedelta(minutes=round((float(value) - hosts.now().timestamp()) / 60))

    hosts.must("run", "--once", "--metrics-file", file)
    assert allowed() == timedelta(hours=1)  # nothing shows what starts the runs
    shutil.copytree(hosts.root / "units-cp1", hosts.root / "etc/systemd/system")

    def look(_: object) -> None:
        assert "backstay_last_success_timestamp_seconds" in file.read_text()
        during.append(allowed())

    monkeypatch.setattr("backstay.daemon.agent_run.AgentRun.check_deletions", look)
    hosts.must("run", "--once", "--metrics-file", file)
    assert (during, allowed()) == ([timedelta(hours=4, minutes=2)], timedelta(minutes=2))
    for schedule, minutes in (("*/5 * * * *", 5), ("@hourly", 60), ("0 2 * * *", 25 * 60)):
        hosts.variables["BACKSTAY_RUN_SCHEDULE"] = schedule
        hosts.must("run", "--once", "--metrics-file", file)
        assert allowed() == timedelta(minutes=minutes)
