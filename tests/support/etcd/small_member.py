"""A simulated etcd member that runs without a process. Its WAL is built entry by entry, and its backups are produced by
applying the entries with `store.apply`.
"""

from collections.abc import Iterable
from pathlib import Path

from backstay.durable import LocalDisk, durable_file
from backstay.formats import mvcc, raft, schema, wal
from backstay.formats.membership import Member
from backstay.formats.raft import ConfChange, ConfChangeType, EntryType, HardState, LogEntry
from backstay.formats.requests import ClusterVersionSet, Message, Put, Request, encode_request
from backstay.snapshot.canonical import SnapshotFile, build_canonical
from backstay.snapshot.opened.data_directory import empty_database
from backstay.store.apply import apply_entry
from backstay.store.loader import load_state
from backstay.text.values import ClusterId, MemberId, Revision


class SmallMember:
    """A simulated etcd member that is the first member of a new cluster. `members` is the size of the cluster.

    If `version` is 3.4, its backups have no Raft term and their consistent index lags behind the WAL.
    """

    def __init__(self, version: str = "3.6.0", *, members: int = 1, first_id: int = 1) -> None:
        self.state = load_state(empty_database())
        self.entries: list[LogEntry] = []
        self.term = 1
        self._id, self._last_write = MemberId(first_id), 0
        for number in range(first_id, first_id + members):
            member = Member(MemberId(number), (f"http://127.0.0.1:{number}",), f"m{number}")
            self._add(
                EntryType.CONF_CHANGE, raft.encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, member.id, member))
            )
        self.term = 2
        self._add(EntryType.NORMAL, b"")
        self.ask(ClusterVersionSet(version))

    def ask(self, *bodies: Message, user: str = "") -> None:
        """Append the requests to the WAL and apply them."""
        for body in bodies:
            self._add(
                EntryType.NORMAL, encode_request(Request(body, 1, user, self.state.access.revision if user else 0))
            )

    def put(self, name: str, count: int) -> None:
        """Write `count` keys."""
        self.ask(*(Put(f"{name}-{number}".encode(), f"{name} {len(self.entries)}".encode()) for number in range(count)))

    def backup(self, path: Path, *, meta: Iterable[tuple[bytes, bytes]] = ()) -> Path:
        """Write a snapshot to `path`, omitting compacted records. `meta` overrides entries in the meta bucket."""
        state = self.state
        buckets = {name: dict(state.bucket_items(name)) for name in schema.BUCKETS if name != schema.KEY}
        if state.cluster.version.startswith("3.4"):
            buckets[schema.META][schema.CONSISTENT_INDEX] = schema.encode_u64(self._last_write)
            del buckets[schema.META][schema.TERM]
        buckets[schema.META] |= meta
        compacted = Revision(state.compact_revision)
        records = [
            mvcc.encode_record(record)
            for record in state.records()
            if record.revision.main > compacted or state.read(record.item.key, compacted) == record.item
        ]
        entries = ((name, *item) for name in sorted(buckets) for item in [(b"", b""), *sorted(buckets[name].items())])
        with durable_file(LocalDisk(), path) as durable:
            file = SnapshotFile(durable, 4096)
            file.finish(build_canonical(entries, records, page_size=4096, sink=file.add), path)
        return path

    def directory(self, path: Path, *, first: int = 1, commit: int | None = None, database: Path | None = None) -> Path:
        """Write a data directory whose WAL starts at the entry `first`. If the snapshot `database` is given, it is used
        as the database file.
        """
        log, entries = wal.LogEncoder(), self.entries[first - 1 :]
        frames = [log.crc(), log.metadata(self._id, ClusterId(1))]
        for entry in entries:
            stored = entry.index if commit is None else min(entry.index, commit)
            frames += (log.entry(entry), log.state(HardState(entry.term, self._id, stored)))
        for folder in ("wal", "snap"):
            (path / "member" / folder).mkdir(parents=True)
        name = wal.SegmentName(0, 0) if first == 1 else wal.SegmentName(1, first)
        (path / "member/wal" / str(name)).write_bytes(b"".join(frames) + bytes(4096))
        if database is not None:
            (path / "member/snap/db").write_bytes(database.read_bytes()[:-32])
        return path

    def _add(self, kind: EntryType, data: bytes) -> None:
        self.entries.append(LogEntry(self.term, len(self.entries) + 1, kind, data))
        if apply_entry(self.state, self.entries[-1]).records:
            self._last_write = len(self.entries)
