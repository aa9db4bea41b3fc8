"""Creates a minimal data directory from which backstay and etcd 3.4 or later can start (see etcd-files section 11).

    DATA/member/                    0700, created atomically with a single rename
      snap/db                       0600, ten buckets: the member, Raft configuration, consistent_index 1, term 1
      wal/0000000000000000-0000000000000000.wal    checksum, metadata, snapshot {0, 0}, entry 1 (add member), state

Only `member` is created atomically, because DATA may already exist and may be a mount point, which a rename cannot
replace.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay.durable import durable_directory, durable_file, translated, write_durable
from backstay.formats import bbolt, membership, raft, schema
from backstay.formats.bbolt import layout
from backstay.formats.data_directory import DATABASE, DIRECTORY_MODE, FILE_MODE, FIRST_SEGMENT, MEMBER, SNAP, WAL
from backstay.formats.membership import ConfState, Member
from backstay.formats.raft import ConfChange, ConfChangeType, EntryType, HardState, LogEntry
from backstay.formats.wal import LogEncoder, SnapshotRecord
from backstay.runtime import file_status
from backstay.store.durable.disk import StoreDisk
from backstay.text.values import ClusterId

FIRST_TERM = 1
FOUNDING_ENTRY = 1

Buckets = Iterator[tuple[bytes, Iterable[tuple[bytes, bytes]]]]


@dataclass(frozen=True, slots=True)
class Founder:
    """The first member of a new cluster. As in etcd, the member and cluster IDs are derived from
    `--initial-advertise-peer-urls` and `--initial-cluster-token`.
    """

    name: str = "default"
    peer_urls: tuple[str, ...] = ("http://localhost:2380",)
    token: str = "etcd-cluster"

    @property
    def member(self) -> Member:
        """The membership record of the new cluster's only member."""
        return Member(membership.member_id(self.peer_urls, self.token), tuple(sorted(self.peer_urls)), self.name)

    @property
    def cluster_id(self) -> ClusterId:
        """The cluster ID, derived from the member ID."""
        return membership.cluster_id([self.member.id])


def found_store(directory: Path, founder: Founder, disk: StoreDisk) -> None:
    """Initialise `directory` as a data directory. It must not contain a `member` subdirectory yet. Errors from
    `durable_directory` are propagated.
    """
    with translated(directory):
        for missing in reversed(
            [ancestor for ancestor in (directory, *directory.parents) if not file_status.exists(ancestor)]
        ):
            disk.make_directory(missing, DIRECTORY_MODE)  # Create missing parent directories, as etcd does.
            disk.sync_directory(missing.parent)
        with durable_directory(disk, directory / MEMBER, mode=DIRECTORY_MODE) as temporary:
            for name in (SNAP, WAL):
                disk.make_directory(temporary / name, DIRECTORY_MODE)
            write_database(temporary / SNAP / DATABASE, _buckets(founder.member), disk)
            write_durable(disk, temporary / WAL / FIRST_SEGMENT, first_log(founder), mode=FILE_MODE)


def write_database(path: Path, buckets: Buckets, disk: StoreDisk, *, replaces: bool = False) -> None:
    """Write a bbolt database to `path`. If `replaces` is true, an existing file is replaced."""
    with durable_file(disk, path, mode=FILE_MODE, replaces=replaces) as file:
        file.write([bytes(2 * layout.DEFAULT_PAGE_SIZE)])
        built = bbolt.build(buckets, file.write)
        file.sync()
        file.write_at(built.meta_pages, 0)


def first_log(founder: Founder) -> bytes:
    """Return the five encoded records that a new WAL starts with."""
    log, member = LogEncoder(), founder.member
    change = raft.encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, member.id, member))
    return b"".join(
        (
            log.crc(),
            log.metadata(member.id, founder.cluster_id),
            log.snapshot(SnapshotRecord(0, 0)),
            log.entry(LogEntry(FIRST_TERM, FOUNDING_ENTRY, EntryType.CONF_CHANGE, change)),
            log.state(HardState(FIRST_TERM, member.id, FOUNDING_ENTRY)),
        )
    )


def empty_buckets() -> Buckets:
    """Return the buckets of an empty database, onto which a WAL can be replayed from entry 1."""
    return ((name, []) for name in schema.BUCKETS)


def _buckets(member: Member) -> Buckets:
    meta = {
        schema.CONSISTENT_INDEX: schema.encode_u64(FOUNDING_ENTRY),
        schema.TERM: schema.encode_u64(FIRST_TERM),
        schema.CONF_STATE: membership.encode_conf_state(ConfState(voters=(member.id,))),
    }
    rows = {schema.MEMBERS: [membership.encode_member(member)], schema.META: sorted(meta.items())}
    return ((name, rows.get(name, [])) for name in schema.BUCKETS)
