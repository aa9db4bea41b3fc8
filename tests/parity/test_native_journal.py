"""The extension writes the log byte for byte as its twin in Python does."""

import random
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, cast

import pytest

from backstay.formats.membership import ConfState
from backstay.formats.raft import HardState
from backstay.formats.wal import Metadata, SnapshotRecord
from backstay.runtime import native
from backstay.store.durable import StoreOptions, open_store
from backstay.store.durable.journal import NativeLogWriter
from backstay.store.durable.wal_segments import Segments
from backstay.store.durable.wal_writer import LogStart, LogWriter, PythonLogWriter
from backstay.store.membership_entry import MembershipEntry
from backstay.text.values import ClusterId, MemberId

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")

Submission = list[bytes] | SnapshotRecord
SECONDS = 30.0


class WriterStep(NamedTuple):
    """One step of a writer."""

    step: str
    what: tuple[object, ...]


class HeldSegments:
    """Remembers every step. A sync ends when `release` is called, so that a test decides what the next group is."""

    is_local = False

    def __init__(self) -> None:
        self.steps: list[WriterStep] = []
        self._entered, self._released = threading.Semaphore(0), threading.Semaphore(0)

    def write(self, data: bytes, offset: int) -> None:
        self.steps.append(WriterStep("write", (data, offset)))

    def sync(self) -> None:
        self._entered.release()
        assert self._released.acquire(timeout=SECONDS)

    def prepare(self) -> None:
        self.steps.append(WriterStep("prepare", ()))

    def cut(self, head: bytes, first_index: int, used: int) -> None:
        self.steps.append(WriterStep("cut", (head, first_index, used)))

    def syncing(self) -> None:
        """Return when a group was written and its sync has begun."""
        assert self._entered.acquire(timeout=SECONDS)

    def release(self) -> None:
        """Let that sync end."""
        self._released.release()


def groups(chance: random.Random) -> Iterator[list[Submission]]:
    """Each is what arrives while the one before it is synced; the first submission of each writes something."""
    for _ in range(chance.randint(1, 30)):
        yield [submission(chance, least=not position) for position in range(chance.randint(1, 5))]


def submission(chance: random.Random, *, least: int) -> Submission:
    if chance.random() < 0.1:
        voters = tuple(MemberId(chance.getrandbits(64)) for _ in range(chance.randint(0, 2)))
        conf_state = ConfState(voters=voters) if chance.random() < 0.8 else None
        return SnapshotRecord(chance.getrandbits(20), chance.getrandbits(8), conf_state)
    kinds = [bytes] * 9 + [MembershipEntry]
    return [
        chance.choice(kinds)(chance.randbytes(chance.choice([0, 1, 7, 100, 130, 20_000])))
        for _ in range(chance.randint(least, 8))
    ]


def steps_of(kind: type[PythonLogWriter] | type[NativeLogWriter], seed: int) -> list[WriterStep]:
    """What a writer does with the groups of `seed`."""
    chance = random.Random(seed)
    start = LogStart(
        offset=chance.choice([0, 8, 4096]),
        checksum=chance.getrandbits(32),
        metadata=Metadata(MemberId(chance.getrandbits(64)), ClusterId(chance.getrandbits(64))),
        hard_state=HardState(chance.choice([1, 300]), chance.getrandbits(64), chance.choice([0, 5])),
        last_index=5,
        segment_size=chance.choice([1000, 30_000, 64_000_000]),
    )
    segments = HeldSegments()
    writer: LogWriter = kind(cast(Segments, segments), start, cast(Any, None))
    writer.submit([b"first"], None)
    segments.syncing()
    for group in groups(chance):
        for each in group:
            if isinstance(each, SnapshotRecord):
                writer.note_snapshot(each)
            else:
                writer.submit(each, None)
        segments.release()
        segments.syncing()
    segments.release()
    writer.close()
    return segments.steps


@pytest.mark.parametrize("seed", range(60))
def test_both_write_the_same_groups_and_segments(seed: int) -> None:
    assert steps_of(NativeLogWriter, seed) == steps_of(PythonLogWriter, seed)


def test_both_leave_the_same_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(1)
    values = [chance.randbytes(chance.randint(0, 400)) for _ in range(300)]
    open_store(tmp_path / "founded").close()

    def logged(name: str) -> dict[str, bytes]:
        shutil.copytree(tmp_path / "founded", tmp_path / name)
        store = open_store(tmp_path / name, options=StoreOptions(segment_size=20_000))
        for value in values:
            store.journal.append([value])
        store.close()
        return {each.name: each.read_bytes() for each in (tmp_path / name / "member" / "wal").iterdir()}

    native_log = logged("native")
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert logged("python") == native_log
    assert len(native_log) > 3
