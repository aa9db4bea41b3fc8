"""Rebuild a backup into an anonymous temporary file, so that other code can read it like any etcd database.

The file has no name while it contains data, so the kernel deletes it when the process exits, even after a crash. If the
file is on disk, the freed blocks contain unencrypted values until they are overwritten. If it is in memory, no data
reaches the disk unless the machine swaps.
"""

from dataclasses import dataclass
from pathlib import Path

from backstay.backups.restore.rebuild import Rebuilt, rebuilt_into
from backstay.durable import DurableFile, Held, LocalDisk, translated
from backstay.durable.nameless_file import NamelessFile
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Entropy
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.opened.open import open_nameless
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class PrivateStore:
    """A verified temporary database. The caller must close `store`. `sha256` is the checksum that a snapshot file of
    this database would have as its trailer.
    """

    store: OpenedStore
    rebuilt: Rebuilt
    sha256: bytes


def open_private(
    point: PointReader, directory: Path, *, entropy: Entropy, progress: Progress, revision: int | None = None
) -> PrivateStore:
    """Rebuild and open a backup's database, optionally at a specific revision, with the same verification as a restore.

    May raise `PointUnproven`, `TargetFull`, `TargetUnwritable` or a read error.
    """
    with translated(directory), NamelessFile(directory) as nameless:
        if revision is not None and revision > point.facts.revision:
            # Use the disk instead of memory, because replaying the change archive can add any number of records.
            nameless.move_to_disk()
        nameless.expect(point.facts.file.size)
        file = DurableFile(LocalDisk(), Held(directory, nameless.fileno()))
        with rebuilt_into(
            file, point, spill=directory, entropy=entropy, progress=progress, revision=revision, is_scratch=True
        ) as (rebuilt, snapshot):
            sha256 = snapshot.finish(rebuilt.file, directory, is_scratch=True)
        return PrivateStore(open_nameless(nameless.fileno()), rebuilt, sha256)
