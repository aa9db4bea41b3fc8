"""Writes a snapshot of an older revision in the history of a store."""

from itertools import takewhile
from pathlib import Path

from backstay.durable import Disk, durable_file
from backstay.formats.hashkv import check_revision
from backstay.snapshot.canonical import SnapshotFile, build_canonical
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import Revision


def write_at_revision(store: OpenedStore, revision: int, target: Path, disk: Disk) -> None:
    """Leases and users have no history, so they stay as they are. Raises `RevisionCompacted`, `RevisionFuture`."""
    end = (check_revision(Revision(revision), store.revision, store.compact_revision) + 1).to_bytes(8, "big")
    records = takewhile(lambda element: element[0] < end, store.elements(1))
    page_size = store.database.page_size
    with durable_file(disk, target) as durable:
        file = SnapshotFile(durable, page_size)
        file.finish(build_canonical(store.entries(), records, page_size=page_size, sink=file.add), target)
