"""Salvage the readable data from a corrupt database. This is a last resort for when no better backup exists.

* `source` opens corrupt files that other commands reject.
* `roots` finds the root pages of the buckets.
* `pages` reads records from all readable pages, including those unreachable from the tree.
* `overwritten` detects large values that have been partly overwritten.
* `log_writes` lists the keys that a WAL entry may write.
* `partial_replay` applies the WAL as a server would.
* `log_revisions` determines the revisions of writes in the WAL so that lost records can be recovered.
* `from_log` decides how the WAL is used.
* `missing` lists lost records by key or revision.
* `salvage` holds the result.
* `examination` combines these steps.
* `snapshot_writer` writes the snapshot.
"""

from backstay.snapshot.salvage.examination import examine
from backstay.snapshot.salvage.missing import Missing
from backstay.snapshot.salvage.pages import Origin
from backstay.snapshot.salvage.salvage import Salvage
from backstay.snapshot.salvage.snapshot_writer import write
from backstay.snapshot.salvage.source import open_damaged

__all__ = ["Missing", "Origin", "Salvage", "examine", "open_damaged", "write"]
