"""The stretches of a log have what `read_log` reads, and never an entry that was not written."""

from backstay.formats.raft import EntryType, HardState, LogEntry
from backstay.formats.wal import LogEncoder, Segment, SegmentName, SnapshotRecord, read_log
from backstay.formats.wal.stretches import Stretches
from backstay.text.values import ClusterId, MemberId
from tests.support.harness.sampling import Sample

Written = LogEntry | HardState | SnapshotRecord


def entries(term: int, first: int, last: int) -> list[LogEntry]:
    return [
        LogEntry(term, index, EntryType.NORMAL, b"%d of %d" % (index, term) * (index % 4))
        for index in range(first, last + 1)
    ]


def segments(*files: list[Written]) -> list[Segment]:
    log, found = LogEncoder(), []
    for sequence, records in enumerate(files):
        frames = [log.crc(), log.metadata(MemberId(1), ClusterId(1))]
        for each in records:
            frames.append(
                log.entry(each)
                if isinstance(each, LogEntry)
                else log.state(each)
                if isinstance(each, HardState)
                else log.snapshot(each)
            )
        found.append(Segment(str(SegmentName(sequence, 100 * sequence)), b"".join(frames)))
    return found


def held(files: list[Segment]) -> list[list[LogEntry]]:
    return [[each.entry(index) for index in range(each.first_index, each.last_index + 1)] for each in Stretches(files)]


def test_a_new_leader_replaces_entries_also_across_files() -> None:
    files = segments(
        [HardState(2, 1, 0), *entries(2, 1, 300), HardState(2, 1, 200)], [HardState(3, 1, 200), *entries(3, 250, 260)]
    )
    assert held(files) == [read_log(files).entries] == [entries(2, 1, 249) + entries(3, 250, 260)]
    assert [(each.commit, each.damage) for each in Stretches(files)] == [(200, "")]


def test_a_snapshot_from_the_leader_replaces_the_uncommitted_entries_before_it() -> None:
    stale: list[Written] = [HardState(2, 1, 0), *entries(2, 1, 30), HardState(2, 1, 10)]
    files = segments([*stale, SnapshotRecord(20, 3), HardState(3, 1, 20), *entries(3, 21, 25)])
    assert held(files) == [entries(2, 1, 10), entries(3, 21, 25)]


def test_a_missing_file_ends_a_stretch() -> None:
    files = segments(*([HardState(2, 1, 0), *entries(2, first, first + 9)] for first in (1, 11, 21)))
    assert held(files[::2]) == [entries(2, 1, 10), entries(2, 21, 30)]
    assert "is missing" in next(iter(Stretches(files[::2]))).damage


def test_no_flipped_bit_changes_an_entry_or_goes_unnoticed_if_it_loses_one(sample: Sample) -> None:
    written = entries(2, 1, 12)
    ((name, data),) = segments([record for entry in written for record in (entry, HardState(2, 1, entry.index))])
    for bit in sample(range(8 * len(data)), 13):
        flipped = bytearray(data)
        flipped[bit // 8] ^= 1 << bit % 8
        files = [Segment(name, bytes(flipped))]
        found, log = [entry for stretch in held(files) for entry in stretch], Stretches(files)
        assert set(found) <= set(written) and len(found) >= len(written) - 2, bit
        assert all(stretch.commit <= stretch.last_index for stretch in log), bit
        assert found[-1] == written[-1] or log.is_torn or list(log)[-1].damage or log.highest_index == 12, bit
