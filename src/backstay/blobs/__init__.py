"""Objects by name, on disks and in clouds: an interface (`interface`), its drivers, and `wrappers/` with the same interface.

`open_store` opens the store at a location. A client library is imported only when a location needs it, so a base installation
does not need the client libraries. This package does not interpret the objects.
"""

lazy from backstay.blobs.interface import BlobStore, file_content
lazy from backstay.blobs.location import open_store, parse_location

__all__ = [
    "BlobStore",
    "file_content",
    "open_store",
    "parse_location",
]
