"""bbolt, the file format of etcd's database: read, check, build.

`layout` specifies the bytes; `pages` decodes single pages; `reader` reads the data of a file; `check` reports everything that
is wrong (`findings` has the kinds of findings, `quick_check` the fast path); `builder` writes a new file
in a single pass; `append` adds to an existing file.
"""

from typing import TYPE_CHECKING

from backstay.formats.bbolt.layout import Buffer, Meta
from backstay.formats.bbolt.pages import Elements, Leaf
from backstay.formats.bbolt.reader import Bucket, Database, open_database
from backstay.runtime.lazy_imports import lazy_names

if TYPE_CHECKING:
    from backstay.formats.bbolt.append import Extension, extend
    from backstay.formats.bbolt.appended_bucket import Grown
    from backstay.formats.bbolt.builder import build
    from backstay.formats.bbolt.check import StructureCheck
    from backstay.formats.bbolt.page_writer import PagePlace, PageWriter, Sink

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

# Programs that only read a file do not need the modules that check or write files, so these are loaded at their first use.
__getattr__ = lazy_names(
    __name__,
    {
        "build": "builder",
        "StructureCheck": "check",
        "Extension": "append",
        "extend": "append",
        "Grown": "appended_bucket",
        "PagePlace": "page_writer",
        "PageWriter": "page_writer",
        "Sink": "page_writer",
    },
)
