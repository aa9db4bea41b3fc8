"""A checkpoint moves the log into the base: same keys, shorter log, history gone where it was compacted."""

import errno
import random
import subprocess
import threading
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats import bbolt, requests, schema
from backstay.formats.mvcc import encode_rows
from backstay.formats.raft_snapshot import parse_name
from backstay.runtime import native
from backstay.snapshot.opened.data_directory import open_directory
from backstay.store.durable import checkpoint, open_store, snapshot_file
from backstay.store.durable.checkpoint import ChildBuilder
from backstay.store.durable.disk import LocalStoreDisk
from backstay.store.durable.wal_replay import map_file, unmap
from backstay.store.key_ranges import KeyRange
from backstay.store.state import without_value
from tests.support.samples import golden
from tests.support.server.durable_stores import SMALL, do, keys_of, put

pytestmark = pytest.mark.slow


def test_a_checkpoint_in_a_child_keeps_everything_and_shortens_the_log(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data", options=SMALL)
    for number in range(100):
        put(store, f"key-{number % 50:03}", "value" * 20)
    before, count = keys_of(store), len(store.journal.segments())
    checkpoint(store)
    assert keys_of(store) == before
    assert store.state.record_count == 0
    assert len(store.journal.segments()) < count
    put(store, "after", "it")
    store.close()
    again = open_store(tmp_path / "data", options=SMALL)
    assert keys_of(again) == before | {"after": "it"}
    assert again.findings == []
    again.close()


def test_the_log_of_a_store_that_was_defragmented_before_its_first_write_replaces_a_lost_database(
    tmp_path: Path,
) -> None:
    store = open_store(tmp_path / "data")
    checkpoint(store)
    put(store, "key", "value")
    store.close()
    (tmp_path / "data/member/snap/db").unlink()
    with open_directory(tmp_path / "data") as opened:
        assert [record.item.value for record in opened.records()] == [b"value"]


def test_compacted_records_are_absent_from_the_new_base(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    for number in range(10):
        put(store, "key", str(number))
    do(store, requests.DeleteRange(key=b"key"))
    put(store, "other", "x")
    do(store, requests.Compaction(revision=12))
    checkpoint(store)
    records = store.database.bucket(schema.KEY)
    assert records is not None
    assert [key[7] for key, _ in records.items()] == [12, 13]
    assert keys_of(store) == {"other": "x"}
    store.close()


def test_a_list_without_values_has_the_versions_of_the_records_after_each_kind_of_checkpoint(tmp_path: Path) -> None:
    store, draw = open_store(tmp_path / "data"), random.Random(0)
    for step in ("grows", "grows", "rewrites", "grows", "starts", "grows"):
        for _ in range(200):
            key = f"key-{draw.randrange(150)}"
            if draw.random() < 0.2:
                do(store, requests.DeleteRange(key=key.encode()))
            else:
                put(store, key, "v" * 99)
        do(store, requests.Compaction(revision=store.state.revision - 50))
        if step == "starts":
            store.close()
            store = open_store(tmp_path / "data")
        else:
            checkpoint(store, grows=step == "grows")
        state = store.state
        assert state.base.versions is not None or native.absent
        for at in (state.revision, state.compact_revision):
            keys = list(state.keys(KeyRange(b"", None), at))
            rows = encode_rows(map(without_value, state.read_all(keys, at)))
            assert state.encode_all(keys, at, keys_only=True) == rows
    store.close()


@pytest.mark.parametrize("name", ["3.4.23/killed", "3.7.3/compacting"])
def test_a_real_etcds_directory_is_checkpointed_twice(name: str, tmp_path: Path) -> None:
    store = open_store(golden.unpack(name, tmp_path / "data"), options=SMALL)
    before = keys_of(store)
    for _ in range(2):
        checkpoint(store)
        assert keys_of(store) == before
        put(store, "more", "x" * 5000)
        before["more"] = "x" * 5000
    store.close()
    again = open_store(tmp_path / "data", options=SMALL)
    assert keys_of(again) == before
    again.close()


def test_a_snapshot_file_is_a_database_of_that_moment(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    put(store, "a", "1")
    with snapshot_file(store) as path:
        put(store, "b", "2")
        buffer = map_file(path)
        records = bbolt.open_database(buffer).bucket(schema.KEY)
        assert records is not None and len(list(records.items())) == 1
        unmap(buffer)
    assert not path.exists()
    store.close()


def test_a_checkpoint_that_fails_leaves_the_store_serving(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    put(store, "a", "1")
    database = tmp_path / "data/member/snap/db"
    kept = database.read_bytes()
    database.write_bytes(b"damaged" * 1000)
    with pytest.raises(BackstayError) as failed:
        checkpoint(store)
    assert failed.value.kind.code == "checkpoint-failed"
    database.write_bytes(kept)
    put(store, "b", "2")
    store.close()
    again = open_store(tmp_path / "data")
    assert keys_of(again) == {"a": "1", "b": "2"}
    again.close()


def test_a_builder_that_was_stopped_builds_nothing_more(tmp_path: Path) -> None:
    builder = ChildBuilder()
    builder.stop()
    with pytest.raises(BackstayError) as raised:
        builder(tmp_path, 1, tmp_path / "new", LocalStoreDisk())
    assert raised.value.why == "the checkpoint was cancelled" and not list(tmp_path.iterdir())


def test_a_child_that_starts_while_the_builder_is_stopped_is_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody would end it later, and it would go on writing beside the next server."""
    builder, start = ChildBuilder(), subprocess.Popen
    stopping = threading.Thread(target=builder.stop)

    def started(*_: object, **options: Any) -> subprocess.Popen[bytes]:
        stopping.start()
        stopping.join(0.1)  # it has to wait for the child
        return start(["sleep", "60"], **options)

    monkeypatch.setattr(subprocess, "Popen", started)
    with pytest.raises(BackstayError) as raised:
        builder(tmp_path, 1, tmp_path / "new", LocalStoreDisk())
    assert isinstance(raised.value, errors.CheckpointFailed)
    stopping.join()


def test_an_etcd_finds_the_newest_raft_snapshot_after_each_checkpoint(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    for number in range(3):
        put(store, "key", str(number))
        index = store.state.consistent_index
        checkpoint(store)
        names = [parse_name(path.name) for path in (tmp_path / "data/member/snap").iterdir()]
        assert [name.index for name in names if name is not None] == [index]
    store.close()


def test_a_disk_that_refuses_the_new_base_is_a_declared_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server goes on and tries again later; it ends at any other error."""
    store = open_store(tmp_path / "data")
    put(store, "key", "value")

    def refused(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(store.disk, "sync_directory", refused, raising=False)
    with pytest.raises(BackstayError) as raised:
        checkpoint(store)
    assert isinstance(raised.value, errors.TargetFull)
    monkeypatch.undo()
    store.close()
