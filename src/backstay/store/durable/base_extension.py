"""Extends the base file of a store: writes all data that the file does not have yet as new pages at the end of the file."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

from backstay.formats import bbolt, schema
from backstay.formats.bbolt import Database, Extension, Sink
from backstay.store.record_leaves import Row, write_records
from backstay.store.state import StoreState


@dataclass(frozen=True, slots=True)
class Addition:
    """The data to add to the base.

    `plan_addition` must run on the store's thread, between two batches of requests. `write` may run on any thread.
    """

    rows: Collection[Row]
    other_buckets: Callable[[], Mapping[bytes, list[tuple[bytes, bytes]]]]
    """All buckets except `key`."""

    def write(self, database: Database, sink: Sink) -> Extension:
        """Write the pages at the end of `database`, the base. Raises `FormatError`."""
        return bbolt.extend(database, schema.KEY, partial(write_records, rows=self.rows), self.other_buckets(), sink)


def plan_addition(state: StoreState, base: Database) -> Addition:
    """Everything in `state` that is newer than `base`, the database file from which `state` reads older records."""
    names = {*schema.BUCKETS, *base.buckets()} - {schema.KEY}
    return Addition(state.frozen_rows(), state.frozen_buckets(names))
