"""`backstay silence` defers the availability alerts of all hosts for a limited time, and never those about data loss."""

import json
import os
import re
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer
from tests.support.kubernetes.namespace_lives import Namespaces

pytestmark = pytest.mark.slow

TWO = ("cp1", "cp2")
SILENCE = ("silence", "--for", "2h", "--reason", "upgrade")
OUTAGE = "etcd health check failed for cluster etcd"


@pytest.fixture
def etcd(start_etcd: StartEtcd, newest_peer: Peer) -> EtcdProcess:
    return start_etcd(newest_peer)


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[TimerHosts]:
    with timer_hosts(tmp_path / "hosts") as running:
        running.variables["SUDO_USER"] = "alice"
        yield running


def set_up(hosts: TimerHosts, etcd: EtcdProcess, names: tuple[str, ...] = ("cp1",), *options: object) -> None:
    hosts.set_up(["--endpoints", etcd.endpoint, "--no-archive", *map(str, options)], names, watches=True)


def runs(hosts: TimerHosts, count: int = 4, names: tuple[str, ...] = ("cp1",)) -> list[str]:
    """Start the timers `count` times, and return the subjects of their alerts."""
    for _ in range(count):
        hosts.wait(minutes=2)
        for name in names:
            hosts.type("run", "--once", host=name)
    subjects = [alert["text"].partition("\n")[0] for alert in hosts.alerts]
    hosts.alerts.clear()
    return subjects


def shown(hosts: TimerHosts, host: str = "cp1") -> Any:
    return json.loads(hosts.type("status", "-o", "json", host=host).out)[0]["silence"]


def test_a_single_member_is_upgraded_without_an_alert_on_any_host(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    set_up(hosts, etcd, TWO)
    assert "heartbeat check" in " ".join(hosts.must(*SILENCE).split())
    assert shown(hosts, "cp2").items() >= {"reason": "upgrade", "user": "alice", "host": socket.gethostname()}.items()
    assert f"set by alice on {socket.gethostname()}: upgrade" in " ".join(hosts.type("status", host="cp2").out.split())
    etcd.stop()
    assert hosts.type("run", "--now", host="cp2").status != 0
    assert runs(hosts, names=TWO) == []
    etcd.start()
    backups = len(hosts.backups(extra=False))
    hosts.must("run", "--now", host="cp2")
    assert len(hosts.backups(extra=False)) == backups + 1
    assert runs(hosts, 1, TWO) == []
    hosts.wait(hours=2)
    assert runs(hosts, 1, TWO) == []
    assert shown(hosts) is None


@pytest.mark.extended
@pytest.mark.parametrize("ends_early", [False, True])
def test_a_problem_that_outlasts_the_silence_is_alerted(hosts: TimerHosts, etcd: EtcdProcess, ends_early: bool) -> None:
    set_up(hosts, etcd, TWO)
    hosts.must(*SILENCE)
    etcd.stop()
    assert runs(hosts) == []
    if ends_early:
        hosts.must("silence", "--end", host="cp2")
    else:
        hosts.wait(hours=2)
    assert runs(hosts, 1) == [OUTAGE]


@pytest.mark.extended
def test_a_namespace_deleted_during_a_silence_is_reported(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        namespaces = Namespaces(client, hosts.now)
        for number in range(12):
            namespaces.create(f"team-{number}", days_ago=30)
        set_up(hosts, etcd)
        hosts.must(*SILENCE)
        namespaces.delete("team-3")
        (subject,) = runs(hosts, 2)
    assert "deleted" in subject


@pytest.mark.extended
def test_the_rpo_alert_is_not_muted(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    set_up(hosts, etcd)
    hosts.wait(hours=11)
    hosts.must("silence", "--for", "24h", "--reason", "upgrade")
    etcd.stop()
    hosts.wait(hours=2)
    assert runs(hosts) == []
    hosts.wait(hours=13)
    hosts.type("run", "--once")
    assert ["rpo-breached" in alert["text"] for alert in hosts.alerts] == [True]


@pytest.mark.extended
def test_a_silence_resolves_no_alert(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    set_up(hosts, etcd)
    etcd.stop()
    assert runs(hosts) == [OUTAGE]
    hosts.must(*SILENCE)
    assert runs(hosts, 2) == []
    etcd.start()
    assert runs(hosts, 1) == ["The etcd problem in cluster etcd is resolved"]


@pytest.mark.extended
def test_the_end_is_published_at_once_and_by_each_run_for_one_request(
    hosts: TimerHosts, etcd: EtcdProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    (hosts.root / "metrics").mkdir()
    set_up(hosts, etcd, TWO, "--metrics-dir", hosts.root / "metrics")
    (file,) = (hosts.root / "metrics").iterdir()

    def remaining_hours() -> float:
        (end,) = re.findall(r"(?m)^backstay_silence_end_timestamp_seconds\S+ (.*)", file.read_text())
        return round((float(end) - hosts.now().timestamp()) / 3600, 1)

    assert "silence" not in file.read_text()
    hosts.must(*SILENCE)
    assert remaining_hours() == 2
    assert "backstay_last_success" in file.read_text()
    file.unlink()
    hosts.timer("cp2")
    assert remaining_hours() == 2
    hosts.must("silence", "--end")
    assert remaining_hours() == 0
    hosts.timer()
    read: list[str] = []
    get = LocalStore.get
    monkeypatch.setattr(LocalStore, "get", lambda store, name, **span: (read.append(name), get(store, name, **span))[1])
    hosts.timer()
    assert sum(name.startswith("silences/") for name in read) == 1


@pytest.mark.extended
def test_a_repository_without_the_note_gives_status_3_and_a_known_note_applies_without_storage(
    hosts: TimerHosts, etcd: EtcdProcess
) -> None:
    set_up(hosts, etcd, ("cp1",), "--to", hosts.root / "far")
    (hosts.root / "far").rename(hosts.root / "far-unmounted")
    said = hosts.type(*SILENCE, "-o", "json")
    assert said.status == 3
    assert [len(json.loads(said.out)[field]) for field in ("repositories", "missing_in")] == [1, 1]
    (hosts.root / "near").rename(hosts.root / "near-unmounted")
    assert hosts.type("silence", "--end").status not in (0, 3)
    etcd.stop()
    assert OUTAGE not in runs(hosts)


@pytest.mark.extended
def test_only_an_admitted_host_can_silence_and_bad_input_changes_nothing(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    set_up(hosts, etcd, TWO)
    for words in (
        ("--for", "25h", "--reason", "x"),
        ("--for", "1mo", "--reason", "x"),
        ("--for", "2", "--reason", "x"),
        ("--for", "2h"),
        ("--for", "2h", "--reason", "two\nlines"),
        ("--for", "2h", "--reason", "x", "--end"),
        (),
    ):
        assert hosts.type("silence", *words).status == errors.Usage.kind.exit_status
    assert "would be muted" in " ".join(hosts.must(*SILENCE, "--dry-run").split())
    assert hosts.type(*SILENCE, host="laptop").status == errors.SigningKeyInvalid.kind.exit_status
    assert not (hosts.root / "near/silences").exists()
    hosts.must(*SILENCE, host="cp2")
    (note,) = (hosts.root / "near/silences").iterdir()
    signed = note.read_bytes()
    note.write_bytes(signed.replace(b"upgrade", b"forgery"))
    assert shown(hosts) is None
    note.write_bytes(signed)
    assert shown(hosts) is not None
    (kit,) = hosts.key.parent.glob("recovery-*")
    hosts.must("revoke", "near", "cp2", "--root-key", kit)
    assert shown(hosts) is None


def test_pause_points_to_silence(hosts: TimerHosts) -> None:
    assert "backstay silence" in " ".join(hosts.type("pause").err.split())


@pytest.mark.extended
@pytest.mark.parametrize("hours", [-3, 3])
def test_a_clock_that_differs_from_the_storage_gives_status_3(
    hosts: TimerHosts, etcd: EtcdProcess, monkeypatch: pytest.MonkeyPatch, hours: int
) -> None:
    """The other hosts would treat the note as expired, or ignore it because it is dated in the future."""
    set_up(hosts, etcd)
    put = LocalStore.put

    def put_with_other_time(store: LocalStore, name: str, *rest: Any, **options: Any) -> int:
        size = put(store, name, *rest, **options)
        os.utime(Path(store.location, name), (hosts.now().timestamp() + hours * 3600,) * 2)
        return size

    with monkeypatch.context() as patch:
        patch.setattr(LocalStore, "put", put_with_other_time)
        said = hosts.type(*SILENCE)
    assert (said.status, "clock" in said.err) == (3, True)


@pytest.mark.extended
def test_data_loss_during_a_silence_is_alerted(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        for number in range(50):
            client.kv.put(b"/shop/%d" % number, b"value")
    set_up(hosts, etcd)
    hosts.must(*SILENCE)
    etcd.stop()
    assert runs(hosts) == []
    shutil.rmtree(etcd.data_dir)
    etcd.start()
    hosts.type("run", "--now")
    assert any("history-break" in alert["text"] for alert in hosts.alerts), hosts.alerts
