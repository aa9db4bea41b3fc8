"""The repository gets every batch of the spool in order and with the present keys, and gets it again if the storage loses it."""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.archive.spool_reader import SpooledHistory
from backstay.crypto.object_encryption import HEADER_SIZE, decode_header
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter
from backstay.repository.trust.update import plan_revocation, put_trust
from tests.support.backups.archive_host import Host
from tests.support.backups.sample_repository import identity_of


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with Host(tmp_path) as host:
        yield host


def stored(host: Host, prefix: str = "") -> dict[str, bytes]:
    store = host.place.store
    return {blob.name: b"".join(store.get(blob.name)) for blob in store.list(prefix)}


def cut_some(host: Host, *, sends: bool = True) -> list[str]:
    """Write batches, some of them without changes, and return their names."""
    for changes in (2, 0, 0, 1, 0):
        host.follow(changes)
        host.cutter.cut(host.tail)
    if sends:
        host.cut()
    return [entry.name for entry in host.spool.entries()][-5:]


def revoke(host: Host, *successors: TrustedWriter) -> None:
    place = host.place
    old = plan_revocation(place.catalogue(), replace(place.repository().trust.writers[0], label="old"), {}).writer
    put_trust(place.repository(), place.root, now=place.now, writers=(old, *successors))


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("left", [None, 0, 5], ids=["lost", "emptied", "cut short"])
def test_each_batch_and_slot_comes_back_byte_for_byte(host: Host, left: int | None, restarts: bool) -> None:
    batches, store = cut_some(host), host.place.store
    slots = [blob.name for blob in host.spool.store.list(object_names.KEYS)]
    assert slots
    before = stored(host)
    for name in (*batches, *slots):
        if restarts:
            host.close()
        if left is None:
            store.delete(name)
        else:
            store.put(name, before[name][:left], create_only=False)
        if restarts:
            host.start()
        host.until(lambda: stored(host) == before)
    host.until(lambda: host.sender.problem is None and not host.sender.waiting())


def test_the_spool_keeps_no_folder_of_removed_batches_and_slots(host: Host) -> None:
    folders = {(host.directory / name).parent for name in cut_some(host)} | set(host.directory.glob("keys/*"))
    host.close()
    host.spool.remove(host.spool.entries())
    assert [folder.exists() for folder in folders] == [False, False]


def test_a_damaged_spool_replaces_nothing_and_prevents_no_backup(host: Host) -> None:
    name = cut_some(host)[0]
    whole = stored(host)[name]
    (host.directory / name).write_bytes(whole[:HEADER_SIZE] + b"\xff" * 9 + whole[HEADER_SIZE + 9 :])
    host.place.store.put(name, whole[:5], create_only=False)
    host.until(lambda: bool(host.sender.given_up()))
    assert isinstance(host.sender.problem, errors.ArchiveStopped)
    assert stored(host)[name] == whole[:5]
    host.place.archived = SpooledHistory(host.directory, host.place.repository(), host.place.clock)
    assert not host.place.back_up(host.cluster).is_complete


def test_batches_are_sent_in_the_order_of_their_chain_whatever_the_times_of_their_files(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.close()
    batches, sent, put = cut_some(host, sends=False), list[str](), host.place.store.put
    for age, name in enumerate(batches):
        os.utime(host.directory / name, (1000 - age, 1000 - age))

    def noting(name: str, *more: Any, **options: Any) -> int:
        sent.append(name)
        return put(name, *more, **options)

    monkeypatch.setattr(host.place.store, "put", noting)
    host.start()
    host.cut()
    assert [name for name in sent if object_names.is_run(name)] == batches


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
def test_nothing_that_is_sent_after_a_change_of_recipients_has_an_earlier_key(host: Host, restarts: bool) -> None:
    cut_some(host)
    before, place = stored(host), host.place
    if restarts:
        host.close()
        cut_some(host, sends=False)
    put_trust(place.repository(), place.root, now=place.now)
    if restarts:
        host.start()
    cut_some(host)
    new = [content for name, content in stored(host, object_names.RUNS).items() if name not in before]
    assert len(new) == (10 if restarts else 5)
    assert {decode_header(content[:HEADER_SIZE], "").epoch for content in new}.isdisjoint(
        map(object_names.slot_epoch, before)
    )
    assert not host.lost()


def test_the_slot_of_a_removed_recipient_does_not_come_back(host: Host) -> None:
    place = host.place
    third = TrustedRecipient(identity_of(bytes(range(32))).public, "third")
    kept = place.repository().trust.recipients
    put_trust(place.repository(), place.root, now=place.now, recipients=(*kept, third))
    first = cut_some(host)[0]
    put_trust(place.repository(), place.root, now=place.now, recipients=kept)
    (slot,) = (name for name in stored(host) if object_names.slot_recipient(name) == third.id)
    place.store.delete(slot)
    place.store.delete(first)
    cut_some(host)
    host.until(lambda: first in stored(host))
    assert third.id not in map(object_names.slot_recipient, stored(host))


def test_unsent_batches_are_signed_again_with_a_new_key_of_this_host(host: Host) -> None:
    cut_some(host)
    host.close()
    cut_some(host, sends=False)
    before, key = stored(host), SigningKey(b"\7" * 32)
    host.state.prepare(key)
    revoke(host, TrustedWriter(key.public, "new"))
    host.start()
    cut_some(host)
    new = [entry for entry in host.spool.entries() if entry.name not in before]
    assert [entry.writer for entry in new] == [key.public] * 10
    assert not host.lost()


def test_a_revoked_host_sends_nothing(host: Host) -> None:
    cut_some(host)
    revoke(host)
    before = stored(host)
    with pytest.raises(errors.WriterRevoked):
        cut_some(host)
    assert stored(host) == before


def test_a_process_that_is_reverted_with_its_memory_adds_no_second_chain(host: Host) -> None:
    cut_some(host)
    tail, cluster = replace(host.tail, records=[], seconds=[]), host.cluster.copy()
    forgotten = set(cut_some(host))
    host.spool.remove([entry for entry in host.spool.entries() if entry.name in forgotten])
    host.tail, host.cluster = tail, cluster
    before = stored(host, "runs/")
    cut_some(host)
    assert host.sender.is_refused(tail.root.lineage, tail.root.sequence)
    assert stored(host, "runs/") == before

    host.back_up(host.cluster)
    cut_some(host)
    assert not host.lost()
    assert {entry.root for entry in host.spool.entries()} == {host.tail.root.sequence}
