"""backstay: an etcd-v3-compatible store, and disaster recovery for any etcd. backstay proves every restore.

For programs: `from backstay import connect` (docs/guide/client.md) and `open_source` (docs/guide/library.md).
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from backstay import errors as errors
    from backstay.client import connect as connect
    from backstay.client import connect_async as connect_async
    from backstay.library import Backup as Backup
    from backstay.library import open_source as open_source

__version__ = "0.10.0"
__all__ = ["Backup", "__version__", "connect", "connect_async", "open_source"]


def __getattr__(name: str) -> Any:
    # Imported on first use: every command imports this package, but few need these modules.
    if name in ("Backup", "open_source"):
        from backstay import library

        return getattr(library, name)
    if name in ("connect", "connect_async"):
        from backstay import client

        return getattr(client, name)
    if name == "errors":
        import importlib

        return importlib.import_module("backstay.errors")
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
