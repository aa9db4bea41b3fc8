"""Persistence for the embedded server: creates, opens and writes a data directory in etcd's on-disk format.

The entry point is the `open` module, which returns a `DurableStore` containing the state, the journal and the file
locks. `checkpoint` truncates the WAL. The process can be killed at any time, and both backstay and etcd 3.4 to 3.7 can
still start from the directory.
"""

from backstay.store.durable.checkpoint import adopt, checkpoint, plan_checkpoint, run_checkpoint, snapshot_file
from backstay.store.durable.create import Founder
from backstay.store.durable.disk import LocalStoreDisk
from backstay.store.durable.open import DurableStore, StoreOptions, check_store, open_store

__all__ = [
    "DurableStore",
    "Founder",
    "LocalStoreDisk",
    "StoreOptions",
    "adopt",
    "check_store",
    "checkpoint",
    "open_store",
    "plan_checkpoint",
    "run_checkpoint",
    "snapshot_file",
]
