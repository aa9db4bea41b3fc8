"""Determines which keys a set of WAL entries can read or write, so that a few entries can be applied without indexing
every key.

Most requests specify their keys and ranges explicitly. Only leases affect other keys: revoking a lease deletes all
attached keys, and with authentication enabled, using a lease requires permission for all of them. The result is an
overestimate because it includes both branches of every transaction.
"""

from collections.abc import Iterable

from backstay.formats import requests
from backstay.formats.requests import Message, Operation
from backstay.store.key_ranges import KeyRange, RangeSet, key_range


class Interest:
    """The set of keys and leases that the requests in `bodies` can read or write."""

    def __init__(self, bodies: Iterable[Message]) -> None:
        self.leases: set[int] = set()
        ranges: set[KeyRange] = set()
        # Process the requests one at a time, because together they would take as much memory as the whole WAL.
        for message in bodies:
            pending = [message]
            while pending:
                body = pending.pop()
                if isinstance(body, requests.Put):
                    ranges.add(key_range(body.key, b""))
                    self.leases.add(body.lease)
                elif isinstance(body, requests.Range | requests.DeleteRange | requests.Compare):
                    ranges.add(key_range(body.key, body.range_end))
                elif isinstance(body, requests.Txn):
                    pending += body.compare
                    pending += [part for operation in (*body.success, *body.failure) for part in _parts(operation)]
                elif isinstance(body, requests.LeaseRevoke):
                    self.leases.add(body.id)
        self.leases.discard(0)
        self._ranges = RangeSet(ranges)

    def holds(self, key: bytes) -> bool:
        """Check whether `key` is in a range that one of the requests accesses."""
        return self._ranges.holds(key)


def _parts(operation: Operation) -> list[Message]:
    parts = (operation.range, operation.put, operation.delete_range, operation.txn)
    return [part for part in parts if part is not None]
