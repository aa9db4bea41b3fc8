"""Adds new records to the file of the base, so that a checkpoint writes only what is new.

    1  append new pages             the meta pages do not refer to them yet, so no reader uses them
    2  sync                         in small steps, because the log on the same disk must also sync
    3  overwrite the older of       this meta page then describes the new content. If it is half-written, it is invalid, and
       the two meta pages           readers use the other meta page, which still describes the old content

No page in use changes, so the store and other readers can read the file in the meantime.
"""

import os
from typing import NamedTuple

from backstay.formats.bbolt import Database
from backstay.formats.data_directory import DATABASE, SNAP
from backstay.store.base import Base
from backstay.store.durable.base_extension import Addition
from backstay.store.durable.open import DurableStore
from backstay.store.durable.paced_writes import PacedWriter
from backstay.store.durable.wal_replay import open_base, release_pages


class BuiltBase(NamedTuple):
    """The new base: the mapped file, and its records."""

    database: Database
    base: Base
    soon_free_bytes: int = 0
    """The size of the pages that will become free when the file grows again."""


def grow_base(store: DurableStore, addition: Addition) -> BuiltBase:
    """Write `addition` into the file of the base. The added data must already be durable in the log.

    After a failure, the file can be opened, but it may or may not include the addition. So the next checkpoint must write a
    new file.
    """
    path, database = store.member_directory / SNAP / DATABASE, store.database
    descriptor = store.disk.open(path)
    try:
        paced = PacedWriter(store.disk, descriptor, database.data_size)
        extension = addition.write(database, paced.write)
        store.disk.sync_data(descriptor)
        offset, page = extension.next_meta_page(database)
        store.disk.write_at(descriptor, page, offset)
        store.disk.sync_data(descriptor)
    finally:
        os.close(descriptor)
    grown = open_base(path)
    base = Base(grown, store.state.base, extension.leaves)
    base.load_versions()
    release_pages(grown.buffer)
    return BuiltBase(grown, base, extension.passing_pages * grown.page_size)
