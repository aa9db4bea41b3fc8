"""Rebuilds a point into a file without a name, so that other code can read it like any other store.

The file never has a name while it has content, so the kernel deletes it when the process ends, even after a crash. On a disk, the
freed blocks contain unencrypted values until they are overwritten; in memory nothing reaches a disk, unless the machine swaps.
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
    """The store, which the caller closes, and the proven facts. `sha256` belongs to the file that `snapshot save` would write."""

    store: OpenedStore
    rebuilt: Rebuilt
    sha256: bytes


def open_private(
    point: PointReader, directory: Path, *, entropy: Entropy, progress: Progress, revision: int | None = None
) -> PrivateStore:
    """Open the store of `point`, or of a revision of its history, with the same proofs as a restore.

    Raises the errors of reading, `PointUnproven`, `TargetFull`, `TargetUnwritable`.
    """
    with translated(directory), NamelessFile(directory) as nameless:
        if revision is not None and revision > point.facts.revision:
            nameless.move_to_disk()  # the archive may add any number of records
        nameless.expect(point.facts.file.size)
        file = DurableFile(LocalDisk(), Held(directory, nameless.fileno()))
        with rebuilt_into(
            file, point, spill=directory, entropy=entropy, progress=progress, revision=revision, is_scratch=True
        ) as (rebuilt, snapshot):
            sha256 = snapshot.finish(rebuilt.file, directory, is_scratch=True)
        return PrivateStore(open_nameless(nameless.fileno()), rebuilt, sha256)
