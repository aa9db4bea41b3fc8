"""Rows of runs: what goes in comes out, byte for byte, however etcd (or somebody else) encoded it."""

import random
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as some

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats.mvcc import KeyValue, Record, RevisionKey, encode_record
from backstay.repository.compression import LARGEST_CONTENT
from backstay.repository.points import writer
from backstay.repository.records import BucketElement, StoredRecord, digest_of, record_digest, record_of
from backstay.repository.run.rows import decode_entries, decode_rows, encode_entries, encode_rows
from tests.support.backups.sample_repository import Cluster, SampleRepository

PUT = record_of(*encode_record(Record(RevisionKey(2, 0), KeyValue(b"a", 2, 2, 1, b"1"))))
DELETION = record_of(*encode_record(Record(RevisionKey(5, 0, True), KeyValue(b"a"))))

anything = some.builds(
    StoredRecord,
    some.binary(max_size=12),
    some.integers(0, (1 << 63) - 1),
    some.integers(0, 300),
    some.booleans(),
    some.binary(max_size=40),
)
ordinary = some.builds(
    lambda key, main, sub, create, version, value, lease: record_of(
        *encode_record(Record(RevisionKey(main, sub), KeyValue(key, create, main, version, value, lease)))
    ),
    some.binary(min_size=1, max_size=300),
    some.integers(1, (1 << 63) - 1),
    some.integers(0, 3),
    some.integers(1, (1 << 63) - 1),
    some.integers(1, 1 << 40),
    some.binary(max_size=300),
    some.integers(-(1 << 63), (1 << 63) - 1),
)


def test_two_records_are_these_bytes() -> None:
    assert encode_rows([PUT, DELETION]).hex() == "00000161091002180220012a0131" + "1d05"
    assert list(decode_rows(encode_rows([PUT, DELETION]), "it")) == [PUT, DELETION]


def test_digests_are_these() -> None:
    assert record_digest(PUT).hex() == "c6de4624372111c5443eea9bee47761e6834da1400ec757bc0e8a9d9f96699c0"
    both = "eb5f7675549264c2a17cf1288d93cf53bf2a005bc0faf9ceb4d1233ecaa98883"
    assert digest_of([PUT, DELETION]) == digest_of([DELETION, PUT]) == both
    assert digest_of([]) == "0" * 64


@given(some.lists(some.one_of(anything, ordinary), max_size=8))
def test_rows_round_trip(records: list[StoredRecord]) -> None:
    assert list(decode_rows(encode_rows(records), "it")) == records


@given(ordinary)
def test_an_ordinary_record_needs_no_revision_of_its_own(record: StoredRecord) -> None:
    assert not encode_rows([record])[0] & 36
    assert record_of(*record.element) == record


@given(
    some.lists(some.builds(BucketElement, some.binary(max_size=9), some.binary(max_size=9), some.binary(max_size=400)))
)
def test_entries_come_out_as_they_went_in(entries: list[BucketElement]) -> None:
    assert list(decode_entries(encode_entries(entries), "it")) == entries


@given(some.binary(max_size=60))
def test_hostile_bytes_are_records_or_damage(content: bytes) -> None:
    for decode in (decode_rows, decode_entries):
        try:
            decoded: list[StoredRecord] | list[BucketElement] = list(decode(content, "it"))  # type: ignore[arg-type]
        except BackstayError as problem:
            assert isinstance(problem, errors.ObjectDamaged)
        else:
            assert sum(len(part) for each in decoded for part in each if isinstance(part, bytes)) <= 64 * len(content)


def test_every_cut_of_a_frame_is_damage_or_ends_between_records() -> None:
    content = encode_rows([PUT, DELETION, PUT._replace(key=b"ab", value=b"\x0a\x02ab" + PUT.value[3:])])
    whole = list(decode_rows(content, "it"))
    for size in range(len(content)):
        try:
            assert list(decode_rows(content[:size], "it")) == whole[: len(list(decode_rows(content[:size], "it")))]
        except BackstayError as problem:
            assert isinstance(problem, errors.ObjectDamaged)


def test_a_random_frame_of_many_records_round_trips() -> None:
    source = random.Random(1)
    records = sorted(
        record_of(
            *encode_record(
                Record(RevisionKey(main, 0), KeyValue(b"/registry/%d" % source.randrange(50), 1, main, 1, b"v" * 20))
            )
        )
        for main in range(1, 500)
    )
    assert list(decode_rows(encode_rows(records), "it")) == records


def test_a_key_longer_than_its_frame_is_damage() -> None:
    with pytest.raises(BackstayError):
        list(decode_rows(bytes.fromhex("0000ff7f61"), "it"))


@pytest.mark.slow
def test_a_value_that_no_reader_would_take_is_refused_before_there_is_a_point(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(spill=tmp_path), Cluster()
    cluster.put(b"huge", bytes(LARGEST_CONTENT))
    with pytest.raises(BackstayError) as raised:
        repo.back_up(cluster)
    assert isinstance(raised.value, errors.RecordTooLarge)
    assert repo.catalogue().points == ()


def test_more_vanished_keys_than_a_run_can_name_make_a_base(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "_MOST_VANISHED", 2)
    repo, cluster = SampleRepository(), Cluster()
    for each in (b"a", b"b", b"c", b"d"):
        cluster.put(each, b"1")
    repo.back_up(cluster)
    cluster.delete(b"a", b"b", b"c")
    cluster.put(b"e", b"1")
    cluster.compact(cluster.revision)
    point = repo.back_up(cluster)
    assert "3 keys were deleted" in point.base_reason
    assert repo.live(point.manifest) == cluster.live()
