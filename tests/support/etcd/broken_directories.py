"""Helpers that corrupt golden data directories the way accidents do, for example by putting back an older database."""

from pathlib import Path

from backstay.durable import LocalDisk
from backstay.formats import schema, wal
from backstay.formats.raft import HardState
from backstay.snapshot.canonical import build_canonical
from backstay.snapshot.opened import open_file
from backstay.snapshot.save.offline import save_stored
from backstay.telemetry import SilentProgress

FIRST_SEGMENT = "0000000000000000-0000000000000000.wal"
_TRAILER_BYTES = 32


def put_back_older_database(data: Path, last_entry: int, scratch: Path) -> None:
    """Roll back the database in the data directory `data` to its state after the WAL entry `last_entry`.

    This simulates a power failure on a disk that acknowledges writes before they are durable.
    """
    (path,) = (data / "member/wal").glob("*.wal")
    log = wal.read_log([wal.Segment(path.name, path.read_bytes())])
    assert log.metadata is not None
    entries = [each for each in log.entries if each.index <= last_entry]
    encoder = wal.LogEncoder()
    frames = [encoder.crc(), encoder.metadata(*log.metadata), encoder.snapshot(wal.SnapshotRecord(0, 0))]
    frames += [encoder.entry(each) for each in entries]
    frames.append(encoder.state(HardState(entries[-1].term, 0, last_entry)))
    for name in ("snap", "wal"):
        (scratch / "member" / name).mkdir(parents=True)
    (scratch / "member/wal" / FIRST_SEGMENT).write_bytes(b"".join(frames))
    older = scratch / "older.db"
    save_stored(scratch, older, skip_hash_check=False, disk=LocalDisk(), progress=SilentProgress())
    (data / "member/snap/db").write_bytes(older.read_bytes()[:-_TRAILER_BYTES])


def add_member(data: Path) -> None:
    """Add a second member to the database in the data directory `data`."""
    path = data / "member/snap/db"
    other = (schema.MEMBERS, b"00000000000000ff", b'{"id":255,"peerURLs":["http://10.0.0.2:2380"],"name":"two"}')
    pages: list[bytes] = []
    with open_file(path) as store:
        entries = sorted([*store.entries(), other])
        built = build_canonical(entries, list(store.elements()), page_size=4096, sink=pages.extend)
    path.write_bytes(built.meta_pages + b"".join(pages))
