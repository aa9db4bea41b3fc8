"""bbolt, the file format of etcd's database: read, check, build.

`layout` specifies the bytes; `pages` decodes single pages; `reader` reads the data of a file; `check` reports everything that
is wrong (`findings` has the kinds of findings, `quick_check` the fast path); `builder` writes a new file
in a single pass; `append` adds to an existing file.
"""

from backstay.formats.bbolt.layout import Buffer, Meta
lazy from backstay.formats.bbolt.append import Extension, extend
lazy from backstay.formats.bbolt.appended_bucket import Grown
lazy from backstay.formats.bbolt.builder import build
lazy from backstay.formats.bbolt.check import StructureCheck
lazy from backstay.formats.bbolt.page_writer import PagePlace, PageWriter, Sink
lazy from backstay.formats.bbolt.pages import Elements, Leaf
lazy from backstay.formats.bbolt.reader import Bucket, Database, open_database

__all__ = [
    "Bucket",
    "Buffer",
    "Database",
    "Elements",
    "Extension",
    "Grown",
    "Leaf",
    "Meta",
    "PagePlace",
    "PageWriter",
    "Sink",
    "StructureCheck",
    "build",
    "extend",
    "open_database",
]
