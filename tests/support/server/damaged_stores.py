"""Helpers that build etcd databases with a realistic history and then corrupt their pages."""

import random
from collections.abc import Collection, Mapping
from pathlib import Path

from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import Compare, Operation
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import open_database
from backstay.snapshot.opened import open_store

PAGE = 4096
FEW_BYTES = 8


def write_history(client: Client, chance: random.Random, count: int, mods: dict[bytes, int]) -> None:
    """Write a random history of compare-and-swap transactions like an API server's, including some deletions and some
    failed comparisons.
    """
    lease = client.lease.grant(5000).lease_id
    for number in range(count):
        key = b"/registry/configmaps/shop/%05d" % chance.randrange(count // 2)
        size = chance.choice((50, 300, 1200)) if chance.random() < 0.97 else chance.choice((4500, 15_000))
        value = b'{"number": %d, "text": "%s"}' % (number, chance.randbytes(size).hex().encode())
        before = mods.get(key, 0)
        if before and chance.random() < 0.1:
            client.kv.txn((Compare.mod_revision(key, "=", before),), (Operation.delete_range(key),))
            del mods[key]
            continue
        expected = before if chance.random() < 0.98 else before + 1_000_000_000
        put = Operation.put(key, value, lease=lease if number % 50 == 0 else 0)
        answer = client.kv.txn((Compare.mod_revision(key, "=", expected),), (put,), (Operation.range(key),))
        if answer.succeeded:
            mods[key] = answer.header.revision
        if number % (count // 3) == count // 3 - 1:
            client.kv.compact(answer.header.revision - count // 20, physical=True)


def records_of(path: Path) -> dict[bytes, bytes]:
    """Return every key-value record as encoded in the `key` bucket, including records that are only in the WAL."""
    with open_store(path) as store:
        return dict(mvcc.encode_record(record) for record in store.records())


def pages_of_records(data: bytes) -> dict[bytes, set[int]]:
    """Map each key-value record in a database to the pages that it depends on: its leaf page and any overflow pages
    that it spans.
    """
    bucket = open_database(data).bucket(schema.KEY)
    assert bucket is not None
    found = {}
    for leaf in bucket.leaves():
        for _, key, value, end in leaf.spans():
            found[data[key:value]] = {leaf.page.number, *range(key // PAGE, (end - 1) // PAGE + 1)}
    return found


def silent_pages(data: bytes) -> set[int]:
    """Return the pages that hold the end of a value and in which corruption would go undetected. Each is the last
    overflow page of a leaf, and holds either the leaf's entire last value or only the final few bytes of that value.
    """
    bucket = open_database(data).bucket(schema.KEY)
    assert bucket is not None
    silent = set()
    for leaf in bucket.leaves():
        *_, (_, key, value, end) = leaf.spans()
        last = (end - 1) // PAGE
        begin = end - len(mvcc.decode_record(data[key:value], data[value:end]).item.value)
        if last > leaf.page.number and (begin == last * PAGE or end - last * PAGE < FEW_BYTES):
            silent.add(last)
    return silent


def some_pages(data: bytes, chance: random.Random, count: int = 10) -> set[int]:
    """Return `count` random pages whose corruption is detectable."""
    silent = silent_pages(data)
    return set(chance.sample([number for number in range(2, len(data) // PAGE) if number not in silent], count))


def overwritten(data: bytes, pages: Collection[int], chance: random.Random | None = None) -> bytes:
    """Return `data` with `pages` overwritten by random bytes, or by zeros if `chance` is None."""
    changed = bytearray(data)
    for page in pages:
        changed[page * PAGE : (page + 1) * PAGE] = chance.randbytes(PAGE) if chance else bytes(PAGE)
    return bytes(changed)


def directory_with(place: Path, source: Path, database: bytes | None) -> Path:
    """Copy the WAL of the data directory `source` to `place`, with `database` as the database file or with no database
    if it is None.
    """
    for name in ("snap", "wal"):
        (place / "member" / name).mkdir(parents=True)
    if database is not None:
        (place / "member/snap/db").write_bytes(database)
    for segment in (source / "member/wal").glob("*.wal"):
        used = segment.read_bytes().rstrip(b"\0")
        (place / "member/wal" / segment.name).write_bytes(used + bytes(-len(used) % 8 + 8))
    return place


def content(records: Mapping[bytes, bytes]) -> set[tuple[bytes, bytes]]:
    """Return the set of (key, value) pairs in the encoded records."""
    return {(item.key, item.value) for item in (mvcc.decode_record(*record).item for record in records.items())}
