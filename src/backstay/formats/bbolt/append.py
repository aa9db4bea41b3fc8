"""Append items to a database using copy-on-write, as bbolt does. Existing pages are not modified; new pages are added
at the end and referenced by a new meta page.

    old metas | old pages, some now free | new leaves | their parent branches | the other buckets | root

The caller can write a new file that starts with `meta_pages` and contains all old and new pages. Alternatively, it can
append the new pages to the existing file and then overwrite the older meta page with `next_meta_page`. Until then,
readers see the old database.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from backstay.formats.bbolt import layout
from backstay.formats.bbolt.builder import write_bucket, write_root
from backstay.formats.bbolt.layout import Item, Meta
from backstay.formats.bbolt.page_writer import PagePlace, PageWriter, Sink
from backstay.formats.bbolt.pages import decode_branch
from backstay.formats.bbolt.reader import MAX_DEPTH, Bucket, Database

type WriteLeaves = Callable[[PageWriter], list[PagePlace]]
"""A function that writes leaf pages for the new items and returns the first key and page number of each."""


@dataclass(frozen=True, slots=True)
class Extension:
    """A description of the pages that `extend` added."""

    leaves: list[PagePlace]
    """The new leaf pages of the extended bucket."""
    meta: Meta
    passing_pages: int
    """The number of added pages, excluding the new leaf pages of the extended bucket (`leaves`). These pages are
    normally in use only until the next append.
    """

    @property
    def size(self) -> int:
        """The size of the extended file in bytes."""
        return self.meta.high_water * self.meta.page_size

    @property
    def meta_pages(self) -> bytes:
        """The two meta pages for a new file that contains all old and new pages."""
        return layout.encode_meta_pages(self.meta)

    def next_meta_page(self, database: Database) -> tuple[int, bytes]:
        """Return the file offset and content of the meta page that commits the append. Write it into the existing file
        of `database`.
        """
        number = 1 if database.metas[0] is database.meta else 0
        # bbolt writes transaction N to meta page N % 2. Choose the transaction ID so that bbolt's next transaction
        # overwrites the older meta page.
        transaction = database.meta.transaction + 1
        transaction += (transaction + number) % 2
        return number * database.page_size, layout.encode_meta_page(number, replace(self.meta, transaction=transaction))


def extend(
    database: Database, grown: bytes, write: WriteLeaves, others: Mapping[bytes, Iterable[Item]], sink: Sink
) -> Extension:
    """Extend a database by appending items to one bucket and replacing the contents of all other buckets.

    * `grown` is the name of the bucket to append to.
    * `write` is a callback that writes that bucket's new items.
    * `others` contains the new contents of the other buckets.
    * `sink` receives the bytes to append to the database file.

    Raises `FormatError` for invalid data.
    """
    begin = database.meta.high_water
    writer = PageWriter(sink, database.page_size, begin)
    bucket = database.bucket(grown)
    # Move the items of an inline bucket to a leaf page of their own.
    inside = list(bucket.items()) if bucket is not None and not bucket.root else []
    older = writer.write_leaves(inside, 0)
    first_leaf = writer.next_page
    leaves = write(writer)
    end_of_leaves = writer.next_page
    if bucket is None or not bucket.root:
        all_leaves = older + leaves
        root = writer.write_branches(all_leaves) if all_leaves else writer.write_tree(iter(()), 0)
    else:
        root = _grow(writer, database, bucket, leaves) if leaves else bucket.root
    headers = {name: write_bucket(writer, items, hashed=False) for name, items in others.items()}
    headers[grown] = layout.BUCKET_HEADER.pack(root, 0)
    transaction = database.meta.transaction + 2
    meta = write_root(writer, sorted(headers.items()), transaction + transaction % 2)
    return Extension(leaves, meta, writer.next_page - begin - (end_of_leaves - first_leaf))


def _grow(writer: PageWriter, database: Database, bucket: Bucket, leaves: list[PagePlace]) -> int:
    """Write the branch pages above the new `leaves`, replacing the rightmost branch at each level, and return the root
    page number.
    """
    branches = _last_branches(database, bucket.root)
    if not branches:
        first = next((key for key, _ in bucket.items()), b"")
        return writer.write_branches([(first, bucket.root), *leaves])
    level = branches.pop() + leaves
    while branches:
        level = branches.pop()[:-1] + writer.write_level(level)
    return writer.write_branches(level)


def _last_branches(database: Database, root: int) -> list[list[PagePlace]]:
    """Return the children of the rightmost branch page at each level, starting at the root."""
    found: list[list[PagePlace]] = []
    page = database.page(root)
    while page.is_branch and len(found) < MAX_DEPTH:
        found.append([(child.key, child.number) for child in decode_branch(page)])
        if not found[-1]:
            raise page.fail("a branch page has no children")
        page = database.page(found[-1][-1][1])
    return found
