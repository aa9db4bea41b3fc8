"""`recover` for a real etcd under a stand-in for docker. tests/cluster has the real docker."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.recover.journal_lines import Journal
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.supervised_hosts import PREFIX, ContainerHost

STEPS = ("exchange", "stop", "restore", "prove", "etcd")
ENDS = [(step, way_out) for step in STEPS for way_out in ("--resume", "--rollback")]


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path) -> Iterator[ContainerHost]:
    plane = ControlPlane(tmp_path / "host", newest_peer)
    with ContainerHost(plane, f"{plane.name}={plane.peer_url}") as host:
        host.start()
        host.wait_serving()
        with host.client() as client:
            client.kv.put(PREFIX + b"saved", b"saved")
            assert host.backstay("snapshot", "save", host.root / "etcd.db").status == 0
            client.kv.put(PREFIX + b"later", b"later")
        yield host


def interrupt(host: ContainerHost, kind: str, step: str) -> None:
    """Begin a recovery, which ends just before this line of its journal."""
    add = Journal.add

    def add_or_end(journal: Journal, written: str, **fields: Any) -> None:
        if (written, fields.get("step")) == (kind, step):
            raise KeyboardInterrupt
        add(journal, written, **fields)

    with mock.patch.object(Journal, "add", add_or_end):
        assert host.backstay("recover", "--from", host.root / "etcd.db", "--cluster-name", host.name, "--yes").status


def as_released(host: ContainerHost) -> None:
    """Up to 0.3.0, the step `stop` had no result."""
    (journal,) = host.root.glob("var/lib/backstay/recover/*/journal.jsonl")
    lines = [json.loads(line) for line in journal.read_text().splitlines()]
    for line in lines:
        line.get("result", {}).pop("old", None)
    journal.write_text("".join(f"{json.dumps(line)}\n" for line in lines))


@pytest.mark.parametrize("end", ENDS, ids="".join)
def test_an_interrupted_recovery_ends_although_the_container_starts(host: ContainerHost, end: tuple[str, str]) -> None:
    step, way_out = end
    interrupt(host, "done", step)
    if host.process is None:
        host.start()
        host.plane.wait_for(lambda: host.process is None, "etcd runs on a directory that is held")
    done = host.backstay("recover", way_out, "--yes")
    assert done.status == 0, done.err
    host.wait_serving()
    assert host.served(30) == {b"saved", *([b"later"] if way_out == "--rollback" else [])}


def test_a_member_that_might_not_start_again_does_not_stand_by(host: ContainerHost) -> None:
    host.failing.add("docker")
    assert "might fail to restart" in host.backstay("recover", "--stand-by", "--yes").err
    assert host.served(30) == {b"saved", b"later"}


@pytest.mark.integration
def test_an_old_journal_keeps_the_old_data_if_the_restored_directory_is_deleted(host: ContainerHost) -> None:
    interrupt(host, "began", "exchange")
    as_released(host)
    shutil.rmtree(next(host.data.parent.glob("etcd.recover-*")))
    assert "the restored data is missing" in host.backstay("recover", "--resume").err
    assert host.backstay("recover", "--rollback", "--yes").status == 0
    host.wait_serving()
    assert host.served(30) == {b"saved", b"later"}


def test_an_old_journal_of_a_host_without_old_data_is_resumed(host: ContainerHost) -> None:
    host.stop()
    shutil.rmtree(host.data)
    interrupt(host, "done", "exchange")
    as_released(host)
    assert host.backstay("recover", "--resume").status == 0
    assert host.served(30) == {b"saved"}


def test_a_member_is_defragmented_at_the_address_at_which_it_answers(host: ContainerHost) -> None:
    host.stop()
    host.set("advertise-client-urls", "https://etcd.invalid:2379")
    host.start()
    host.wait_serving()
    done = host.backstay("defragment", "--compact")
    assert done.status == 0, done.err
