"""The small wrappers of a blob store: read-only, limited, metered; and the probe on stores that behave oddly."""

import functools
import random
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from backstay import errors
from backstay.blobs.capability_probe import probe
from backstay.blobs.interface import Answer, Blob, Chunks, Content, Features, observed, read_all
from backstay.blobs.wrappers.rate_limit import LimitedStore, Rate
from backstay.blobs.wrappers.read_only import ReadOnlyStore
from backstay.runtime.clock import SystemClock
from backstay.testing import SteppingClock
from tests.support.services.memory_store import MemoryStore
from tests.support.services.metered_store import MeteredStore


def test_read_only_lets_reads_through_and_nothing_else() -> None:
    inner = MemoryStore()
    inner.put("one", b"content")
    store = ReadOnlyStore(inner)
    assert read_all(store, "one", limit_bytes=100) == b"content"
    assert store.stat("one") == inner.stat("one")
    assert store.list() == inner.list()
    for call in (lambda: store.put("two", b"x"), lambda: store.delete("one")):
        with pytest.raises(errors.BackstayError) as caught:
            call()
        assert isinstance(caught.value, errors.StorageReadOnly)
    assert [blob.name for blob in inner.list()] == ["one"]


def test_a_rate_is_kept_over_the_whole_transfer() -> None:
    clock = SteppingClock()
    rate = Rate(1_000_000, clock)
    store = LimitedStore(MemoryStore(), upload=rate, download=rate)
    store.put("one", bytes(5_000_000))
    # One second's worth may go at once; the rest waits for its time.
    assert clock.elapsed == pytest.approx(4.0)
    assert len(b"".join(store.get("one"))) == 5_000_000
    assert clock.elapsed == pytest.approx(9.0)


def test_small_objects_pass_a_limit_in_one_piece() -> None:
    class Seen(MemoryStore):
        def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
            assert isinstance(content, bytes)
            return super().put(name, content, create_only=create_only)

    clock = SteppingClock()
    store = LimitedStore(Seen(), upload=Rate(1_000, clock))
    assert store.put("one", bytes(3_000)) == 3_000
    assert clock.elapsed == pytest.approx(2.0)


def test_the_meter_counts_calls_bytes_and_failures() -> None:
    store = MeteredStore(MemoryStore(), SystemClock())
    store.put("one", b"content")
    store.put("two", lambda: iter([b"con", b"tent"]))
    with pytest.raises(errors.BackstayError):
        store.put("one", b"again")
    b"".join(store.get("one", offset=3))
    store.get("one").close()
    store.list()
    usage = store.usage()
    assert (usage["put"].calls, usage["put"].failures, usage["put"].sent_bytes) == (3, 1, 19)
    assert (usage["get"].calls, usage["get"].failures, usage["get"].received_bytes) == (1, 0, 4)
    assert (usage["list"].calls, usage["delete"].calls) == (1, 0)


def test_a_stream_that_is_read_once_stays_one() -> None:
    sizes: list[int] = []
    once = observed(iter([b"ab", b"c"]), sizes.append)
    assert not callable(once)
    again = observed(lambda: iter([b"ab", b"c"]), sizes.append)
    assert callable(again)
    assert b"".join(again()) == b"".join(again()) == b"abc"
    assert sizes == [2, 1, 2, 1]


@pytest.mark.parametrize("seconds", [0.0, 0.2, 3.0])
def test_object_lock_is_probed_in_a_remote_bucket(seconds: float) -> None:
    clock = SteppingClock()

    class FarAway(MemoryStore):
        """Each request takes its time, and a date that is over when it arrives is refused, as S3 does."""

        until = written = clock.now()

        def features(self) -> Features:
            return replace(super().features(), locks=Answer.UNKNOWN)

        def put(self, name: str, content: Content, *, create_only: bool = True) -> None:
            clock.elapsed += seconds
            super().put(name, content, create_only=create_only)
            self.written = clock.now()

        def stat(self, name: str) -> Blob:
            clock.elapsed += seconds
            return super().stat(name)._replace(modified=self.written)

        @functools.cached_property
        def lock_client(self) -> None:
            """Like botocore, the client for lock requests takes a long time to load on a busy machine."""
            clock.elapsed += 60

        def locked_until(self, name: str) -> datetime | None:
            return self.lock_client

        def lock(self, name: str, until: datetime) -> None:
            self.locked_until(name)
            clock.elapsed += 2 * seconds
            assert until > clock.now(), "The retain until date must be in the future!"
            self.until = until

        def delete(self, name: str) -> None:
            clock.elapsed += 2 * seconds
            if self.until > clock.now():
                raise errors.BlobLocked("locked")
            super().delete(name)

    measured = probe(FarAway(), clock, random.Random(1))
    assert (measured.features.locks, measured.findings) == (Answer.YES, ())


def test_the_probe_reports_unusual_behaviour() -> None:
    class Odd(MemoryStore):
        """Its clock is wrong, its listing late, its ranges are whole; and it keeps what it has."""

        def features(self) -> Features:
            return Features(create_limit_bytes=7)

        def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
            return super().get(name)

        def stat(self, name: str) -> Blob:
            found = super().stat(name)
            return found._replace(modified=found.modified - timedelta(hours=1))

        def list(self, prefix: str = "") -> Sequence[Blob]:
            return []

        def delete(self, name: str) -> None:
            raise errors.StorageDenied("not yours to delete")

    measured = probe(Odd(), SystemClock(), random.Random(1))
    assert [finding.code for finding in measured.findings] == [
        "store-clock-differs",
        "store-reads-wrong",
        "store-lists-late",
        "store-keeps-objects",
    ]
    features = measured.features
    assert features.create_limit_bytes == 7
    assert (features.create_refuses_existing, features.deletes) == (Answer.YES, Answer.NO)
    assert (features.reads_ranges, features.lists_at_once) == (Answer.NO, Answer.NO)
    assert features.clock_offset_seconds == pytest.approx(-3600, abs=5)
