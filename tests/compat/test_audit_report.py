"""The audit report shows who could read the backups, and what operators have done, without any name from etcd."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.samples.released_program import ReleasedProgram

pytestmark = pytest.mark.slow

etcd = small_cluster.etcd
server = small_cluster.server
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[TimerHosts]:
    with timer_hosts(tmp_path / "hosts") as running:
        running.variables["SUDO_USER"] = "alice"
        yield running


def report(hosts: TimerHosts, *words: str) -> Any:
    return json.loads(hosts.type("report", *words, "-o", "json").out)[0]


def test_an_object_restore_is_recorded_with_its_user_and_count_but_no_names(
    hosts: TimerHosts, etcd: EtcdProcess, server: SmallApiServer
) -> None:
    hosts.variables["KUBECONFIG"] = str(server.kubeconfig)
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        namespaces = Namespaces(client, hosts.now)
        namespaces.create("payroll", 3, days_ago=30)
        for number in range(8):
            namespaces.create(f"team-{number}", days_ago=30)
        hosts.set_up(["--endpoints", etcd.endpoint, "--no-archive"])
        namespaces.delete("payroll")
    restore = ("kube", "restore", "near", "-n", "payroll", "-i", hosts.key)
    hosts.must(*restore, "--dry-run")
    assert report(hosts)["actions"] == []
    hosts.must(*restore, "--yes")
    (action,) = report(hosts)["actions"]
    assert (
        action.items() >= {"kind": "object-restore", "host": socket.gethostname(), "user": "alice", "count": 4}.items()
    )
    assert not any(b"payroll" in file.read_bytes() for file in hosts.root.glob("near/record/*/*"))
    assert "Only commands on authorised hosts are audited" in " ".join(hosts.type("report").out.split())


@pytest.mark.extended
def test_a_command_that_cannot_record_its_action_says_so(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        client.kv.put(b"/payroll", b"1")
        hosts.set_up(["--endpoints", etcd.endpoint, "--no-archive"])
        for host, is_admitted in (("laptop", False), ("cp1", True)):
            client.kv.delete_range(b"/payroll")
            restore = ("restore-keys", "near", "/payroll", "--at", "latest", "-i", hosts.key, "--yes")
            for words in (restore, ("defragment",)):
                said = hosts.type(*words, "--endpoints", etcd.endpoint, host=host)
                assert said.status == 0, said.err
                assert ("not added to the audit log" in " ".join(said.err.split())) != is_admitted
    assert [one["text"] for one in report(hosts)["actions"]] == ["restored 1 etcd key", "defragmented 1 member"]
    assert not any(b"payroll" in file.read_bytes() for file in hosts.root.glob("near/record/*/*"))


@pytest.mark.extended
def test_access_key_changes_moves_and_silences_are_reported(hosts: TimerHosts, etcd: EtcdProcess) -> None:
    hosts.set_up(["--endpoints", etcd.endpoint, "--no-archive"], ("cp1", "cp2"))
    (kit,) = hosts.key.parent.glob("recovery-*")
    (hosts.root / "new").mkdir()
    for words in (
        ("recipient", "add", "near", "bob", RECIPIENT, "--root-key", kit, "-i", hosts.key),
        ("recipient", "remove", "near", "bob", "--root-key", kit, "-i", hosts.key),
        ("revoke", "near", "cp2", "--root-key", kit),
        ("silence", "--for", "1h", "--reason", "upgrade"),
        ("silence", "--end"),
        ("copy", "near", hosts.root / "new", "--switch"),
        ("recipient", "replace", "--root-key", kit, "--keys", hosts.root / "keys", "--yes"),
    ):
        hosts.wait(hours=1)
        said = hosts.type(*words)
        assert said.status in (0, 3), said.err
    whole = report(hosts)
    expected = ("cp2 was admitted", "bob was added", "bob was removed", "cp2 was revoked", "UTC: upgrade", "ended the")
    for action, text in zip(whole["actions"], (*expected, "moved the repository", "kit was replaced"), strict=True):
        assert text in action["text"]
    (bob,) = (one for one in whole["readers"] if one["name"] == "bob")
    assert [bob["since"], bob["until"]] == [action["time"] for action in whole["actions"][1:3]]
    assert "bob" not in {one["name"] for one in report(hosts, "--since", "4h")["readers"]}
    assert report(hosts, str(hosts.root / "new"))["readers"]
    page = hosts.root / "report.html"
    shown = hosts.type("report", "--html", page).out
    assert all("bob was removed" in text and "alice on" in text for text in (shown, page.read_text()))


@pytest.mark.extended
def test_the_last_release_finds_no_corruption_beside_the_new_documents(
    hosts: TimerHosts, etcd: EtcdProcess, tmp_path: Path
) -> None:
    hosts.set_up(["--endpoints", etcd.endpoint, "--no-archive"])
    hosts.must("silence", "--for", "1h", "--reason", "upgrade")
    hosts.must("defragment", "--endpoints", etcd.endpoint)
    near = str(hosts.root / "near")
    (tmp_path / "copy").mkdir()
    hosts.must("check", near)
    with ReleasedProgram("1e60d5540", tmp_path / "old", {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}) as old:
        old("check", near)
        old("copy", near, str(tmp_path / "copy"))
        assert json.loads(old("report", near, "-o", "json"))[0]["caveats"] == []
