"""backstay: an etcd-v3-compatible store, and disaster recovery for any etcd. backstay proves every restore.

For programs: `from backstay import connect` (docs/guide/client.md) and `open_source` (docs/guide/library.md).
"""

lazy from backstay import errors as errors
lazy from backstay.client import connect, connect_async
lazy from backstay.library import Backup, open_source

__version__ = "0.10.0"
__all__ = ["Backup", "__version__", "connect", "connect_async", "open_source"]
