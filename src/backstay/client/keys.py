"""Key operations shared by the synchronous and asynchronous clients: reads, writes, deletes and transactions. Use
`etcd.raw` for the full API.
"""

from collections.abc import Sequence
from typing import overload

from backstay.client.transactions import Leased, bounds
from backstay.client.values import Outcome, Text, Value, as_bytes, name_of, outcome_of
from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import Compare, Operation


class Keys:
    """The key-value operations of an etcd client."""

    raw: Client

    @overload
    def get(self, name: Text, *, revision: int = 0) -> Value | None: ...
    @overload
    def get(self, *, prefix: str, revision: int = 0) -> dict[str, Value]: ...
    @overload
    def get(self, *, prefix: bytes, revision: int = 0) -> dict[bytes, Value]: ...
    def get(
        self, name: Text | None = None, *, prefix: Text | None = None, revision: int = 0
    ) -> Value | dict[str, Value] | dict[bytes, Value] | None:
        """Return the value of a key, or None if the key does not exist. With `prefix`, return a dictionary of all keys
        that start with that prefix.

        Pass `revision` to read the data as of an earlier revision. Raise `RevisionCompacted` if that revision has been
        compacted.
        """
        first, _ = bounds(name, prefix)
        if prefix is None:
            item = self.raw.kv.get(first, revision=revision)
            return None if item is None else Value.of(item)
        pages = self.raw.kv.range_pages(as_bytes(prefix, "prefix"), revision=revision)
        return {
            name_of(item.key, is_text=isinstance(prefix, str)): Value.of(item) for page in pages for item in page.items
        }

    def put(self, name: Text, value: Text, *, lease: Leased | None = None, ttl: int | None = None) -> int:
        """Write a key and return the revision of the change.

        With `lease`, etcd deletes the key when the lease expires or is revoked. With `ttl`, etcd deletes the key after
        that many seconds.
        """
        key, encoded = as_bytes(name, "key"), as_bytes(value, "value")
        if ttl is not None and lease is not None:
            raise TypeError("specify either lease= or ttl=, not both")
        if ttl is not None and (not isinstance(ttl, int) or ttl < 1):
            raise TypeError(f"ttl must be a whole number of seconds, at least 1; got {ttl!r:.60}")
        held = lease if ttl is None else self.raw.lease.grant(ttl)
        return self.raw.kv.put(key, encoded, lease=held.lease_id if held is not None else 0).header.revision

    def delete(self, name: Text | None = None, *, prefix: Text | None = None) -> int:
        """Delete a key, or all keys that start with `prefix`. Return the number of deleted keys."""
        first, end = bounds(name, prefix)
        return self.raw.kv.delete_range(first, range_end=end).deleted

    def transact(  # used by: programs
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> Outcome:
        """Atomically apply the operations in `then` if all conditions in `when` hold, or those in `otherwise` if not.
        See the `transactions` module.
        """
        return outcome_of(self.raw.kv.txn(tuple(when), tuple(then), tuple(otherwise)))
