"""Read, check and build bbolt files, the format of etcd's database.

`layout` defines the on-disk format, `pages` decodes individual pages and `reader` reads a file's data. `check` reports
corruption, using `quick_check` as its fast path and the kinds of findings declared in `backstay.findings.etcd_files`.
`builder` writes a new file in a single pass, and `append` extends an existing file.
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
