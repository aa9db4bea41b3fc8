"""A large backup is planned from its manifest, and restored while the person reads the plan."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from backstay import errors
from backstay.recover.host import control_plane
from backstay.recover.sources import unread_backup
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import DATA, MEMBER_NAME, ControlPlane
from tests.support.incidents.recoveries import fill

CONFIRMED = ("recover", "--yes", "--cluster-name", MEMBER_NAME)


@pytest.fixture
def host(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Iterator[ProtectedHost]:
    monkeypatch.setattr(unread_backup, "READ_AT_ONCE_BYTES", 0)
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.environment["PATH"] = str(newest_peer.etcd.parent)
        host.configure(archives=False)
        plane.wait_ready()
        fill(plane, 20)
        assert host.run("backup", "near") == 0, host.err
        yield host


def served(plane: ControlPlane) -> dict[bytes, bytes]:
    with plane.client() as client:
        return {item.key: item.value for item in client.kv.range(b"/", range_end=b"0").items}


def empty_the_disk(plane: ControlPlane, *flags: str) -> None:
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    shutil.rmtree(plane.data / "member")
    plane.write_manifest("etcd", plane.etcd_command(*flags))
    plane.kubelet.go_on()
    plane.wait_ready()


def has_started_second_etcd(report: Any) -> bool:
    return Path(report["journal"]).with_name("quarantine.log").exists()


def test_the_plan_says_what_it_would_say_after_reading_the_backup(
    host: ProtectedHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = served(host.plane)
    assert host.run("drill", "near") == 0, host.err
    empty_the_disk(host.plane)
    (host.plane.manifests / "kube-apiserver.yaml").unlink()  # now only the keys show that this is Kubernetes
    host.plane.wait_for(lambda: host.plane.kubelet.process("kube-apiserver") is None, "the API server does not end")
    unread = host.plan()
    assert unread["is_of_kubernetes"]
    assert "reading backup data" not in host.err
    with monkeypatch.context() as patch:
        patch.setattr(unread_backup, "READ_AT_ONCE_BYTES", 1 << 30)
        read = host.plan()
        assert "reading backup data" in host.err
    for field in (
        "source",
        "revision_before",
        "revision_after",
        "changes",
        "lasting_keys",
        "compared",
        "why_incomplete",
    ):
        assert unread[field] == read[field]
    assert unread["sources"][0] == read["sources"][0]
    assert [notice for notice in unread["notices"] if "not been verified yet" not in notice] == read["notices"]
    assert unread["is_timed_by_drill"]
    assert unread["drilled_sha256"] and read["drilled_sha256"]

    left = host.plane.data.with_name("etcd.source-20200101T000000Z")
    left.mkdir()
    report = host.json(*CONFIRMED)
    assert [line.split()[-1] for line in report["reminders"] if "unencrypted copy" in line] == [str(left)]
    assert (report["proof"], report["keys"], report["lost_nothing"]) == ("quarantine", 20, False)
    assert not has_started_second_etcd(report)
    assert any("HashKV" in comparison["what"] for comparison in report["comparisons"])
    assert served(host.plane) == before
    assert host.json("hold", "list", "near") == []


def test_damage_that_shows_after_the_confirmation_leads_to_a_new_plan(host: ProtectedHost) -> None:
    before = served(host.plane)
    with host.plane.client() as client:
        for number in range(12):
            client.kv.put(b"/registry/replicasets/default/%d" % number, os.urandom(1 << 20))
    assert host.run("backup", "near") == 0, host.err
    largest = max(host.near.rglob("*"), key=lambda path: path.stat().st_size)
    largest.chmod(0o600)
    with largest.open("r+b") as file:
        file.seek(6 << 20)
        file.write(bytes(100))
    empty_the_disk(host.plane)

    assert host.run(*CONFIRMED) == 0, host.err
    assert "nothing was changed, and backstay will create a new plan" in host.err
    assert "has newer data" in host.err
    assert served(host.plane) == before


def keep_changes(host: ProtectedHost) -> None:
    """Let the timer make a backup, whose changes its later runs save."""
    with host.config.open("a") as config:
        config.write('keep_changes = "7d"\nwatch = false\n')
    host.run("run", "--now")


def test_the_end_of_the_archive_is_planned_without_the_records_of_its_backup(
    host: ProtectedHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    keep_changes(host)
    assert host.run("drill", "near") == 0, host.err
    fill(host.plane, 25)
    with host.plane.client() as client:
        client.kv.delete_range(b"/registry/pods/default/00001")
    host.run("run", "--once")
    before = served(host.plane)
    empty_the_disk(host.plane)
    unread = host.plan()
    assert "reading backup data" not in host.err
    with monkeypatch.context() as patch:
        patch.setattr(unread_backup, "READ_AT_ONCE_BYTES", 1 << 30)
        read = host.plan()
    assert (unread["is_built"], read["is_built"]) == (True, False)
    assert unread["sources"][0]["kind"] == "archive"
    assert unread["sources"][0] == read["sources"][0]
    for field in ("revision_before", "revision_after", "lasting_keys", "counted_keys", "continued_backups"):
        assert unread[field] == read[field]
    assert [notice for notice in unread["notices"] if "not been verified yet" not in notice] == read["notices"]

    report = host.json(*CONFIRMED)
    assert (report["proof"], report["keys"]) == ("quarantine", 24)
    assert has_started_second_etcd(report), "the drill has served only the backup"
    assert served(host.plane) == before


def test_a_mass_deletion_in_an_unread_archive_is_noticed(host: ProtectedHost, monkeypatch: pytest.MonkeyPatch) -> None:
    keep_changes(host)
    with host.plane.client() as client:
        client.kv.put(b"/registry/services/specs/default/late", b"x")
        client.kv.delete_range(b"/registry/services/", range_end=b"/registry/services0")
    host.run("run", "--once")
    empty_the_disk(host.plane)
    unread = host.plan()
    monkeypatch.setattr(unread_backup, "READ_AT_ONCE_BYTES", 1 << 30)
    read = host.plan()
    assert unread["is_built"]
    assert any("many keys were deleted" in notice for notice in unread["notices"])
    assert [notice for notice in unread["notices"] if "not been verified yet" not in notice] == read["notices"]
    assert unread["sources"][0] == read["sources"][0]


@pytest.mark.parametrize("flags", [(f"--wal-dir={DATA}/log",), ()], ids=len)
def test_a_resume_needs_no_repository(
    host: ProtectedHost, monkeypatch: pytest.MonkeyPatch, flags: tuple[str, ...]
) -> None:
    def fail(*_: Any) -> None:
        raise errors.InputOutput("the disk has failed")

    before = served(host.plane)
    empty_the_disk(host.plane, *flags)
    assert host.plan()["is_built"]
    with monkeypatch.context() as patch:
        patch.setattr(control_plane, "give_to_owner", fail)
        assert host.run(*CONFIRMED) == errors.InputOutput.kind.exit_status
    shutil.rmtree(host.near)

    assert host.run("recover", "--resume") == 0, host.err
    assert served(host.plane) == before


def test_a_backup_is_read_if_the_member_has_later_writes(host: ProtectedHost) -> None:
    with host.plane.client() as client:
        client.kv.delete_range(b"/", range_end=b"0")
    plan = host.plan("--from", "near")
    assert not plan["is_built"]
    assert plan["sources"][0]["lost_revisions"] == 1


def test_a_database_without_a_log_is_not_taken_for_empty(host: ProtectedHost) -> None:
    fill(host.plane, 30)
    host.plane.kubelet.pause()
    host.plane.kubelet.stop_all()
    shutil.rmtree(host.plane.data / "member/wal")
    assert not host.plan("--from", "near")["is_built"]


@pytest.mark.parametrize("is_file", [False, True], ids=["repository", "file"])
def test_the_data_is_built_before_the_answer_and_no_leaves_nothing(
    host: ProtectedHost, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, is_file: bool
) -> None:
    before, beside, source = served(host.plane), host.plane.data.parent, tmp_path / "etcd.db"
    assert host.run("restore", "near", "--to", source) == 0, host.err
    empty_the_disk(host.plane)
    (beside / "backstay").mkdir(exist_ok=True)  # for the log of the command
    files = {*beside.iterdir(), *(path for path in host.near.rglob("*") if path.is_file())}
    answers, built = iter([False, True]), []

    def finished() -> list[Path]:
        """Unlike `glob`, `walk` passes over a directory that the build has just renamed."""
        return [Path(directory) for directory, _, names in os.walk(beside) if "restored.json" in names]

    def confirm(*_: Any, **__: Any) -> None:
        assert wait_until(lambda: any(finished()), SystemClock(), timeout=120)
        built.append((finished()[0] / "data/member/snap/db").stat().st_ino)
        if not next(answers):
            raise click.Abort

    monkeypatch.setattr(click, "confirm", confirm)
    words = ("recover", "--from", source if is_file else "near", "--cluster-name", MEMBER_NAME)
    assert host.run(*words) == errors.Interrupted.kind.exit_status
    assert {*beside.iterdir(), *(path for path in host.near.rglob("*") if path.is_file())} == files

    assert has_started_second_etcd(host.json(*words))
    assert (host.plane.data / "member/snap/db").stat().st_ino == built[-1]
    assert served(host.plane) == before
