"""Find the root pages of the buckets in a corrupt database, using the latest readable transaction.

Every transaction writes a new page that lists the buckets, and older versions remain in the file until their pages are
reused. Each version refers to a `meta` bucket whose `consistent_index` indicates its age. The following sources are
tried in order:

1. The newer meta page, which gives the latest state of the buckets.
2. The other meta page, which gives the previous transaction. This applies only to a database that etcd has written to,
   not to a snapshot.
3. The older bucket list with the highest `consistent_index`.
4. The top-level branch page that leads to the latest record, which recovers only the records.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from backstay.errors import FormatError
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Database, Elements, Meta, layout
from backstay.formats.bbolt.damaged_file import NO_ROOT, Found, Hole, branch_at, leaf_at, pages_in_file, walk, walk_tree


@dataclass(frozen=True, slots=True)
class Roots:
    """The bucket headers found in a corrupt database, which point to the root page of each bucket.

    * `is_newest`: whether the headers are known to come from the last transaction.
    * `keeps_its_pages`: whether their pages cannot have been reused. bbolt protects only the pages of the two
      transactions that its meta pages refer to, so this is false for older headers.
    """

    headers: Mapping[bytes, bytes] = field(default_factory=dict)
    is_newest: bool = False
    keeps_its_pages: bool = False
    found_by: str = "no B+ tree, because both meta pages and all pages that list the buckets are unreadable"


def find_roots(database: Database) -> Roots:
    """Locate the buckets of `database`. Buckets that cannot be found are omitted instead of causing an error."""
    metas = [candidate for candidate in database.metas if isinstance(candidate, Meta) and candidate.root != NO_ROOT]
    is_whole = all(isinstance(candidate, Meta) for candidate in database.metas)
    for number, meta in enumerate(sorted(metas, key=lambda candidate: -candidate.transaction)):
        headers = _listed(list(walk_tree(database, meta.root)))
        if headers:
            return Roots(headers, is_whole and number == 0, True, f"transaction {meta.transaction}")
    return _older_copy(database)


def _listed(parts: list[Found | Hole]) -> dict[bytes, bytes]:
    """Return the bucket headers in the root bucket, or an empty dict if it is partly unreadable or does not belong to
    an etcd database.
    """
    headers: dict[bytes, bytes] = {}
    for part in parts:
        if isinstance(part, Hole):
            return {}
        headers |= _headers(part.elements)
    return headers if schema.KEY in headers else {}


def _headers(elements: Elements) -> dict[bytes, bytes]:
    data, spans, _ = elements
    return {data[key:value]: data[value:end] for flags, key, value, end in spans if flags & layout.ELEMENT_IS_BUCKET}


def _older_copy(database: Database) -> Roots:
    best, newest = dict[bytes, bytes](), (-1, b"")
    branches: dict[int, list[tuple[bytes, int]]] = {}
    for number in range(2, pages_in_file(database)):
        if children := branch_at(database, number):
            if all(is_revision(key) for key, _ in children):
                branches[number] = children
            continue
        found = leaf_at(database, number)
        if found is None or not found.elements.has_buckets:
            continue
        headers = _headers(found.elements)
        if len(headers) < len(found.elements.spans) or schema.KEY not in headers:
            continue
        if (age := _age(database, headers)) > newest:
            best, newest = headers, age
    if best:
        return Roots(best, found_by=f"an older bucket list, written at WAL entry {newest[0]}")
    root = _record_root(database, branches)
    if root is None:
        return Roots()
    headers = {schema.KEY: layout.BUCKET_HEADER.pack(root, 0)}
    return Roots(headers, found_by=f"the record tree rooted at page {root}")


def _age(database: Database, headers: Mapping[bytes, bytes]) -> tuple[int, bytes]:
    """Return a sort key that orders versions of the database's bucket list from oldest to newest. The key consists of
    the consistent index and the revision of the last finished compaction.
    """
    items, _ = read_bucket(database, headers.get(schema.META, b""))
    try:
        index = schema.decode_u64(items.get(schema.CONSISTENT_INDEX, b""), "consistent_index")
    except FormatError:
        index = 0
    return index, items.get(schema.FINISHED_COMPACT, b"")


def read_bucket(database: Database, header: bytes) -> tuple[dict[bytes, bytes], list[Hole]]:
    """Return the readable elements of a small bucket and its unreadable ranges."""
    items, holes = dict[bytes, bytes](), list[Hole]()
    for part in walk(database, header):
        if isinstance(part, Hole):
            holes.append(part)
        else:
            data, spans, _ = part.elements
            items |= {data[key:value]: data[value:end] for _, key, value, end in spans}
    return items, holes


def _record_root(database: Database, branches: Mapping[int, list[tuple[bytes, int]]]) -> int | None:
    """Return the number of the top-level branch page that leads to the latest record. A branch is top-level if no other
    branch refers to it.
    """
    led_to = {child for children in branches.values() for _, child in children}

    def newest(number: int) -> bytes:
        seen: set[int] = set()
        while number in branches and number not in seen:
            seen.add(number)
            least, number = branches[number][-1]
        found = leaf_at(database, number)
        if found is None or not found.elements.spans:
            return least
        data, spans, _ = found.elements
        return max(least, data[spans[-1][1] : spans[-1][2]])

    tops = [number for number in branches if number not in led_to]
    return max(tops, key=lambda number: (newest(number), len(branches[number])), default=None)


def is_revision(key: bytes) -> bool:
    """Check whether `key` is a valid encoded revision, as used in the `key` bucket."""
    try:
        return bool(mvcc.decode_revision(key))
    except FormatError:
        return False
