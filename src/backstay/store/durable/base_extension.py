"""Extends the embedded server's base database file by appending new pages for the data that it does not contain yet."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

from backstay.formats import bbolt, schema
from backstay.formats.bbolt import Database, Extension, Sink
from backstay.store.record_leaves import Row, write_records
from backstay.store.state import StoreState


@dataclass(frozen=True, slots=True)
class Addition:
    """The data to append to the base database file.

    `plan_addition` must run on the server's storage thread, between request batches. `write` can run on any thread.
    """

    rows: Collection[Row]
    other_buckets: Callable[[], Mapping[bytes, list[tuple[bytes, bytes]]]]
    """A function that returns the contents of all buckets except `key`."""

    def write(self, database: Database, sink: Sink) -> Extension:
        """Write the new pages that extend `database` to `sink`. Raises `FormatError` if the database is corrupt."""
        return bbolt.extend(database, schema.KEY, partial(write_records, rows=self.rows), self.other_buckets(), sink)


def plan_addition(state: StoreState, base: Database) -> Addition:
    """Collect the data in `state` that has not been written to the database file `base` yet. `base` must be the file
    from which `state` reads its older records.
    """
    names = {*schema.BUCKETS, *base.buckets()} - {schema.KEY}
    return Addition(state.frozen_rows(), state.frozen_buckets(names))
