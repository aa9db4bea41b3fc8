"""Salvages the readable data of a damaged store. This is the last resort, if no backup is better.

source           opens damaged files that other commands refuse
roots            finds the roots of the buckets
pages            reads records from all readable pages, whether or not the tree refers to them
overwritten      detects large values that are partly overwritten
log_writes       lists the keys that an entry of the log may write
partial_replay   applies the log as a server would
log_revisions    finds the revisions of writes in the log, to recover lost records
from_log         decides how a salvage uses the log
missing          lists lost records, by key or by revision
salvage          holds the result
examination      combines all of this
snapshot_writer  writes the snapshot
"""

from backstay.snapshot.salvage.examination import examine
from backstay.snapshot.salvage.missing import Missing
from backstay.snapshot.salvage.pages import Origin
from backstay.snapshot.salvage.salvage import Salvage
from backstay.snapshot.salvage.snapshot_writer import write
from backstay.snapshot.salvage.source import open_damaged

__all__ = ["Missing", "Origin", "Salvage", "examine", "open_damaged", "write"]
