"""When the archive goes on from a newer backup, it leaves out no change, also after an error."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.archive.root_backup import forget_roots_before, newest_root, put_root, read_roots
from backstay.durable import LocalDisk
from tests.support.backups.archive_host import Host


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with Host(tmp_path) as host:
        yield host


def test_a_full_disk_while_the_archive_moves_to_a_new_backup_costs_no_change(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.follow(3)
    host.cut()
    host.back_up(host.cluster)
    add, added = host.spool.add, list[str]()

    def add_once(name: str, *more: Any) -> None:
        if added:
            raise errors.TargetFull("no space left")
        added.append(name)
        add(name, *more)

    with monkeypatch.context() as full:
        full.setattr(host.spool, "add", add_once)
        with pytest.raises(errors.BackstayError):
            host.follow(4)
    host.sender.finish()
    host.follow(2)
    host.follow(1)
    host.cut()
    assert not host.lost()


def test_changes_with_a_key_that_the_new_backup_does_not_name_are_read_again(host: Host) -> None:
    host.back_up(host.cluster, "store-0123abcd")
    host.follow(0)
    host.cluster.put(b"plain", b"value")
    slow = host.cluster.copy()
    host.cluster.put(b"secret", b"k8s:enc:aesgcm:v1:store-0123abcd:...")
    host.follow(1)
    host.back_up(slow)
    host.follow(0)
    assert host.tail.end.revision == slow.revision


def test_a_backup_that_ends_after_a_newer_one_costs_no_change(host: Host) -> None:
    host.follow(3)
    slow, memory = host.cluster.copy(), host.place.memory
    host.follow(4)
    host.cut()
    host.back_up(host.cluster)
    host.follow(1)
    host.cut()
    host.place.memory = memory
    host.back_up(slow)
    host.follow(1)
    host.follow(1)
    host.cut()
    assert not host.lost()


@pytest.mark.parametrize("restarts", [False, True])
def test_many_changes_during_a_backup_move_to_it_in_small_batches(host: Host, restarts: bool) -> None:
    host.follow(3)
    slow = host.cluster.copy()
    for _ in range(5):
        host.follow(12)
        host.cut()
    host.back_up(slow)
    if restarts:
        host.close()
        host.start()
    else:
        host.follow(0)
    host.cut()
    assert host.tail.end.revision == host.cluster.revision, "nothing must be read from etcd again"
    assert host.tail.batches >= 5
    assert not host.lost()


def test_the_newest_backup_does_not_depend_on_times_of_files(tmp_path: Path) -> None:
    made = [("f" * 16, 7), ("f" * 16, 8), ("0" * 16, 1), ("a" * 16, 1)]
    for age, (lineage, sequence) in enumerate(made):
        put_root(LocalDisk(), tmp_path, lineage, sequence, 5, ())
        os.utime(tmp_path / f"root-{lineage}-{sequence:016d}", (1000 - age, 1000 - age))
    roots = read_roots(tmp_path)
    assert [(root.lineage, root.sequence) for root in roots] == made
    assert newest_root(tmp_path) == roots[-1]
    forget_roots_before(tmp_path, roots[-2])
    assert read_roots(tmp_path) == roots[-2:]
