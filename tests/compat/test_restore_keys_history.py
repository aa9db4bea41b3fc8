"""`restore-keys` without --at finds the values in etcd's own history, the archive and the backups. The keys have left the host."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import Said, TimerHosts, timer_hosts
from tests.support.commands.keyboard import Keyboard
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

PREFIX = ("--prefix", "/app/")


class App:
    """An application whose keys /app/a, /app/b and /app/c were `night` in the backup, and are `noon` in the archive."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess, client: Client) -> None:
        self.hosts, self.etcd, self.client = hosts, etcd, client
        for number in range(30):
            client.kv.put(b"/other/%d" % number, b"")
        self.put("night", "abc")
        hosts.set_up(["--endpoints", etcd.endpoint], ("cp1", "cp2"))
        hosts.must("run", "--now")
        self.put("noon", "abc")
        self.tick()

    def put(self, value: str, names: str, lease: int = 0) -> None:
        for name in names:
            self.client.kv.put(f"/app/{name}".encode(), value.encode(), lease=lease)

    def delete(self, names: str) -> None:
        for name in names:
            self.client.kv.delete_range(f"/app/{name}".encode())

    def compact(self) -> None:
        self.client.kv.compact(self.client.kv.put(b"/other/0", b"").header.revision, physical=True)

    def tick(self) -> None:
        self.hosts.wait(minutes=2)
        self.hosts.timer()

    def restore(self, *words: object, status: int = 0, host: str = "cp1", yes: bool = True) -> Said:
        said = self.hosts.type(
            "restore-keys", "near", *words, "--endpoints", self.etcd.endpoint, *["-y"] * yes, host=host
        )
        assert said.status == status, said.out + said.err
        return said

    @property
    def values(self) -> dict[str, str]:
        items = self.client.kv.range(b"/app/", range_end=b"/app0").items
        return {item.key.decode().removeprefix("/app/"): item.value.decode() for item in items}

    @property
    def revision(self) -> int:
        return self.client.kv.range(b"/").header.revision


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[App]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with (
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        timer_hosts(tmp_path / "hosts") as hosts,
    ):
        yield App(hosts, etcd, client)


def states_in(said: Said) -> list[str]:
    return re.findall(r"--at (\S+):", said.err)


@pytest.mark.extended
def test_the_last_values_come_back_wherever_the_deletion_is_and_a_second_run_changes_nothing(app: App) -> None:
    for place in ("etcd", "archive", "backup"):
        app.put(place, "abcd")
        app.delete("ab")
        app.put("during the deletion", "c")
        app.delete("cd")
        if place != "etcd":
            app.tick()
            app.compact()
        if place == "backup":
            app.hosts.type("run", "--now")
        key = ["-i", app.hosts.key] * (place == "backup")
        app.restore("/app/d", *key)
        assert app.values == {"d": place}
        app.restore(*PREFIX, *key)
        assert app.values == {"a": place, "b": place, "c": "during the deletion", "d": place}
        revision = app.revision
        app.restore(*PREFIX, *key)
        app.restore("/app/d", *key)
        assert app.revision == revision
        app.tick()
        app.tick()


@pytest.mark.extended
def test_several_deletions_need_a_choice_and_expired_leases_do_not_count(app: App) -> None:
    app.delete("a")
    app.tick()
    app.put("evening", "b")
    app.delete("bc")
    app.tick()
    lease = app.client.lease.grant(600).lease_id
    app.put("lock", "l", lease)
    app.client.lease.revoke(lease)
    newer, older = states_in(app.restore(*PREFIX, status=2))
    assert app.values == {} and states_in(app.restore(*PREFIX, "--dry-run")) == [newer, older]
    app.restore(*PREFIX, "--at", newer)
    assert app.values == {"b": "evening", "c": "noon"}

    assert states_in(app.restore(*PREFIX, status=2)) == [older], "a repetition does not move on to the older deletion"
    app.delete("bc")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.stdin", Keyboard("2\ny\n"))
        app.restore(*PREFIX, yes=False)
    assert app.values == {"a": "noon", "b": "evening", "c": "noon"}


@pytest.mark.extended
def test_each_named_key_gets_its_own_last_value(app: App) -> None:
    app.delete("a")
    app.tick()
    app.put("evening", "bd")
    app.delete("bd")
    app.tick()
    app.compact()
    app.restore("/app/a", "/app/b", "/app/d")
    assert app.values == {"a": "noon", "b": "evening", "c": "noon", "d": "evening"}
    assert "/app/never" in app.restore("/app/never", "-i", app.hosts.key, status=1).err


def test_overwrite_lists_the_earlier_values(app: App) -> None:
    app.put("evening", "a")
    app.put("broken", "a")
    overwrite = ("/app/a", "--overwrite", "/app/a")
    states = states_in(app.restore(*overwrite, status=2))
    assert app.values["a"] == "broken"
    for state, value in zip(states, ("evening", "noon", "night"), strict=True):
        app.restore(*overwrite, "--at", state)
        assert app.values["a"] == value


def test_a_key_that_the_application_has_created_again_is_a_conflict(app: App) -> None:
    app.delete("abc")
    app.put("default", "a")
    app.tick()
    assert "/app/a" in app.restore(*PREFIX, status=3).err
    assert app.values == {"a": "default", "b": "noon", "c": "noon"}
    app.restore("/app/a", status=3)


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("filler", [0, 20], ids=["behind the archive", "beyond the archive"])
def test_a_restored_etcd_answers_from_its_own_history(app: App, tmp_path: Path, filler: int) -> None:
    app.etcd.stop()
    shutil.copytree(app.etcd.data_dir, tmp_path / "older")
    app.etcd.start()
    app.put("abandoned", "abcx")
    app.delete("ab")
    app.tick()
    app.etcd.stop()
    shutil.rmtree(app.etcd.data_dir)
    shutil.copytree(tmp_path / "older", app.etcd.data_dir)
    app.etcd.start()
    app.put("today", "ab")
    app.delete("ab")
    for _ in range(filler):
        app.client.kv.put(b"/other/0", b"")
    for _ in range(2):
        app.restore(*PREFIX)
        assert app.values == {"a": "today", "b": "today", "c": "noon"}


def test_values_that_are_known_to_be_outdated_are_not_written_unasked(app: App) -> None:
    app.put("evening", "a")
    app.hosts.wait(minutes=2)
    app.hosts.must("run", "--now", host="cp2")
    app.delete("b")
    app.restore("/app/b")
    app.delete("a")
    app.compact()
    said = app.restore("/app/a", status=2)
    assert "--identity" in said.err and "a" not in app.values
    assert "may be missing" in app.restore("/app/a", "-i", app.hosts.key).err
    assert app.values["a"] == "evening"


def test_etcd_s_history_is_used_while_the_repository_is_unreachable(app: App) -> None:
    app.put("evening", "ab")
    app.delete("ab")
    (app.hosts.root / "near").rename(app.hosts.root / "away")
    app.restore("/app/a")
    assert "only the etcd revision history was searched" in app.restore(*PREFIX, status=3).err
    assert app.values == {"a": "evening", "b": "evening", "c": "noon"}
