"""Write a snapshot of a database as of an earlier revision."""

from itertools import takewhile
from pathlib import Path

from backstay.durable import Disk, durable_file
from backstay.formats.hashkv import check_revision
from backstay.snapshot.canonical import SnapshotFile, build_canonical
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import Revision


def write_at_revision(store: OpenedStore, revision: int, target: Path, disk: Disk) -> None:
    """Write a snapshot of `store` as of `revision` to `target`.

    Leases and users have no history, so their latest values are used. Raises `RevisionCompacted` or `RevisionFuture` if
    the revision is unavailable.
    """
    end = (check_revision(Revision(revision), store.revision, store.compact_revision) + 1).to_bytes(8, "big")
    records = takewhile(lambda element: element[0] < end, store.elements(1))
    page_size = store.database.page_size
    with durable_file(disk, target) as durable:
        file = SnapshotFile(durable, page_size)
        file.finish(build_canonical(store.entries(), records, page_size=page_size, sink=file.add), target)
