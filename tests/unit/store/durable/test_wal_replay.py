"""A log is applied the short way where that is the same: every entry ends in the state that the general way gives."""

import os
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.errors import BackstayError, FormatError
from backstay.formats import schema
from backstay.formats.bbolt import Buffer
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import (
    Alarm,
    AlarmAction,
    AuthEnable,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Request,
    UserAdd,
    UserGrantRole,
    decode_plain_put,
    decode_request,
    encode_request,
)
from backstay.formats.schema import AlarmType
from backstay.formats.wal.logged_requests import logged_requests
from backstay.runtime import native
from backstay.store.apply import apply_entry
from backstay.store.durable import open_store
from backstay.store.durable import wal_replay as replaying
from backstay.store.durable.wal_replay import (
    consistent_index,
    copied,
    map_file,
    map_written,
    open_base,
    read_segments,
    replay,
)
from tests.support.server.durable_stores import SMALL, put
from tests.unit.store.sample_states import database, do, empty, observable


def test_an_entry_that_cannot_be_applied_is_named(tmp_path: Path) -> None:
    whole = LogEntry(1, 7, EntryType.NORMAL, encode_request(Request(Put(b"a", b"b"), 1)))
    for data in (whole.data[:-3], b"\x9a\x7d\x00"):  # cut short, and a request of a later etcd
        with pytest.raises(BackstayError) as raised:
            replay(empty(), [whole._replace(data=data)], tmp_path)
        assert isinstance(raised.value, errors.LogInvalid) and "7" in raised.value.what + raised.value.why
    assert list(logged_requests([whole, whole._replace(data=b""), whole._replace(data=whole.data[:-3])])) == [
        Put(b"a", b"b")
    ]


def test_a_change_of_the_raft_configuration_is_never_taken_for_a_request(tmp_path: Path) -> None:
    put_like = LogEntry(1, 7, EntryType.CONF_CHANGE, encode_request(Request(Put(b"a", b"b"), 1)))
    assert list(logged_requests([put_like])) == []
    state = empty()
    with pytest.raises(BackstayError) as raised:
        replay(state, [put_like], tmp_path)
    assert isinstance(raised.value, errors.LogInvalid) and not list(state.records())


def test_an_anonymous_put_changes_nothing_once_access_control_is_on() -> None:
    state = empty()
    for body in (UserAdd("root", hashed_password="eA=="), UserGrantRole("root", "root"), AuthEnable()):
        do(state, body)
    replay(state, [LogEntry(1, 7, EntryType.NORMAL, encode_request(Request(Put(b"a", b"b"), 1)))], Path("log"))
    assert not list(state.records()) and state.consistent_index == 7


def test_an_invalid_database_is_an_error_with_its_path(tmp_path: Path) -> None:
    for content in (b"", b"not a database" * 1000):
        (tmp_path / "db").write_bytes(content)
        with pytest.raises(FormatError) as raised:
            open_base(tmp_path / "db")
        assert raised.value.where == str(tmp_path / "db")


def test_a_database_that_names_no_entry_has_none() -> None:
    assert consistent_index(database()) == 0
    assert consistent_index(database(meta={schema.CONSISTENT_INDEX: schema.encode_u64(7)})) == 7


def test_a_log_replayed_is_a_log_applied() -> None:
    chosen = random.Random(6)
    short, general = empty(), empty()
    entries = []
    for index in range(2, 1_500):
        key = b"k%d" % chosen.randrange(20)
        body = chosen.choice(
            (
                Put(key, b"v" * chosen.choice((0, 1, 130, 20_000))),
                Put(key, b"x"),
                Put(key, b"y", lease=chosen.choice((0, 7))),
                Put(key, ignore_value=True),
                DeleteRange(key),
                LeaseGrant(60, 7),
                LeaseRevoke(7),
                Alarm(AlarmAction.ACTIVATE if chosen.random() < 0.1 else AlarmAction.DEACTIVATE, 1, AlarmType.NOSPACE),
            )
        )
        user = "eve" if chosen.random() < 0.1 else ""
        request = Request(body, chosen.getrandbits(60), user, 1) if user else Request(body, chosen.getrandbits(60))
        entries.append(LogEntry(3, index, EntryType.NORMAL, encode_request(request)))
    assert sum(decode_plain_put(entry.data) is not None for entry in entries) > 200
    replay(short, entries, Path("log"))
    for entry in entries:
        apply_entry(general, entry)
    assert observable(short) == observable(general)
    assert (short.consistent_index, short.term, short.revision) == (1_499, 3, general.revision)


def test_only_a_put_that_says_nothing_else_is_plain() -> None:
    chosen = random.Random(7)
    for size in (0, 1, 127, 128, 300, 20_000, 3_000_000):
        data = encode_request(Request(Put(b"k" * (size % 1_000 + 1), b"v" * size), chosen.getrandbits(63)))
        assert decode_plain_put(data) == (b"k" * (size % 1_000 + 1), b"v" * size)
    for body in (Put(b"", b"v"), Put(b"k", b"v", lease=1), Put(b"k", prev_kv=True), DeleteRange(b"k")):
        assert decode_plain_put(encode_request(Request(body, 5))) is None
    assert decode_plain_put(encode_request(Request(Put(b"k", b"v"), 5, "eve", 1))) == (b"k", b"v")
    whole = encode_request(Request(Put(b"key", b"value"), 1 << 40))
    for _ in range(3_000):
        damaged = bytearray(whole[: chosen.randrange(len(whole) + 1)] + chosen.choice((b"", b"\x00", b"\x08\x01")))
        for _ in range(chosen.randrange(3)):
            if damaged:
                damaged[chosen.randrange(len(damaged))] = chosen.randrange(256)
        plain = decode_plain_put(bytes(damaged))
        if plain is not None:
            decoded = decode_request(bytes(damaged))
            assert decoded.body == Put(*plain)


_CUT_THEN_READ = """
import os, sys
from pathlib import Path
from backstay.errors import BackstayError
from backstay.formats import wal
from backstay.store.durable import wal_replay as replay

segment = sorted(Path(sys.argv[1]).glob("*.wal"))[0]
used = len(segment.read_bytes().rstrip(bytes(1)))
read_log = wal.read_log

def rotated_meanwhile(segments, *, from_index):
    os.truncate(segment, 0 if sys.argv[2] == "copied" else used + -used % 8)
    return read_log(segments, from_index=from_index)

wal.read_log = rotated_meanwhile
try:
    print(replay.read_segments(Path(sys.argv[1]), 0, newest=getattr(replay, sys.argv[2])).last_index)
except BackstayError as problem:
    print(problem.kind.code)
"""


@pytest.mark.slow
@pytest.mark.parametrize("newest", ["map_written", "copied"])
def test_a_segment_that_is_cut_while_it_is_read_does_not_end_the_reader(newest: str, tmp_path: Path) -> None:
    """Our own server cuts it to what is written; an etcd that starts may cut it anywhere."""
    store = open_store(tmp_path / "data")
    put(store, "a", "1")
    last = store.journal.last_index
    store.close()
    # In a process of its own: reading a mapping behind the end of its file ends it by a signal.
    command = [sys.executable, "-c", _CUT_THEN_READ, str(tmp_path / "data/member/wal"), newest]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stdout.strip()) == (0, str(last)), done.stderr


@pytest.mark.skipif(native.absent is not None, reason="without the extension, the signal ends the process")
def test_a_log_whose_older_segment_is_cut_while_it_is_read_has_changed(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data", options=SMALL)
    for number in range(200):
        put(store, "key", str(number))
    store.close()
    command = [sys.executable, "-c", _CUT_THEN_READ, str(tmp_path / "data/member/wal"), "copied"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stdout.strip()) == (0, errors.SourceChanged.kind.code), done.stderr


def test_an_entry_that_this_release_does_not_know_stops_the_start(tmp_path: Path) -> None:
    known = LogEntry(3, 2, EntryType.NORMAL, encode_request(Request(Put(b"k", b"v"), 5)))
    unknown = LogEntry(3, 3, EntryType.NORMAL, b"\x08\x05\xfa\x7f\x00")  # a request in field 2047
    state = empty()
    with pytest.raises(BackstayError) as raised:
        replay(state, [known, unknown], tmp_path)
    assert isinstance(raised.value, errors.LogInvalid) and "entry 3" in str(raised.value)


@pytest.mark.parametrize("size", [0, 8, 3 << 20])
def test_a_segment_of_zeros_has_nothing_written(size: int, tmp_path: Path) -> None:
    segment = tmp_path / "0.wal"
    segment.write_bytes(bytes(size))
    assert map_written(segment) == b""


@pytest.mark.parametrize("size", [1, 8, (1 << 20) - 1, 1 << 20, (1 << 20) + 3])
def test_everything_before_the_zeros_of_a_segment_is_mapped(size: int, tmp_path: Path) -> None:
    segment = tmp_path / "0.wal"
    segment.write_bytes(b"x" * size + bytes((2 << 20) - size))
    written = bytes(map_written(segment)[:])
    assert written.rstrip(b"\0") == b"x" * size and len(written) == size + -size % 8


def test_the_copy_of_a_segment_has_the_same_bytes(tmp_path: Path) -> None:
    segment = tmp_path / "0.wal"
    for content in (b"", b"x" * 5, b"x" + bytes(3 << 20) + b"end"):
        segment.write_bytes(content)
        assert bytes(copied(segment)[:]) == content


def test_only_the_last_segment_can_still_change_and_all_are_closed_after_reading(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = open_store(tmp_path / "data", options=SMALL)
    for number in range(100):
        put(store, "key", str(number))
    last, names = store.journal.last_index, [str(name) for name in store.journal.segments()]
    store.close()
    opened: dict[str, Any] = {}

    def noted(path: Path) -> Buffer:
        opened[path.name] = map_file(path)
        return opened[path.name]  # type: ignore[no-any-return]

    newest: list[str] = []
    monkeypatch.setattr(replaying, "map_file", noted)
    log = read_segments(tmp_path / "data/member/wal", 0, newest=lambda path: (newest.append(path.name), noted(path))[1])
    assert log.last_index == last and len(names) > 2
    assert (newest, sorted(opened)) == (names[-1:], names)
    (tmp_path / "db").write_bytes(b"not a database" * 1000)
    with pytest.raises(FormatError):
        open_base(tmp_path / "db")
    assert all(buffer.closed for buffer in opened.values())


@pytest.mark.parametrize("stray", [None, 5 << 20])
def test_a_copy_finds_a_byte_far_behind_the_last_record_as_a_mapping_does(stray: int | None, tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    put(store, "a", "1")
    store.close()
    (segment,) = (tmp_path / "data/member/wal").glob("*.wal")
    with segment.open("r+b") as file:
        file.truncate(8 << 20)
        if stray is not None:
            file.seek(stray)
            file.write(b"x")

    log = read_segments(segment.parent, 0, newest=copied)

    assert (log.torn is None) == (stray is None)
    assert log == read_segments(segment.parent, 0)


def test_a_copy_of_a_segment_has_the_bytes_behind_a_hole(tmp_path: Path) -> None:
    path = tmp_path / "segment.wal"
    with path.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, 9 << 20)
        for offset in (0, (1 << 20) - 2, (5 << 20) + 4097):
            os.pwrite(file.fileno(), b"record", offset)
    assert copied(path)[:] == path.read_bytes()
