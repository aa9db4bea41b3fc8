"""Open etcd data on disk for reading: a snapshot file (optionally compressed or encrypted), a bare `db` file, or a data
directory with its WAL.

Most commands that read etcd's files use this package.

* `open` contains the entry points, and `store` defines `OpenedStore`.
* `file_type` detects a file's type, and `unpack` decrypts and decompresses it.
* `folder` finds the snapshot in a directory.
* `mapped_files` memory-maps files, and `change_detection` detects concurrent modification.
* `data_directory` combines a database with its WAL.
* `downloads` names files downloaded from remote storage.
"""

lazy from backstay.snapshot.opened.data_directory import open_directory
lazy from backstay.snapshot.opened.mapped_files import TRAILER_SIZE, MappedFile, refuse_living, source_error
lazy from backstay.snapshot.opened.open import lacks_its_log, open_file, open_store
lazy from backstay.snapshot.opened.store import OpenedStore
lazy from backstay.snapshot.opened.unpack import Unpacking

__all__ = [
    "TRAILER_SIZE",
    "MappedFile",
    "OpenedStore",
    "Unpacking",
    "lacks_its_log",
    "open_directory",
    "open_file",
    "open_store",
    "refuse_living",
    "source_error",
]
