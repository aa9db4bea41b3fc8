"""The parts of a salvage by themselves: a log read behind its damage, values that were written over, and what is missing."""

import random
from pathlib import Path

import pytest

from backstay.formats import bbolt, mvcc, schema, wal
from backstay.formats.bbolt.damaged_file import Hole
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.raft import EntryType, HardState, LogEntry
from backstay.formats.requests import Compare, CompareTarget, Operation, Put, Request, Txn, encode_request
from backstay.formats.wal.damaged_log import LogRemains
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.salvage import examine, open_damaged
from backstay.snapshot.salvage.log_revisions import compacted_changes
from backstay.snapshot.salvage.log_writes import Anchor, LoggedWrites
from backstay.snapshot.salvage.missing import count
from backstay.snapshot.salvage.overwritten import is_overwritten
from backstay.snapshot.salvage.pages import Damaged, Item, Origin
from backstay.telemetry import SilentProgress
from backstay.text.values import ClusterId, MemberId
from tests.unit.formats.logs import START, normal, segment

PAGE = 4096


def log_of(count: int) -> bytes:
    """A segment with so many entries of two hundred bytes, and where each begins."""
    encoder = wal.LogEncoder()
    frames = [encoder.crc(), encoder.metadata(MemberId(1), ClusterId(2)), encoder.snapshot(wal.SnapshotRecord(0, 0))]
    frames += [
        encoder.entry(LogEntry(1, index, EntryType.NORMAL, bytes([index]) * 200)) for index in range(1, count + 1)
    ]
    return b"".join([*frames, encoder.state(HardState(1, 1, count))])


@pytest.mark.parametrize("seed", range(20))
def test_a_damaged_log_loses_the_entries_that_were_hit_and_at_most_one_more(seed: int) -> None:
    chance, whole = random.Random(seed), log_of(100)
    start = chance.randrange(200, len(whole) - 2000)
    size = chance.choice((1, 8, 100, 1000))
    noise = chance.choice((bytes(size), chance.randbytes(size)))
    damaged = whole[:start] + noise + whole[start + size :]
    remains = LogRemains([wal.Segment("0000000000000000-0000000000000000.wal", damaged + bytes(PAGE))])
    found = {entry.index: entry.data for entry in remains.entries(1)}
    assert all(data == bytes([index]) * 200 for index, data in found.items())
    lost = set(range(1, 101)) - found.keys()
    assert len(lost) <= size // 200 + 3
    assert {index for each in remains.lost for index in range(each.first, each.last + 1)} == lost


def test_a_whole_log_is_read_whole_and_begins_the_history() -> None:
    remains = LogRemains([wal.Segment("0000000000000000-0000000000000000.wal", log_of(50) + bytes(PAGE))])
    assert remains.begins_the_history and remains.last_index == 50 and not remains.damage


TEXT = b"the quick brown fox jumps over the lazy dog; " * 400
NOISE = random.Random(2).randbytes(3 * PAGE)


@pytest.mark.parametrize(
    "value, block, is_found",
    [
        (TEXT, NOISE[:PAGE], True),
        (TEXT, bytes(PAGE), True),
        (TEXT, (1).to_bytes(8, "little") + b"\2\0" + bytes(PAGE - 10), True),  # page 1 says that it is page 1
        (TEXT, TEXT[:PAGE], False),
        (TEXT, ("Ж" * PAGE).encode()[:PAGE], False),
        (NOISE, NOISE[:PAGE], False),
        (bytes(3 * PAGE), bytes(PAGE), False),
    ],
    ids=["noise", "zeros", "a page", "text", "other letters", "noise in noise", "zeros in zeros"],
)
def test_a_strange_block_in_a_large_value_is_noticed(value: bytes, block: bytes, is_found: bool) -> None:
    data = value[:PAGE] + block + value[2 * PAGE : 3 * PAGE]
    assert is_overwritten(data, PAGE, 100, len(data) - 100) is is_found


@pytest.mark.parametrize("strange", [bytes(4 * PAGE), NOISE + NOISE[:PAGE]], ids=["zeros", "noise"])
@pytest.mark.parametrize("behind", [0, 100, PAGE])
def test_strange_blocks_in_a_row_do_not_hide_each_other(strange: bytes, behind: int) -> None:
    """Each had one like itself for a neighbour, so a value of 30,000 bytes came back with 16,000 wrong ones."""
    data = TEXT[: 2 * PAGE] + strange + TEXT[:behind]
    assert is_overwritten(data, PAGE, 100, len(data))


@pytest.mark.parametrize("text", [1, 7, 30, 63, 64, PAGE])
@pytest.mark.parametrize("zeros", [1, 7, 35, 63, 64, PAGE])
def test_a_page_of_zeros_is_noticed_wherever_it_cuts_a_text(text: int, zeros: int) -> None:
    assert is_overwritten(TEXT[:PAGE] + bytes(PAGE), PAGE, PAGE - text, PAGE + zeros)


@pytest.mark.parametrize("shown", [9, 30, 63, 100])
def test_encrypted_values_are_not_damage_wherever_their_page_ends(shown: int) -> None:
    """Its value begins with text: where a page ended behind that, the record was called lost."""
    data = bytes(PAGE - shown) + b"k8s:enc:aescbc:v1:key1:" + NOISE[: 2 * PAGE]
    assert not is_overwritten(data, PAGE, PAGE - shown, len(data))


def items(*revisions: tuple[int, int, bytes, int, Origin]) -> list[Item]:
    found = []
    for main, sub, user_key, create, origin in revisions:
        version = 1 if create == main else 2
        key, value = mvcc.encode_record(Record(RevisionKey(main, sub), KeyValue(user_key, create, main, version, b"1")))
        found.append(Item(key, value, origin, user_key, create, 0))
    return found


def test_missing_items_are_named_from_surviving_references() -> None:
    tree, doubtful = Origin.TREE, Origin.DOUBTFUL
    here = items(
        (5, 0, b"old", 5, doubtful), (12, 0, b"a", 11, tree), (14, 1, b"b", 14, tree), (17, 0, b"c", 17, tree)
    )  # fmt: skip
    holes = [Hole(mvcc.encode_revision(RevisionKey(4, 0)), mvcc.encode_revision(RevisionKey(8, 0)), 9, "destroyed")]
    tally = count(here, 10, holes=holes, named={16: b"d"})  # type: ignore[arg-type]
    said = [(each.first, each.last, each.key, each.superseded, each.found) for each in tally.missing]
    assert said == [
        (4, 7, b"", False, 1),  # a page below the compaction: one of its records was found elsewhere
        (11, 11, b"a", True, 0),  # a later record says that its key was created then
        (13, 13, b"", False, 0),
        (14, 14, b"", False, 0),  # the first half of a transaction
        (15, 15, b"", False, 0),
        (16, 16, b"d", False, 0),
    ]
    assert tally.doubtful == {b"old": 5}


def test_all_behind_the_last_record_is_missing_where_several_pages_at_the_end_are_lost() -> None:
    """Only what the last of the pages held was reported."""
    here = items((11, 0, b"a", 11, Origin.TREE), (12, 0, b"b", 12, Origin.TREE))
    bounds = [*(mvcc.encode_revision(RevisionKey(main, 0)) for main in (13, 17, 20)), None]
    holes = [Hole(bounds[at], bounds[at + 1], 9 + at, "destroyed") for at in range(3)]  # type: ignore[arg-type]
    tally = count(here, 10, holes=holes)  # type: ignore[arg-type]
    assert [(each.first, each.last) for each in tally.missing] == [(13, 19), (20, 0)]


@pytest.mark.parametrize("is_elsewhere", [False, True])
def test_a_destroyed_record_below_the_compaction_is_missing_unless_it_is_elsewhere(is_elsewhere: bool) -> None:
    """Its leaf could be read, and no branch told of a lost page: it was gone without a word."""
    old, new = items((5, 0, b"a", 5, Origin.LOG), (11, 0, b"b", 11, Origin.TREE))
    tally = count([old, new] if is_elsewhere else [new], 10, damaged={old.key: Damaged(5, b"")})  # type: ignore[arg-type]
    assert [(each.first, each.last) for each in tally.missing] == ([] if is_elsewhere else [(5, 5)])


def test_a_destroyed_record_behind_the_last_one_is_missing() -> None:
    """It was not named where its key could not be read either."""
    (last,) = items((11, 0, b"b", 11, Origin.TREE))
    lost = {mvcc.encode_revision(RevisionKey(main, 0)): Damaged(main, key) for main, key in ((12, b"a"), (13, b""))}
    tally = count([last], 10, damaged=lost)  # type: ignore[arg-type]
    assert [(each.first, each.last, each.key) for each in tally.missing] == [(12, 12, b"a"), (13, 13, b"")]


def test_a_last_record_whose_key_is_noise_is_missing(tmp_path: Path) -> None:
    """Noise may rise behind the key before it, and behind the last record no other key says that it does not."""
    pages: list[bytes] = []
    records = [(item.key, item.value) for item in items(*((main, 0, b"a", 1, Origin.TREE) for main in range(2, 42)))]
    built = bbolt.build([(schema.KEY, records)], pages.extend)
    whole = built.meta_pages + b"".join(pages)
    (tmp_path / "etcd.db").write_bytes(whole.replace(records[-1][0], b"\xfe" * mvcc.KEY_SIZE))
    with open_damaged(tmp_path / "etcd.db", Unpacking()) as damaged:
        missing = examine(damaged, SilentProgress()).missing
    assert [(each.first, each.last) for each in missing] == [(41, 0)]


def update(key: bytes, expected: int) -> bytes:
    """A write as an API server sends it."""
    condition = Compare(target=CompareTarget.MOD, key=key, mod_revision=expected)
    return encode_request(Request(Txn((condition,), (Operation(put=Put(key, b"1")),))))


@pytest.mark.parametrize("expected, is_kept", [(9000, True), (10, False)], ids=["refused", "done"])
def test_a_write_that_expects_a_revision_to_come_replaces_nothing(expected: int, is_kept: bool) -> None:
    """Whoever remembers a time before a restore sends such: the record that it did not replace was left out, without a word."""
    writes = update(b"a", 7), update(b"a", expected), update(b"b", 3)
    log = LogRemains([segment([START, *(normal(index, data=each) for index, each in enumerate(writes, 1))])])
    logged = LoggedWrites(log, [Anchor(3, 12)])
    (first,) = logged.between(1, 1)
    assert compacted_changes(logged, {10: first}, 12) == (set() if is_kept else {(10, first.changes[0].key)})
