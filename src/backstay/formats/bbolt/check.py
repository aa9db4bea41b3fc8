"""Check the consistency of a bbolt file and report all problems as findings.

This applies bbolt's own rules (docs/formats/etcd-files.md, section 1.9) and also checks both meta pages, inline
buckets, element bounds and branch pages with a single child. Checking and reading share one pass: `StructureCheck.walk`
yields each readable leaf while it collects findings, and reports and skips unreadable subtrees.

bbolt has no checksums for values, so this check cannot detect corruption within a value.
"""

from collections.abc import Callable, Iterator
from itertools import repeat
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.pages import Elements, Leaf, Page, decode_branch, decode_inline_page, load_packed_leaf
from backstay.formats.bbolt.reader import MAX_DEPTH, Database
lazy from backstay.findings.etcd_files import (
    BUCKET_DAMAGED,
    FILE_TRUNCATED,
    FREELIST_DAMAGED,
    KEY_ORDER,
    KEY_SIZE,
    META_INVALID,
    MORE,
    PAGE_DAMAGED,
    PAGE_LOST,
    PAGE_SHARED,
    PAGE_UNPACKED,
    SINGLE_CHILD,
)
lazy from backstay.formats.bbolt.quick_check import keys_in_order, keys_rise, load_single

MAX_FINDINGS = 1000
"""The maximum number of findings to list. Further findings are only counted."""

_SHOWN_BYTES = 24


class Visit(NamedTuple):
    """An item yielded by the tree walk: either the start of a bucket (`elements` is `None`) or one of its leaves."""

    bucket: tuple[bytes, ...]
    elements: Elements | None


class StructureCheck:
    """A single-pass consistency check of a database. Exhaust `walk()`, then read `findings`."""

    def __init__(self, database: Database) -> None:
        self.findings: list[Finding] = []
        self.reachable_pages = 2
        self.top_level_strays: list[bytes] = []
        """The keys of top-level elements that are not buckets. etcd never writes such elements."""
        self._database = database
        self._more = 0
        self._page_limit = min(database.meta.high_water, len(database.buffer) // database.page_size)
        self._in_use = bytearray(self._page_limit + 1)
        self._in_use[:2] = b"\1\1"

    def walk(self) -> Iterator[Visit]:
        """Yield each bucket in tree order, followed by its readable leaves."""
        self.check_metas()
        buckets: list[tuple[tuple[bytes, ...], bytes]] = []
        for elements in self._tree((), self._database.meta.root):
            data, spans, _ = elements
            for flags, key, value, end in spans:
                if flags & layout.ELEMENT_IS_BUCKET:
                    buckets.append(((data[key:value],), data[value:end]))
                else:
                    self.top_level_strays.append(data[key:value])
        # Use a stack instead of recursion, because maliciously deep nesting could overflow the call stack. The next
        # bucket is at the end.
        buckets.reverse()
        while buckets:
            path, header = buckets.pop()
            yield Visit(path, None)
            nested: list[tuple[tuple[bytes, ...], bytes]] = []
            for elements in self._bucket(path, header):
                yield Visit(path, elements)
                if elements.has_buckets:
                    data, spans, _ = elements
                    nested.extend(
                        ((*path, data[key:value]), data[value:end])
                        for flags, key, value, end in spans
                        if flags & layout.ELEMENT_IS_BUCKET
                    )
            buckets.extend(reversed(nested))
        self.check_free_pages()

    def check_metas(self) -> None:
        """Check both meta pages, and that the file is as large as they specify. Call this before walking the tree."""
        database = self._database
        for number, meta in enumerate(database.metas):
            if isinstance(meta, str):
                self._report(META_INVALID, f"meta page {number}", meta, number * database.page_size)
            else:
                self._check_meta_header(number)
        if database.missing_bytes:
            self._report(
                FILE_TRUNCATED,
                "file",
                f"{database.missing_bytes} of {database.data_size} bytes are missing",
                len(database.buffer),
            )

    def adopt(self, in_use: bytes, reachable_pages: int) -> None:
        """Reuse the result of an earlier tree walk that found no problems, instead of walking the tree again. `in_use`
        has one byte per page, which indicates whether that page is in use.
        """
        self._in_use[:] = in_use
        self.reachable_pages = reachable_pages

    def check_free_pages(self) -> None:
        """Check the stored freelist, if there is one. Call this after walking the tree."""
        lost = check_free_list(self._database, self._in_use, self._report)
        if lost and not any(finding.severity is Severity.ERROR for finding in self.findings):
            # Report lost pages only if there are no other errors, because pages under a corrupt subtree also appear to
            # be lost.
            self._report(
                PAGE_LOST,
                "free list",
                f"unused pages are missing from the freelist ({len(lost)} in total), starting with page {lost[0]}",
                None,
            )
        if self._more:
            self.findings.append(MORE.at("file", f"additional problems not listed: {self._more}"))

    def _check_meta_header(self, number: int) -> None:
        """Check the header of a meta page, which the checksum does not cover and which bbolt normally ignores."""
        offset = number * self._database.page_size
        header = layout.PAGE_HEADER.unpack_from(self._database.buffer, offset)
        if header != (number, layout.FLAG_META, 0, 0):
            self._report(META_INVALID, f"meta page {number}", "its header is not a meta page header", offset)

    def _check_flags(self, elements: Elements, path: tuple[bytes, ...]) -> None:
        unknown = sum(1 for flags, _, _, _ in elements.spans if flags & ~layout.ELEMENT_IS_BUCKET)
        if unknown:
            self._report(PAGE_DAMAGED, _subject(path), f"elements with unknown flags: {unknown}", None)

    def _bucket(self, path: tuple[bytes, ...], header: bytes) -> Iterator[Elements]:
        if len(header) < layout.BUCKET_HEADER_SIZE:
            self._report(BUCKET_DAMAGED, _subject(path), f"header is {len(header)} bytes, expected 16", None)
            return
        if len(path) > MAX_DEPTH:
            self._report(BUCKET_DAMAGED, _subject(path), "buckets are nested too deeply", None)
            return
        root, _ = layout.BUCKET_HEADER.unpack_from(header)
        if root:
            yield from self._tree(path, root)
            return
        try:
            page = decode_inline_page(header[layout.BUCKET_HEADER_SIZE :])
            elements = self._load(page, path)
        except FormatError as problem:
            self._report(BUCKET_DAMAGED, _subject(path), problem.what, None)
            return
        self._check_keys(page, [elements.data[k:v] for _, k, v, _ in elements.spans], b"", None, path)
        if elements.has_buckets:
            self._check_flags(elements, path)
        yield elements

    def _tree(self, path: tuple[bytes, ...], root: int) -> Iterator[Elements]:
        """Yield the readable leaves under page `root` in tree order, including leaves that have findings."""
        database = self._database
        buffer, page_size, page_limit = database.buffer, database.page_size, self._page_limit
        in_use = self._in_use
        read_header = layout.PAGE_HEADER.unpack_from
        # A stack of pages to visit: page number, depth, inclusive lower bound and exclusive upper bound (`None` if
        # unbounded).
        pending: list[tuple[int, int, bytes, bytes | None]] = [(root, 0, b"", None)]
        while pending:
            number, depth, lower, upper = pending.pop()
            # Fast path for valid leaves. All other pages take the slow path below.
            if 2 <= number < page_limit:
                offset = number * page_size
                own_number, flags, count, overflow = read_header(buffer, offset)
                last = number + overflow + 1
                if (
                    flags == layout.FLAG_LEAF
                    and own_number == number
                    and last <= page_limit
                    and in_use.find(1, number, last) < 0
                ):
                    elements = (
                        load_single(buffer, offset, last * page_size, lower, upper)
                        if count == 1
                        else load_packed_leaf(buffer, offset, last * page_size, count)
                    )
                    if elements and (count == 1 or keys_in_order(elements, lower, upper)):
                        in_use[number:last] = b"\1" * (last - number)
                        self.reachable_pages += last - number
                        if elements.has_buckets:
                            self._check_flags(elements, path)
                        yield elements
                        continue
            page = self._take_page(number, path)
            if page is None:
                continue
            try:
                if page.is_leaf:
                    elements = self._load(page, path)
                    self._check_keys(page, [elements.data[k:v] for _, k, v, _ in elements.spans], lower, upper, path)
                    if elements.has_buckets:
                        self._check_flags(elements, path)
                    yield elements
                else:
                    pending.extend(self._children(page, depth, lower, upper, path))
            except FormatError as problem:
                self._report(PAGE_DAMAGED, _subject(path), str(problem), problem.offset)

    def _load(self, page: Page, path: tuple[bytes, ...]) -> Elements:
        """Load the elements of a leaf, and report a finding if they are not packed as bbolt would pack them."""
        elements = load_packed_leaf(page.buffer, page.offset, page.end, page.count)
        if elements is None:
            elements = Leaf(page).load()
            where = f"page {page.number}" if page.number else "inline page"
            self._report(PAGE_UNPACKED, _subject(path), where, page.offset if page.number else None)
        return elements

    def _children(
        self, page: Page, depth: int, lower: bytes, upper: bytes | None, path: tuple[bytes, ...]
    ) -> list[tuple[int, int, bytes, bytes | None]]:
        """Check a branch page and return its children in reverse order, as entries for the stack in `_tree`."""
        children = decode_branch(page)
        if not children:
            raise page.fail(f"branch page {page.number} has no children")
        if len(children) < 2:
            self._report(SINGLE_CHILD, _subject(path), f"page {page.number} has only one child", page.offset)
        if depth >= MAX_DEPTH:
            raise page.fail(f"page {page.number} is {depth} levels deep")
        keys, numbers = zip(*children, strict=True)
        if not keys_rise(keys, lower, upper):
            self._check_keys(page, list(keys), lower, upper, path)
        bounds: list[bytes | None] = [*keys[1:], upper]
        return list(zip(reversed(numbers), repeat(depth + 1), reversed(keys), reversed(bounds), strict=False))

    def _take_page(self, number: int, path: tuple[bytes, ...]) -> Page | None:
        """Mark page `number` as in use and return it. If the page is invalid or already in use, report a finding and
        return `None`.
        """
        try:
            page = self._database.page(number)
        except FormatError as problem:
            self._report(PAGE_DAMAGED, _subject(path), str(problem), problem.offset)
            return None
        if not (page.is_branch or page.is_leaf):
            self._report(
                PAGE_DAMAGED,
                _subject(path),
                f"page {number} is neither a branch nor a leaf page (flags 0x{page.flags:x})",
                page.offset + 8,
            )
            return None
        last = number + page.overflow + 1
        if any(self._in_use[number:last]):
            self._report(PAGE_SHARED, _subject(path), f"page {number} is referenced twice", page.offset)
            return None
        self._in_use[number:last] = b"\1" * (last - number)
        self.reachable_pages += last - number
        return page

    def _check_keys(
        self, page: Page, keys: list[bytes], lower: bytes, upper: bytes | None, path: tuple[bytes, ...]
    ) -> None:
        """Report keys that have an invalid size, are out of order or are outside the bounds set by the parent page."""
        if not keys:
            return
        for index, key in enumerate(keys):
            if not 1 <= len(key) <= layout.MAX_KEY_SIZE and (page.is_leaf or index):
                self._report(KEY_SIZE, _subject(path), f"element {index} of page {page.number}", page.offset)
        previous = keys[0]
        for key in keys[1:]:
            if key <= previous:
                self._report(
                    KEY_ORDER,
                    _subject(path),
                    f"page {page.number}: {_short(key)} follows {_short(previous)}",
                    page.offset,
                )
            previous = key
        if keys[0] < lower:
            self._report(
                KEY_ORDER,
                _subject(path),
                f"the first key in page {page.number} is {_short(keys[0])}, but the parent page expects "
                f"{_short(lower)} or higher",
                page.offset,
            )
        if upper is not None and previous >= upper:
            self._report(
                KEY_ORDER,
                _subject(path),
                f"the keys are out of order: page {page.number} ends with {_short(previous)}, but the next page "
                f"begins at {_short(upper)}",
                page.offset,
            )

    def _report(self, kind: FindingKind, subject: str, evidence: str, offset: int | None) -> None:
        if len(self.findings) < MAX_FINDINGS:
            self.findings.append(kind.at(subject, evidence, offset=offset))
        else:
            self._more += 1


def _subject(path: tuple[bytes, ...]) -> str:
    if not path:
        return "root bucket"
    # Truncate the names, because each can be 32,768 bytes long and a corrupt file can have a thousand findings.
    return "bucket " + "/".join(name[:_SHOWN_BYTES].decode("utf-8", "backslashreplace") for name in path)


def _short(key: bytes) -> str:
    return key[:_SHOWN_BYTES].hex() + ("..." if len(key) > _SHOWN_BYTES else "")


# --- the free list ---
# Compare the stored freelist with the pages that are in use.


Report = Callable[[FindingKind, str, str, int | None], None]
"""A callback that takes the kind, subject, evidence and file offset of a finding."""


def check_free_list(database: Database, in_use: bytearray, report: Report) -> list[int]:
    """Check the stored freelist against `in_use`, which has one byte per page. Return the pages that are neither in use
    nor listed as free, or an empty list if the file has no readable freelist.
    """
    meta = database.meta
    if not meta.stores_freelist:
        return []
    try:
        page = database.page(meta.freelist)
        numbers = _freelist_numbers(page)
    except FormatError as problem:
        report(FREELIST_DAMAGED, "free list", str(problem), problem.offset)
        return []
    free = bytearray(len(in_use) - 1)
    own = slice(page.number, page.number + page.overflow + 1)
    if any(in_use[own]):
        report(PAGE_SHARED, "free list", f"page {page.number} is used for both the freelist and data", page.offset)
    in_use[own] = b"\1" * (page.overflow + 1)
    for number in numbers:
        if not 2 <= number < len(free):
            report(
                FREELIST_DAMAGED, "free list", f"the freelist contains page {number}, which does not exist", page.offset
            )
        elif free[number]:
            report(FREELIST_DAMAGED, "free list", f"lists page {number} twice", page.offset)
        else:
            free[number] = 1
            if in_use[number]:
                report(PAGE_SHARED, "free list", f"the freelist contains page {number}, which is in use", page.offset)
    return [n for n, (used, listed) in enumerate(zip(in_use, free, strict=False)) if not used and not listed]


def _freelist_numbers(page: Page) -> list[int]:
    if page.flags != layout.FLAG_FREELIST:
        raise page.fail(f"page {page.number} is not a freelist page (flags 0x{page.flags:x})")
    body = page.buffer[page.offset + layout.HEADER_SIZE : page.end]
    count, start = page.count, 0
    if count == layout.FREELIST_COUNT_OVERFLOW:
        # If the count does not fit in the page header, it is stored in the first 8 bytes of the body
        # (docs/formats/etcd-files.md, section 1.4).
        count, start = int.from_bytes(body[:8], "little"), 8
    if start + count * 8 > len(body):
        raise page.fail(f"the freelist has too many entries ({count}) to fit in its page")
    return [number for (number,) in layout.CHECKSUM.iter_unpack(body[start : start + count * 8])]
