"""Creates corrupted copies of a data directory, with a purged, truncated, torn or corrupted WAL and a destroyed
database.

Purging deletes whole WAL segments, but etcd only starts a new segment after 64 MB. This module therefore splits a short
WAL into several segments, in the same way as etcd.
"""

import random
from dataclasses import dataclass
from pathlib import Path

from backstay.formats import raft
from backstay.formats.crc32c import extend
from backstay.formats.wal import SegmentName
from backstay.formats.wal.layout import SECTOR_SIZE, RecordType, WalRecord, encode_frame
from backstay.formats.wal.reader import read_record
from backstay.store.durable.wal_replay import map_file, unmap

LOG_HARMS = ("none", "none", "torn", "cut", "flipped", "zeroed", "file missing")
DATABASE_HARMS = ("none", "missing", "empty", "head zeroed", "pages overwritten", "cut")

_PAGE = 4096
_PREALLOCATED = bytes(3 * _PAGE)


@dataclass(frozen=True)
class Wreck:
    """The corruption to apply to a data directory. If `is_purged` is true, the oldest WAL segments are deleted."""

    log: str = "none"
    database: str = "missing"
    is_purged: bool = False

    @classmethod
    def random(cls, chosen: random.Random) -> Wreck:
        return cls(chosen.choice(LOG_HARMS), chosen.choice(DATABASE_HARMS), chosen.random() < 0.6)


class Original:
    """The intact WAL and database of a stopped member."""

    def __init__(self, directory: Path) -> None:
        self._database = (directory / "member/snap/db").read_bytes()
        (path,) = (directory / "member/wal").glob("*.wal")
        self._records: list[WalRecord] = []
        data, offset, checksum = map_file(path), 0, 0
        while (found := read_record(data, offset, checksum)) is not None:
            self._records.append(found[0])
            offset, checksum = found[1], found[0].checksum
        unmap(data)
        self._indexes = [
            raft.decode_entry(record.data).index if record.kind == RecordType.ENTRY else 0 for record in self._records
        ]
        self.last_index = max(self._indexes)

    def wreck(self, target: Path, wreck: Wreck, chosen: random.Random, *, keeps: int, purges: int = 2) -> Path:
        """Write a copy of the data directory to `target`, with the corruption described by `wreck`.

        If the oldest WAL segments are to be purged, the first remaining entry is chosen at random. Its index is
        normally at least `purges`, and is never more than `keeps`.
        """
        starts = {chosen.randint(2, self.last_index) for _ in range(3)}
        first = chosen.randint(min(purges, keeps), keeps) if wreck.is_purged else 0
        segments = [(name, data) for name, data in self._segments({first, *starts}) if name.first_index >= first]
        _harm_log(segments, wreck.log, chosen)
        for folder in ("wal", "snap"):
            (target / "member" / folder).mkdir(parents=True)
        for name, data in segments:
            (target / "member/wal" / str(name)).write_bytes(data)
        if wreck.database != "missing":
            (target / "member/snap/db").write_bytes(_harmed_database(bytearray(self._database), wreck.database, chosen))
        return target

    def _segments(self, starts: set[int]) -> list[tuple[SegmentName, bytearray]]:
        segments, checksum = [(SegmentName(0, 0), bytearray())], 0
        repeated: dict[int, bytes] = {RecordType.CHECKSUM: b""}
        for record, index in zip(self._records, self._indexes, strict=True):
            rows = [(record.kind, record.data)]
            if index in starts and index > segments[-1][0].first_index:
                segments.append((SegmentName(len(segments), index), bytearray()))
                rows = [*repeated.items(), *rows]
            if record.kind in (RecordType.METADATA, RecordType.STATE):
                repeated[record.kind] = record.data
            for kind, data in rows:
                checksum = extend(checksum, data)
                segments[-1][1].extend(encode_frame(WalRecord(kind, checksum, data)))
        return segments


def _harm_log(segments: list[tuple[SegmentName, bytearray]], harm: str, chosen: random.Random) -> None:
    (number,) = chosen.choices(range(len(segments)), [len(data) for _, data in segments])
    data = segments[number][1]
    at = chosen.randrange(len(data))
    if harm == "cut":
        del segments[number + 1 :], data[at:]
        return
    if harm == "torn":  # Simulate sectors that never reached the disk.
        del segments[number + 1 :], data[at - at % SECTOR_SIZE :]
    elif harm == "flipped":
        data[at] ^= 1 << chosen.randrange(8)
    elif harm == "zeroed":
        data[at : at + SECTOR_SIZE] = bytes(len(data[at : at + SECTOR_SIZE]))
    elif harm == "file missing" and len(segments) > 1:
        del segments[number]
        return
    segments[-1][1].extend(_PREALLOCATED)


def _harmed_database(data: bytearray, harm: str, chosen: random.Random) -> bytearray:
    if harm == "empty":
        data.clear()
    elif harm == "head zeroed":
        data[: 3 * _PAGE] = bytes(3 * _PAGE)
    elif harm == "cut":
        del data[chosen.randrange(len(data)) :]
    elif harm == "pages overwritten":
        for page in chosen.sample(range(len(data) // _PAGE), 3):
            data[page * _PAGE : (page + 1) * _PAGE] = chosen.choice((bytes(_PAGE), chosen.randbytes(_PAGE)))
    return data
