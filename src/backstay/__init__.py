"""backstay provides verified backup and disaster recovery for etcd, and an embedded server that implements the etcd v3
API.

To use backstay as a library, import `connect` (see docs/guide/client.md) or `open_source` (see docs/guide/library.md).
"""

lazy from backstay import errors as errors
lazy from backstay.client import connect, connect_async
lazy from backstay.library import Backup, open_source

__version__ = "0.11.0"
__all__ = ["Backup", "__version__", "connect", "connect_async", "open_source"]
