"""Opens stores on disk for reading: a snapshot file, packed or not, a bare `db`, or a data directory with its log.

All commands that read etcd's files use this package. `open` has the entry points. `file_type` determines the kind of a file,
`unpack` decrypts and unpacks it, and `folder` finds the snapshot in a folder. `mapped_files` maps files, and `change_detection`
detects changes while they are read. `store` has the class `OpenedStore`, and `data_directory` combines a database with its log.
`downloads` names files that came from a bucket.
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
