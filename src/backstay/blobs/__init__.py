"""Blob storage on local disks and in the cloud: a common interface (`interface`), its drivers, and wrappers that
implement the same interface (`wrappers/`).

`open_store` opens the blob store for a location. Client libraries are imported on demand, and the SFTP library is
optional. This package does not interpret the contents of the objects.
"""

lazy from backstay.blobs.interface import BlobStore, file_content
lazy from backstay.blobs.location import open_store, parse_location

__all__ = [
    "BlobStore",
    "file_content",
    "open_store",
    "parse_location",
]
