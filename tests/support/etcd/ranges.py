"""A reference implementation of an etcd range read at a given revision.

A range read at revision R finds each user key's newest record at or below R, and returns it if it is a put (etcd-files
sections 2.4 and 2.5). R must be between the compact revision and the current revision.

    revision 2: put a="1"
    revision 3: put b="2"      a read at 3 returns a="1" and b="2"
    revision 4: put a="3"
    revision 5: delete b       a read at 5 returns a="3"
"""

from collections.abc import Iterable

from backstay.formats import mvcc
from backstay.formats.hashkv import RecordPage, user_key
from backstay.formats.mvcc import KeyValue
from backstay.text.values import Revision


def range_at(pages: Iterable[RecordPage], at: Revision) -> list[KeyValue]:
    """Return all keys at revision `at` in key order, ignoring the empty record written by a revision bump.

    `pages` must contain all records in revision order. The newest value of every key is held in memory. Raises
    `FormatError` if a record is malformed.
    """
    newest: dict[bytes, bytes] = {}
    for data, spans in pages:
        for _, key_start, value_start, value_end in spans:
            main = int.from_bytes(data[key_start : key_start + 8], "big")
            if main > at:
                return _decoded(newest)
            if value_start == value_end:
                continue
            key = user_key(data, value_start, value_end)
            if value_start - key_start == mvcc.TOMBSTONE_KEY_SIZE:
                newest.pop(key, None)
            else:
                newest[key] = data[value_start:value_end]
    return _decoded(newest)


def _decoded(newest: dict[bytes, bytes]) -> list[KeyValue]:
    return [mvcc.decode_key_value(newest[key]) for key in sorted(newest)]
