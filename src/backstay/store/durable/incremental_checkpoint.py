"""Appends new records to the base database file so that a checkpoint only has to write new data.

    1  append new pages             readers ignore them because the meta pages do not reference them yet
    2  fsync                        in small increments, to avoid delaying WAL fsyncs on the same disk
    3  overwrite the older of       this meta page now describes the new contents. After a torn write it is invalid,
       the two meta pages           and readers use the other meta page, which still describes the old contents

Pages in use are not modified, so the server and other readers can keep reading the file during a checkpoint.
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
    """The database produced by a checkpoint: the memory-mapped file and a view of its records."""

    database: Database
    base: Base
    soon_free_bytes: int = 0
    """The approximate size in bytes of the pages that the next extension of the file will free."""


def grow_base(store: DurableStore, addition: Addition) -> BuiltBase:
    """Append `addition` to the base database file. The data must already be durable in the WAL.

    After a failure, the file is still valid but may or may not include the new data, so the next checkpoint must write
    a new file.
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
