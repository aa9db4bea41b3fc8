"""When the archive goes on from a newer backup, it leaves out no change, also after an error."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.jobs.archive.roots import archive_directory, put_root
from backstay.jobs.archive.sending import Sender
from backstay.jobs.archive.spool import Spool
from backstay.jobs.archive.tail import Cutter, Tail
from backstay.repository.archive.moments import MomentReader
from backstay.repository.archive.timeline import Timeline
from backstay.repository.records import StoredRecord, record_of
from tests.support.archiving import CLUSTER, state_of
from tests.support.backing_up import Cluster, Place, small_history


class Host:
    """A host with an archive, whose follower reads the changes of `cluster`."""

    def __init__(self, directory: Path) -> None:
        self.place, self.cluster = Place(spill=directory), small_history()
        state = state_of(self.place, directory / "state")
        self.directory = archive_directory(state.directory, CLUSTER)
        self.directory.mkdir()
        self.back_up(self.cluster)
        self.spool = Spool(self.directory, self.place.repository())
        self.sender = Sender(self.place.repository(), self.spool)
        self.cutter = Cutter(
            self.place.repository(), state, self.spool, self.sender,
            clock=self.place.clock, entropy=self.place.entropy, spill=directory,
        )  # fmt: skip
        tail = self.cutter.last()
        assert tail is not None
        self.tail: Tail = tail

    def back_up(self, cluster: Cluster) -> None:
        """Make a backup, from which the archive goes on."""
        made, revision = self.place.back_up(cluster).manifest, cluster.revision
        put_root(LocalDisk(), self.directory, made.lineage, made.sequence, revision, above(cluster, revision - 1))

    def follow(self, changes: int) -> None:
        """Change etcd, read the changes, and go on from the newest backup."""
        for _ in range(changes):
            self.cluster.put(b"key", b"%d" % self.cluster.revision)
        self.tail.ask(self.place.now, self.cluster.revision)
        self.tail.add(above(self.cluster, self.tail.end.revision), lambda _: {})
        self.tail = self.cutter.rebased(self.tail)

    def cut(self) -> None:
        """Write a batch, and wait until the repository has it."""
        self.cutter.cut(self.tail)
        self.sender.finish()

    def lost(self) -> list[int]:
        """The revisions after the last backup that the archive claims to have, but lacks."""
        repository, points = self.place.repository(), self.place.catalogue().points
        (window,) = Timeline(repository, points).after(points[-1])
        assert window.end == self.cluster.revision
        there = {each.main for each in MomentReader(repository, window).everything()}
        return sorted({*range(window.start + 1, window.end + 1)} - there)


def above(cluster: Cluster, revision: int) -> list[StoredRecord]:
    return [each for each in (record_of(*element) for element in cluster.elements()) if each.main > revision]


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    host = Host(tmp_path)
    with host.sender:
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
            raise errors.TARGET_FULL.error("no space left")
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
