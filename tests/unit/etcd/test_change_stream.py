"""A backlog is split into parts without a gap, and a large response into fragments without losing an event."""

from itertools import pairwise

import pytest

from backstay.backups.archive.backlog import is_snapshot_cheaper
from backstay.etcd.change_stream import MOST_PARTS, PART_REVISIONS, part_starts, responses_of
from backstay.etcd.http2.session import END_OF_MESSAGE, PieceReader, framed
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc

MIB = 1 << 20


@pytest.mark.parametrize("behind", [0, 1, 999, 1000, 1001, 1998, 1999, 2000, 25_000, 500_000])
def test_parts_overlap_by_one_revision_and_none_reaches_the_newest(behind: int) -> None:
    starts = part_starts(7, 7 + behind)
    ends = [start + PART_REVISIONS - 1 for start in starts]
    assert all(end == later for (_, later), end in zip(pairwise(starts), ends, strict=False))
    assert all(end < 7 + behind for end in ends)
    assert len(starts) == MOST_PARTS or 7 + behind - max(ends, default=7) < PART_REVISIONS


@pytest.mark.parametrize("frame_bytes", [1, 7, 100, 10_000])
@pytest.mark.parametrize("piece_bytes", [1, 50, 10_000])
def test_a_response_is_cut_between_its_events_and_the_last_fragment_has_one(frame_bytes: int, piece_bytes: int) -> None:
    events = [kv.Event(kv=kv.KeyValue(key=b"k", value=bytes(size), mod_revision=5)) for size in (0, 200, 3, 130, 1)]
    created = rpc.WatchResponse(created=True).SerializeToString()
    large = rpc.WatchResponse(header=rpc.ResponseHeader(revision=5), events=events).SerializeToString()
    data = framed(created) + framed(large)
    reader = PieceReader()
    for start in range(0, len(data), frame_bytes):
        reader.take(memoryview(data[start : start + frame_bytes]))
        assert reader.has_begun_second == (start + frame_bytes >= len(framed(created)) + len(framed(b"")))
    assert reader.complete.count(END_OF_MESSAGE) == 2
    responses = list(responses_of(reader.complete, piece_bytes))
    assert [event for response, _ in responses for event in response.events] == events
    assert sum(not is_fragment for _, is_fragment in responses) == 2
    assert responses[-1][0].events and not responses[-1][1]


@pytest.mark.parametrize(
    ("revisions", "database_bytes", "readers", "expected"),
    [
        (999, 0, 2, False),
        (2500, 3 * MIB, 1, True),
        (2500, 60 * MIB, 2, False),
        (25_000, 32 * MIB, 1, True),
        (25_000, 200 * MIB, 1, False),
        (25_000, 200 * MIB, 2, True),
        (100_000, 1024 * MIB, 1, True),
        (100_000, 8192 * MIB, 2, False),
    ],
)
def test_a_snapshot_is_taken_if_the_backlog_is_much_of_the_database(
    revisions: int, database_bytes: int, readers: int, *, expected: bool
) -> None:
    assert is_snapshot_cheaper(revisions, database_bytes, readers) is expected
