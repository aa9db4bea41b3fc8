"""Finds the keys that some log entries can read or write, so that a few entries can be applied without an index of all keys.

Most requests contain their keys and ranges. Only leases affect other keys: revoking a lease deletes every key that is attached
to it, and with access control, using a lease needs permission for all these keys. The result may have too many keys, because both
branches of every transaction are included.
"""

from collections.abc import Iterable

from backstay.formats import requests
from backstay.formats.requests import Message, Operation
from backstay.store.key_ranges import KeyRange, RangeSet, key_range


class Interest:
    """The keys and leases that `bodies` can read or write."""

    def __init__(self, bodies: Iterable[Message]) -> None:
        self.leases: set[int] = set()
        ranges: set[KeyRange] = set()
        for message in bodies:  # one at a time: together they are as large as the log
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
        """Whether `key` is in a range that an entry contains."""
        return self._ranges.holds(key)


def _parts(operation: Operation) -> list[Message]:
    parts = (operation.range, operation.put, operation.delete_range, operation.txn)
    return [part for part in parts if part is not None]
