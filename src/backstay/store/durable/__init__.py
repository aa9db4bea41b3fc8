"""The store on disk: creates, opens and writes a data directory in etcd's own format.

Start with `open`: it returns a `DurableStore` with the state, the journal and the locks. `checkpoint` shortens the log.
The process may be killed at any moment. Afterwards, backstay and every etcd from 3.4 to 3.7 can start on the directory.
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
