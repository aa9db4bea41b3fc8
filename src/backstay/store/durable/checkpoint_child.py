"""The child process that builds a checkpoint database: `python -m backstay.store.durable.checkpoint_child MEMBER INDEX
TARGET [READER]`.

The base database and the WAL up to INDEX are on disk and immutable, so the child does not need data from the server
process and does not slow it down. It writes TARGET durably, omitting the records removed by the latest compaction. On
error, it prints a message to stderr and exits with status 1. It also exits when the server process exits.

If READER is given, the child also re-encrypts the values (see `reencryption`). It reads the encryption keys from stdin,
up to a NUL byte, and READER is the name of the function that parses them.

The output contains these buckets, among others:

    key     the records from the base database and the WAL
    meta    consistent_index set to INDEX, and the term of that entry
"""

import gc
import os
import sys
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path
from pkgutil import resolve_name

from backstay import errors
from backstay.durable import durable_file
from backstay.errors import BackstayError
from backstay.formats import bbolt, mvcc, schema
from backstay.formats.bbolt import Database, layout
from backstay.formats.data_directory import DATABASE, FILE_MODE, SNAP, WAL
from backstay.formats.mvcc import Record
from backstay.formats.raft import LogEntry
from backstay.formats.wal.logged_requests import logged_requests
from backstay.store.compaction import surviving
from backstay.store.durable.disk import LocalStoreDisk, StoreDisk
from backstay.store.durable.paced_writes import PacedWriter
from backstay.store.durable.wal_replay import (
    consistent_index,
    map_written,
    open_base,
    read_segments,
    replay,
    unmap,
)
from backstay.store.encryption import Sealing
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.store.touched_keys import Interest
from backstay.text.values import NO_COMPACTION, Revision

Item = tuple[bytes, bytes]

END_OF_KEYS = b"\0"
_NICENESS = 5
"""The nice increment of the checkpoint process. Its priority is only slightly lower than the server's, because clients
may be waiting for a snapshot that it is building.
"""


def build_database(member: Path, index: int, target: Path, disk: StoreDisk, *, sealing: Sealing | None = None) -> None:
    """Write a database to `target` that contains the data in the directory `member` as of WAL entry `index`. If
    `sealing` is given, values are re-encrypted.

    Raises `DirectoryInconsistent` if neither the database nor the WAL contains that entry. May also raise `LogInvalid`,
    `FormatError` or a write error.
    """
    database = open_base(member / SNAP / DATABASE)
    try:
        known = consistent_index(database)
        # The server is still appending to this WAL, so only the entries up to `index` are required to be complete.
        log = read_segments(member / WAL, known, newest=map_written)
        entries = [entry for entry in log.entries if entry.index <= index]
        log.entries.clear()
        if known + len(entries) != index:
            raise errors.DirectoryInconsistent(
                f"entry {index} is not in the WAL",
                where=str(member),
                why=f"the WAL ends at entry {log.last_index}",
            )
        state = load_state(database, Interest(logged_requests(entries)))
        if sealing is not None and state.sealing_note is not None:
            sealing.give_up(sealing.unopened(state.sealing_note))
        compacted = NO_COMPACTION if state.finished_compaction is None else state.finished_compaction
        replay(state, _taken_from(entries), member / WAL)
        state.finished_compaction = state.scheduled_compaction or state.finished_compaction
        with durable_file(disk, target, mode=FILE_MODE) as file:
            file.write([bytes(2 * layout.DEFAULT_PAGE_SIZE)])
            paced = PacedWriter(disk, file.descriptor, file.size)
            built = bbolt.build(_buckets(database, state, compacted, sealing), paced.write)
            file.sync()
            file.write_at(built.meta_pages, 0)
    finally:
        unmap(database.buffer)


def _taken_from(entries: list[LogEntry]) -> Iterator[LogEntry]:
    """Yield each entry and remove it from `entries` to free memory. The state keeps its own copy of the data."""
    entries.reverse()
    while entries:
        yield entries.pop()


def _buckets(
    database: Database, state: StoreState, compacted: Revision, sealing: Sealing | None
) -> Iterator[tuple[bytes, Iterable[Item]]]:
    for name in sorted({*schema.BUCKETS, *database.buckets()}):
        if name != schema.KEY:
            yield name, state.bucket_items(name)
            continue
        records = _records(database, state, compacted)
        yield name, _sealed_again(records, sealing) if sealing is not None else records


def _sealed_again(records: Iterable[Item], sealing: Sealing) -> Iterator[Item]:
    for name, encoded in records:
        if len(name) == mvcc.KEY_SIZE:
            item = mvcc.decode_key_value(encoded)
            value = sealing.renewed(item.key, item.value)
            if not item.key:
                encoded = b""  # The marker record left by a revision bump is only valid if it is empty.
            elif value is not item.value:
                _, encoded = mvcc.encode_record(Record(mvcc.decode_revision(name), item._replace(value=value)))
        yield name, encoded


def _records(database: Database, state: StoreState, compacted: Revision) -> Iterable[Item]:
    """Return the records that survive the latest compaction. `compacted` is the revision up to which the database file
    has already been compacted.
    """
    newer = map(mvcc.encode_record, state.records())
    if (records := database.bucket(schema.KEY)) is None:
        return newer
    if state.compact_revision == compacted:
        return bbolt.Grown(database, records, newer)
    return surviving(state.base, state.compact_revision, state.frozen_rows())


def end_with_parent() -> None:
    """Exit when stdin is closed, which indicates that the parent server process has exited."""
    os.read(sys.stdin.fileno(), 1)
    os._exit(1)


def read_sealing(reader: str) -> Sealing:
    """Read the encryption keys from stdin. `reader` is the name of the function that parses them."""
    text = bytearray()
    while (byte := os.read(sys.stdin.fileno(), 1)) not in (b"", END_OF_KEYS):
        text += byte
    sealing: Sealing = resolve_name(reader)(text.decode(), "standard input")
    return sealing


def main(member: str, index: str, target: str, sealing: Sealing | None) -> int:
    """Build a database and return the process exit status."""
    os.nice(_NICENESS)
    try:
        build_database(Path(member), int(index), Path(target), LocalStoreDisk(), sealing=sealing)
    except BackstayError as problem:
        sys.stderr.write(f"{problem}\n")
        return 1
    return 0


if __name__ == "__main__":
    gc.disable()  # Records do not form reference cycles, so garbage collection would only waste time rescanning them.
    keys = read_sealing(sys.argv[4]) if len(sys.argv) > 4 else None
    threading.Thread(target=end_with_parent, daemon=True).start()
    sys.exit(main(sys.argv[1], sys.argv[2], sys.argv[3], keys))
