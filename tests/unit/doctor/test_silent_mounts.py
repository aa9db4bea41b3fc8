"""doctor answers although a network file system hangs."""

import os
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.backups.restore import backup_files
from backstay.doctor.facts import Facts
from backstay.doctor.probes import store
from backstay.doctor.probes.deadline import Probes
from backstay.errors.unknown import Unknown
from backstay.host import LocalHost, silent_mounts
from backstay.host.silent_mounts import Mount
from backstay.telemetry import SilentProgress
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import NOW

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists its mounts in /proc")


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Is set when the test is over, so that the waiting threads end."""
    monkeypatch.setattr(silent_mounts, "ANSWER_SECONDS", 0.2)
    is_back = threading.Event()
    yield is_back
    is_back.set()


def test_only_the_mount_that_hangs_is_named(
    server: threading.Event, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = tmp_path / "mounts"
    table.write_text("/dev/sda / ext4 rw 0 0\nnas:/a /mnt/old\\040data nfs4 rw 0 0\nnas:/b /mnt/fine nfs rw 0 0\n")
    monkeypatch.setattr(os, "statvfs", lambda place: place == Path("/mnt/fine") or server.wait())
    assert silent_mounts.find(table) == (Mount("nas:/a", Path("/mnt/old data"), "nfs4"),)


def test_no_search_enters_a_mount_that_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    silent = [Mount("nas:/a", tmp_path / each, "nfs") for each in ("backup", "var/backups/nas", "mnt/nas")]
    for each in silent:
        each.place.mkdir(parents=True)
    touched: list[Path] = []
    for name in ("is_dir", "is_file", "iterdir"):
        real = getattr(Path, name)
        monkeypatch.setattr(Path, name, lambda path, real=real: touched.append(path) or real(path))  # type: ignore[func-returns-value]
    backup_files.find_backup_files(LocalHost(tmp_path), (), None, silent)
    store.other_stores(Facts(NOW, silent_mounts=tuple(silent)), LocalHost(tmp_path))
    store.of_member(tmp_path / "mnt/etcd", None, SilentProgress(), silent)
    assert touched
    assert not [each for each in touched if silent_mounts.is_below(each, silent)]


@pytest.mark.parametrize(
    ("source", "host"), [("nas:/etcd", "nas"), ("[fd00::1]:/etcd", "fd00::1"), ("//nas/etcd", "nas")]
)
def test_the_next_command_tests_the_way_to_the_server(source: str, host: str) -> None:
    found = said(
        Facts(NOW, silent_mounts=(Mount(source, Path("/var/lib/etcd"), "nfs"),), blocked=Unknown("files", "no answer"))
    )
    assert (found.cause, found.next_command.partition("   #")[0]) == ("mount-silent", f"ping -c 3 {host}")
    assert "/var/lib/etcd" in found.sentence


def test_a_late_probe_without_a_silent_mount_blames_no_mount() -> None:
    found = said(Facts(NOW, blocked=Unknown("the processes", "no answer in time")))
    assert (found.cause, found.repair) == ("checks-unfinished", None)
    assert "the processes" in found.decision
    assert [finding.severity.name for finding in found.findings] == ["WARNING"]


def test_work_that_waits_is_given_up_and_other_work_is_finished(server: threading.Event) -> None:
    assert Probes(0).start("the mount", server.wait).result() == Unknown("the mount", "no response before the deadline")
    assert Probes(600).start("seven", lambda: 7).result() == 7
    assert isinstance(Probes(600).start("a file", Path("/nowhere/file").read_bytes).result(), Unknown)
    with pytest.raises(ZeroDivisionError):
        Probes(600).start("a defect", lambda: 1 // 0).result()
