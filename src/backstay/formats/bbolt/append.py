"""Adds items to a database as bbolt does: no old page changes, new pages follow all others, and a new meta page refers to them.

    old metas | old pages, some of them free now | new leaves | branches on the way to them | the other buckets | root

The caller may write a new file with all old and new pages, which begins with `meta_pages`. Or the caller adds the new pages to the
old file, and then replaces the older of its two meta pages (`next_meta_page`). Until then, readers find the file unchanged.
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
"""Writes leaves with new items, and returns their places."""


@dataclass(frozen=True, slots=True)
class Extension:
    """The pages that `extend` has added."""

    leaves: list[PagePlace]
    """The new leaves of the bucket that has grown."""
    meta: Meta
    passing_pages: int
    """The number of added pages other than `leaves`. The next extension replaces them by new pages, so they become free."""

    @property
    def size(self) -> int:
        """Bytes of the whole file."""
        return self.meta.high_water * self.meta.page_size

    @property
    def meta_pages(self) -> bytes:
        """The two meta pages for a new file with all old and new pages."""
        return layout.encode_meta_pages(self.meta)

    def next_meta_page(self, database: Database) -> tuple[int, bytes]:
        """The offset and the bytes of the meta page that turns `database` itself into the extended database."""
        number = 1 if database.metas[0] is database.meta else 0
        # bbolt writes transaction N to meta page N % 2. Its next transaction must replace the older of the two meta pages again.
        transaction = database.meta.transaction + 1
        transaction += (transaction + number) % 2
        return number * database.page_size, layout.encode_meta_page(number, replace(self.meta, transaction=transaction))


def extend(
    database: Database, grown: bytes, write: WriteLeaves, others: Mapping[bytes, Iterable[Item]], sink: Sink
) -> Extension:
    """Extend `database`: `write` adds items at the end of the bucket `grown`; `others` has the new content of all other buckets.

    `sink` takes the bytes after the end of `database`. Raises `FormatError`.
    """
    begin = database.meta.high_water
    writer = PageWriter(sink, database.page_size, begin)
    bucket = database.bucket(grown)
    # A bucket that is stored inside its parent's page gets a leaf of its own.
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
    """Write new branches above `leaves`, which replace the last branch of each level; returns the root page."""
    branches = _last_branches(database, bucket.root)
    if not branches:
        first = next((key for key, _ in bucket.items()), b"")
        return writer.write_branches([(first, bucket.root), *leaves])
    level = branches.pop() + leaves
    while branches:
        level = branches.pop()[:-1] + writer.write_level(level)
    return writer.write_branches(level)


def _last_branches(database: Database, root: int) -> list[list[PagePlace]]:
    """The children of the last branch of each level, from the root on."""
    found: list[list[PagePlace]] = []
    page = database.page(root)
    while page.is_branch and len(found) < MAX_DEPTH:
        found.append([(child.key, child.number) for child in decode_branch(page)])
        if not found[-1]:
            raise page.fail("a branch page has no children")
        page = database.page(found[-1][-1][1])
    return found
