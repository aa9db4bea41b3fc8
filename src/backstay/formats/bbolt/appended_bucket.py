"""A bucket that has only grown: its old items are unchanged, and all new items come after the old items.

`build` creates the same pages as for any other items, but much faster: leaves that would not change are copied as they are.
Only the last leaf may take more items.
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
    """Leaves that keep their page numbers: (first key, page number) of each, their bytes, and their number of items."""

    leaves: list[tuple[bytes, int]]
    pieces: Iterable[bytes]
    end_page: int
    item_count: int
    rest: Iterator[Item]
    """The items after these leaves, old and new."""


class Grown:
    """The items of `bucket`, followed by the items of `more`, whose keys must all be greater."""

    def __init__(self, database: Database, bucket: Bucket, more: Iterable[Item] = ()) -> None:
        self.database = database
        self.bucket = bucket
        self.more = iter(more)

    def __iter__(self) -> Iterator[Item]:
        return chain(self.bucket.items(), self.more)

    def fills_more_than(self, size: int) -> bool:
        """Whether the bucket has pages of its own, and items that take more than `size` bytes."""
        if not self.bucket.root:
            return False
        taken = accumulate(len(key) + len(value) + layout.ELEMENT_SIZE for key, value in self.bucket.items())
        return any(used > size - layout.HEADER_SIZE for used in taken)

    def feed(self, take_leaves: Callable[[list[int]], int | None], take_item: Callable[[bytes, bytes], bool]) -> bool:
        """Pass all items to the Rust extension, and return whether it took all of them.

        Whole leaves are passed by their page numbers, and the items of a leaf one by one if the extension does not accept the leaf.
        `take_leaves` returns how many leaves it took, or None if it cannot continue.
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
        """The items of leaf page `number`. Raises `FormatError`."""
        page = self.database.page(number)
        if not page.is_leaf:
            raise page.fail("a bucket page is not a leaf page")
        data, spans, _ = Leaf(page).load()
        return ((data[key:value], data[value:end]) for _, key, value, end in spans)

    def old_leaves(self, first_page: int, page_size: int) -> OldLeaves | None:
        """All leaves except the last, if they are already at the pages where `build` would write them; else None."""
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
