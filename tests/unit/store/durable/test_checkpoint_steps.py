"""The steps of a checkpoint: in an order that no power failure can spoil, alone, and without anything left over."""

import fcntl
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats import requests
from backstay.formats.membership import ConfState
from backstay.formats.raft_snapshot import decode_file, parse_name
from backstay.formats.wal import SegmentName
from backstay.store.durable import DurableStore, checkpoint, open_store, snapshot_file
from backstay.store.durable.checkpoint import _old_segments, adopt, plan_checkpoint, run_checkpoint
from backstay.store.durable.checkpoint_child import build_database
from backstay.store.durable.disk import StoreDisk
from backstay.text.values import MemberId
from tests.support.server.durable_stores import SMALL, do, ignore, keys_of, put


@pytest.fixture
def store(tmp_path: Path) -> Iterator[DurableStore]:
    """A store with several segments."""
    store = open_store(tmp_path / "data", options=SMALL)
    for number in range(100):
        put(store, f"key-{number % 50:03}", "value" * 20)
    assert len(store.journal.segments()) > 2
    yield store
    store.close()


def test_the_log_is_shortened_only_after_the_new_base_is_durable(
    store: DurableStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: list[str] = []

    def noted(name: str, action: Callable[..., Any], place: int) -> Callable[..., Any]:
        def call(*what: Any) -> Any:
            steps.append(f"{name} {getattr(what[place], 'name', '')}".strip())
            return action(*what)

        return call

    for name, place in (("replace", 1), ("sync_directory", 0), ("remove", 0)):
        monkeypatch.setattr(store.disk, name, noted(name, getattr(store.disk, name), place))
    monkeypatch.setattr(store.journal, "note_snapshot", noted("note_snapshot", store.journal.note_snapshot, 0))
    old = store.journal.segments()[:-1]
    checkpoint(store, build=build_database)
    in_place, shortened = steps.index("replace db"), steps.index("note_snapshot")
    assert steps[in_place:shortened] == ["replace db", "sync_directory snap", "sync_directory snap"]
    assert steps[shortened + 1 :] == [*(f"remove {name}" for name in old), "sync_directory wal"]
    put(store, "a", "1")
    steps.clear()
    checkpoint(store, build=build_database)
    assert [step.endswith(".snap") for step in steps[-2:]] == [True, False] and steps[-1] == "sync_directory snap"


def test_a_growing_base_shortens_the_log_too(store: DurableStore, tmp_path: Path) -> None:
    before = keys_of(store)
    checkpoint(store, grows=True)
    assert len(store.journal.segments()) == 1
    store.close()
    again = open_store(tmp_path / "data", options=SMALL)
    assert keys_of(again) == before
    again.close()


def test_one_database_is_built_at_a_time(store: DurableStore) -> None:
    is_alone = []

    def build(member: Path, index: int, target: Path, disk: StoreDisk) -> None:
        is_alone.append(store.checkpointing.locked())
        build_database(member, index, target, disk)

    checkpoint(store, build=build)
    with snapshot_file(store, build=build):
        assert store.checkpointing.locked(), "a checkpoint would remove the file"
    assert is_alone == [True, True] and not store.checkpointing.locked()


def test_a_checkpoint_contains_all_earlier_writes(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    for number in range(20):
        do(store, requests.Put(b"key-%d" % number, bytes(1 << 20)), ignore)
    checkpoint(store, build=build_database)
    assert len(keys_of(store)) == 20
    store.close()


def test_the_new_base_is_locked_like_the_old_one(store: DurableStore, tmp_path: Path) -> None:
    """Else an etcd could be started beside this server."""
    checkpoint(store, build=build_database)
    with (tmp_path / "data/member/snap/db").open("rb") as database:
        with pytest.raises(BlockingIOError):
            fcntl.flock(database, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert all(path.exists() for path in store.locks._held), "the others belong to segments that are gone"
        store.close()
        fcntl.flock(database, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_files_of_builds_that_were_killed_are_removed(store: DurableStore, tmp_path: Path) -> None:
    snap = tmp_path / "data/member/snap"
    for name in ("db.tmp.checkpoint.0", "db.tmp.snapshot.0"):
        (snap / name).touch()
    checkpoint(store, build=build_database)
    with snapshot_file(store, build=build_database):
        pass
    (raft, database) = sorted(snap.iterdir())
    assert (database.name, stat.S_IMODE(raft.stat().st_mode)) == ("db", 0o644)
    content, name = decode_file(raft.read_bytes()), parse_name(raft.name)
    assert name == (content.term, content.index) == (store.state.term, store.state.consistent_index)


def test_a_snapshot_that_cannot_be_built_ends_with_the_reason(store: DurableStore) -> None:
    def build(*_: object) -> None:
        raise errors.CheckpointFailed("no", where="here")

    with pytest.raises(BackstayError) as raised, snapshot_file(store, build=build):
        pass
    assert isinstance(raised.value, errors.CheckpointFailed)


def test_history_that_a_checkpoint_leaves_out_takes_no_room_any_more(store: DurableStore) -> None:
    """The server rewrites its base once there is enough of it."""
    superseded = store.state.superseded
    checkpoint(store, build=build_database)
    assert store.state.finished_compaction is None
    for number in range(50):
        put(store, "key-001", str(number))
    plan = plan_checkpoint(store.state, base=store.database)
    do(store, requests.Compaction(revision=store.state.revision))
    for _ in store.state.compact_in_steps(1000):
        pass
    compacted = superseded.total
    assert compacted > 0
    adopt(store, plan, run_checkpoint(store, plan))
    assert superseded.total == compacted, "a checkpoint that appends writes the compacted records too"
    checkpoint(store, build=build_database)
    assert superseded.total == 0
    assert store.state.finished_compaction == store.state.compact_revision == store.state.revision


def test_the_raft_configuration_of_the_log_is_that_of_the_checkpoint(store: DurableStore) -> None:
    known = store.state.cluster.conf_state
    assert known is not None and plan_checkpoint(store.state).conf_state == known
    store.state.cluster.conf_state = ConfState(known.voters, learners=(MemberId(7),))
    assert plan_checkpoint(store.state).conf_state.learners == (MemberId(7),)
    store.state.cluster.conf_state = None
    assert plan_checkpoint(store.state).conf_state == known


@pytest.mark.parametrize(("index", "old"), [(1, 0), (9, 0), (10, 1), (19, 1), (20, 2), (99, 2)])
def test_segments_are_old_if_a_later_one_begins_at_the_checkpoint_or_before_it(index: int, old: int) -> None:
    names = [SegmentName(0, 0), SegmentName(1, 10), SegmentName(2, 20)]
    store: Any = SimpleNamespace(journal=SimpleNamespace(segments=lambda: names))
    assert _old_segments(store, index) == names[:old]
