"""Fast rebuilding of append-only buckets, in which existing items do not change and new items sort after them.

Only the last leaf of such a bucket can receive new items, so `build` can copy the other leaf pages verbatim. If they
are fully packed, copying them does not change the output.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate, chain, islice

from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Item
lazy from backstay.formats.bbolt.pages import Leaf
lazy from backstay.formats.bbolt.reader import Bucket, Database

_PIECE_BYTES = 1 << 20
_LEAVES_AT_ONCE = 512


@dataclass(frozen=True, slots=True)
class OldLeaves:
    """Existing leaf pages that can be copied without renumbering. `leaves` contains the first key and page number of
    each leaf, and `pieces` contains their raw bytes.
    """

    leaves: list[tuple[bytes, int]]
    pieces: Iterable[bytes]
    end_page: int
    item_count: int
    rest: Iterator[Item]
    """The old and new items that follow these leaves."""


class Grown:
    """An iterable over the items of `bucket` followed by the items of `more`. All keys in `more` must sort after the
    keys in `bucket`.
    """

    def __init__(self, database: Database, bucket: Bucket, more: Iterable[Item] = ()) -> None:
        self.database = database
        self.bucket = bucket
        self.more = iter(more)

    def __iter__(self) -> Iterator[Item]:
        return chain(self.bucket.items(), self.more)

    def fills_more_than(self, size: int) -> bool:
        """Check whether the bucket's items and a page header together take more than `size` bytes. Always false for an
        inline bucket.
        """
        if not self.bucket.root:
            return False
        taken = accumulate(len(key) + len(value) + layout.ELEMENT_SIZE for key, value in self.bucket.items())
        return any(used > size - layout.HEADER_SIZE for used in taken)

    def feed(self, take_leaves: Callable[[list[int]], int | None], take_item: Callable[[bytes, bytes], bool]) -> bool:
        """Pass all items to the Rust extension and return whether it accepted them all.

        Leaves are first passed whole, by page number, to `take_leaves`. It returns the number of leaves that it
        accepted, or `None` if it cannot continue. If it rejects a leaf, that leaf's items are passed to `take_item` one
        at a time.
        """
        numbers = (number for _, number in self.bucket.leaf_pages())
        while some := list(islice(numbers, _LEAVES_AT_ONCE)):
            while some:
                taken = take_leaves(some)
                if taken is None or (not taken and not all(take_item(*item) for item in self.items_of(some[0]))):
                    return False
                del some[: taken or 1]
        return all(take_item(*item) for item in (self.more if self.bucket.root else self))

    def items_of(self, number: int) -> Iterator[Item]:
        """Return the items of leaf page `number`. Raises `FormatError` if the page is not a valid leaf."""
        page = self.database.page(number)
        if not page.is_leaf:
            raise page.fail("a bucket page is not a leaf page")
        data, spans, _ = Leaf(page).load()
        return ((data[key:value], data[value:end]) for _, key, value, end in spans)

    def old_leaves(self, first_page: int, page_size: int) -> OldLeaves | None:
        """Return the existing leaf pages that can be copied unchanged, which are all but the last. Return `None` unless
        they already have the page numbers that `build` would assign to them.
        """
        buffer, leaves = self.database.buffer, list(self.bucket.leaf_pages())
        if len(leaves) < 2 or page_size != self.database.page_size:
            return None
        page, count = first_page, 0
        for _, number in leaves[:-1]:
            if number != page:
                return None
            _, flags, items, overflow = layout.PAGE_HEADER.unpack_from(buffer, number * page_size)
            if flags != layout.FLAG_LEAF:
                return None
            page, count = page + overflow + 1, count + items
        last_key, last_page = leaves.pop()
        if last_page != page:
            return None
        start, end = first_page * page_size, page * page_size
        pieces = (buffer[at : min(at + _PIECE_BYTES, end)] for at in range(start, end, _PIECE_BYTES))
        return OldLeaves(leaves, pieces, page, count, chain(self.bucket.items(start=last_key), self.more))
