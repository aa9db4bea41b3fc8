"""Which open files of a process count as removed. This process plays etcd, with real files."""

import os
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from backstay.host import LocalHost
from backstay.host.member.processes import removed_file

FIRST, SECOND = "0000000000000000-0000000000000000.wal", "0000000000000001-0000000000000009.wal"


@dataclass
class Etcd:
    data: Path
    files: ExitStack

    def opens(self, path: Path) -> Path:
        path.parent.mkdir(parents=True, exist_ok=True)
        self.files.enter_context(path.open("w"))
        return path

    def removed(self, *flags: str) -> str | None:
        host = LocalHost()
        (own,) = (process for process in host.processes() if process.pid == os.getpid())
        process = replace(own, arguments=("etcd", f"--data-dir={self.data}", *flags), variables={})
        found = removed_file(host, process, [str(self.data)])
        return found and found.role


@pytest.fixture
def etcd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Etcd]:
    """This process plays etcd. The databases that earlier tests have left open are not part of that role."""
    open_files = LocalHost.open_files

    def of_this_test(host: LocalHost, pid: int) -> dict[Path, str]:
        return {link: name for link, name in open_files(host, pid).items() if name.startswith(str(tmp_path))}

    monkeypatch.setattr(LocalHost, "open_files", of_this_test)
    with ExitStack() as files:
        yield Etcd(tmp_path / "data", files)


@pytest.mark.parametrize("deleted", [FIRST, SECOND])
def test_every_open_segment_counts(etcd: Etcd, deleted: str) -> None:
    segments = {name: etcd.opens(etcd.data / "member/wal" / name) for name in (FIRST, SECOND)}
    assert etcd.removed() is None
    segments[deleted].unlink()
    assert etcd.removed() == "write-ahead log"


def test_the_log_of_a_first_start_is_not_removed(etcd: Etcd) -> None:
    etcd.opens(etcd.data / "member/wal.tmp" / FIRST)
    assert etcd.removed() is None


def test_a_log_is_expected_where_its_flag_says(etcd: Etcd, tmp_path: Path) -> None:
    log = etcd.opens(tmp_path / "log" / FIRST).parent
    assert etcd.removed(f"--wal-dir={log}") is None
    log.rename(tmp_path / "moved")
    assert etcd.removed(f"--wal-dir={log}") == "write-ahead log"


def test_a_database_that_etcd_has_replaced_itself_is_not_removed(etcd: Etcd) -> None:
    etcd.opens(etcd.data / "member/snap/db").unlink()
    assert etcd.removed() == "database"
    etcd.opens(etcd.data / "member/snap/db")
    assert etcd.removed() is None


def test_a_database_is_found_in_a_directory_with_another_name(etcd: Etcd) -> None:
    etcd.opens(etcd.data / "member/snap/db").parent.rename(etcd.data / "member/snap.old")
    assert etcd.removed() == "database"
