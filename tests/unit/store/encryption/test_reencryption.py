"""Encryption is turned on, its key changed, and turned off, and the files always follow the key file."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats import requests
from backstay.formats.encryption_metadata import label_of
from backstay.formats.mvcc import KeyValue
from backstay.store.durable import DurableStore, StoreOptions, checkpoint, open_store
from backstay.store.durable.checkpoint_child import build_database
from backstay.store.durable.reencryption import seal_at_start
from backstay.store.encryption import Sealing
from backstay.store.key_ranges import key_range
from backstay.store.request_errors import Refused
from tests.support.faults.power_loss import OPTIONS, RecordedDisk, images
from tests.support.harness.sampling import Sample
from tests.support.server.durable_stores import SMALL, do, put
from tests.unit.store.encryption.sealed_engines import SECRET, keys

OTHER = b"2" * 32
MARKER = "marmalade"


@contextmanager
def opened(directory: Path, sealing: Sealing | None, *given_up: str) -> Iterator[DurableStore]:
    """The store, sealed as `sealing` demands."""
    store = open_store(
        directory, options=StoreOptions(segment_size=SMALL.segment_size, sealing=sealing, given_up=given_up)
    )
    try:
        if sealing is not None:
            seal_at_start(store, sealing)
        yield store
    finally:
        store.close()


def write(store: DurableStore, start: int = 0) -> None:
    """Some records, with history, a deletion and a compaction."""
    for number in range(start, start + 40):
        put(store, f"key-{number % 7}", f"{MARKER}-{number}")
    do(store, requests.DeleteRange(b"key-1"))
    do(store, requests.Compaction(store.state.revision - 9))


def content(directory: Path) -> dict[str, bytes]:
    """All files."""
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def plain_values(directory: Path) -> int:
    """How many plain values the files have."""
    return sum(data.count(MARKER.encode()) for data in content(directory).values())


def read(store: DurableStore) -> dict[bytes, KeyValue]:
    """Everything as clients see it."""
    items = store.state.read_all(store.state.keys(key_range(b"\0", b"\0")))
    return {item.key: store.state.opened(item) for item in items}


def test_a_store_follows_its_key_file_without_new_revisions(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with opened(data, None) as store:
        write(store)
        expected, revision = read(store), store.state.revision
    assert plain_values(data)
    for sealing in (keys(), keys(OTHER, SECRET), keys(OTHER), keys(OTHER, plain=True), None):
        with opened(data, sealing) as store:
            assert (read(store), store.state.revision) == (expected, revision)
            is_sealed = sealing is not None and bool(sealing.writers)
            assert bool(plain_values(data)) != is_sealed


def test_a_new_store_is_sealed_from_its_first_value_on(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with opened(data, keys()) as store:
        write(store)
        expected = read(store)
        checkpoint(store, build=build_database)
        write(store, 40)
    assert not plain_values(data)
    with opened(data, keys()) as store:
        assert expected.keys() == read(store).keys()
        assert not seal_at_start(store, keys())


@pytest.mark.parametrize("wrong", [None, keys(OTHER)], ids=["no-file", "another-key"])
def test_without_its_key_a_store_stays_closed_and_unchanged(wrong: Sealing | None, tmp_path: Path) -> None:
    data = tmp_path / "data"
    with opened(data, keys()) as store:
        write(store)
    before = content(data)
    with pytest.raises(BackstayError, match="store-630dcd29") as caught, opened(data, wrong):
        pass
    assert isinstance(caught.value, errors.StoreKeyMissing)
    assert content(data) == before


def test_a_lost_key_costs_only_its_own_values(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with opened(data, keys()) as store:
        put(store, "old", "lost")
        put(store, "again", "lost")
    for _ in range(2):
        with opened(data, keys(OTHER), "store-630dcd29") as store:
            put(store, "new", "there")
            put(store, "again", "there")
            state = store.state
            shown = {name: state.read(name) for name in (b"new", b"again", b"old")}
            assert all((item := shown[name]) and state.opened(item).value == b"there" for name in (b"new", b"again"))
            with pytest.raises(Refused, match="store-630dcd29"):
                state.opened(shown[b"old"] or KeyValue(b""))


def test_values_written_by_another_etcd_are_encrypted_at_the_next_start(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with opened(data, keys()) as store:
        write(store)
        store.state.sealing = None  # like an etcd that knows nothing of the note
        put(store, "foreign", MARKER)
    assert plain_values(data)
    with opened(data, keys()) as store:
        assert read(store)[b"foreign"].value == MARKER.encode()
        assert not plain_values(data)


@pytest.mark.slow
def test_a_cut_of_the_power_during_a_change_loses_no_value(tmp_path: Path, sample: Sample) -> None:
    root = tmp_path / "root"
    root.mkdir()
    disk = RecordedDisk(root)
    store = open_store(root / "data", disk=disk, options=OPTIONS)
    for number in range(12):
        put(store, f"key-{number}", f"{MARKER}-{number}")
    expected, begun = read(store), len(disk.steps)
    old, new = keys(), keys(OTHER, SECRET)
    seal_at_start(store, old)
    put(store, "key-0", f"{MARKER}-0")
    expected = read(store)
    turned_on = len(disk.steps)
    seal_at_start(store, new)
    store.close()
    for image in images(
        disk, tmp_path, steps=sample(range(begun, len(disk.steps)), 5), variants=("everything", "torn")
    ):
        with opened(image.directory / "data", new) as again:
            found = read(again)
            assert {key: item.value for key, item in found.items()} == {
                key: item.value for key, item in expected.items()
            }
            assert not plain_values(image.directory) or image.step < turned_on, image
        shutil.rmtree(image.directory)


@pytest.mark.usefixtures("implementation")
def test_two_stores_from_one_snapshot_share_no_nonce(tmp_path: Path) -> None:
    with opened(tmp_path / "one", keys()) as store:
        write(store)
    shutil.copytree(tmp_path / "one", tmp_path / "two")
    nonces = []
    for directory in (tmp_path / "one", tmp_path / "two"):
        with opened(directory, keys()) as store:
            before = store.state.revision
            write(store, 40)
            sealed = [item.value for revision, item in store.state.records() if revision.main > before and item.value]
            nonces += [value.removeprefix(label_of(value))[:12] for value in sealed]
    assert len(set(nonces)) == len(nonces) > 40
