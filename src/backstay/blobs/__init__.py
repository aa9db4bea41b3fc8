"""Objects by name, on disks and in clouds: an interface (`interface`), its drivers, and `wrappers/` with the same interface.

`open_store` opens the store at a location. A client library is imported only when a location needs it, so a base installation
does not need the client libraries. This package does not interpret the objects.
"""

from backstay.blobs.interface import Answer, Blob, BlobStore, Content, Features, file_content, read_all
from backstay.blobs.location import Location, open_store, parse_location

__all__ = [
    "Answer",
    "Blob",
    "BlobStore",
    "Content",
    "Features",
    "Location",
    "file_content",
    "open_store",
    "parse_location",
    "read_all",
]
