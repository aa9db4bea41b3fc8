"""Mirror the keys under a prefix from one etcd to another, by copying them at one revision and then replicating every
change.

This implements `ctl make-mirror`. The changes in each revision are applied in one transaction, which is split only if
it would exceed the destination's operation limit. Leases are not copied because they do not exist in the destination.
Keys that exist only in the destination are left unchanged.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import FROM_KEY, Operation, prefix_end
from backstay.etcd.messages.watch import Event, EventType
from backstay.text.values import Revision

DEFAULT_OPERATIONS = 128
"""etcd's default limit for the operations in a transaction."""


@dataclass(frozen=True, slots=True)
class Mirror:
    """A mirror of a key prefix from `source` to `destination`. `destination_prefix` replaces `prefix` in every key."""

    source: Client
    destination: Client
    prefix: bytes = b""
    destination_prefix: bytes = b""
    max_operations: int = DEFAULT_OPERATIONS

    def copy(self) -> Iterator[Revision]:
        """Copy all keys as of a single revision. Yield that revision after each key, or once if there are no keys.

        Call `follow` afterwards to continue from the next revision.
        """
        for page in self.source.kv.range_pages(self.prefix):
            for item in page.items:
                self.destination.kv.put(self.renamed(item.key), item.value)
                yield page.header.revision
            if not page.items:
                yield page.header.revision

    def follow(self, since: Revision | int) -> Iterator[int]:
        """Replicate all changes from revision `since` until the iterator is closed, yielding the number of changes in
        each transaction.

        Raises `RevisionCompacted` if some of the changes have been compacted, in which case the keys must be copied
        again.
        """
        key, range_end = self.prefix or b"\x00", prefix_end(self.prefix) if self.prefix else FROM_KEY
        with self.source.watch(key, range_end=range_end, start_revision=since, follows_progress=True) as watcher:
            for batch in watcher:
                yield from map(self._write, _by_revision(batch.events, self.max_operations))

    def renamed(self, key: bytes) -> bytes:
        """Return the destination key that corresponds to the source key `key`."""
        return self.destination_prefix + key.removeprefix(self.prefix)

    def _write(self, events: list[Event]) -> int:
        operations = tuple(
            Operation.delete_range(self.renamed(event.item.key))
            if event.type is EventType.DELETE
            else Operation.put(self.renamed(event.item.key), event.item.value)
            for event in events
        )
        self.destination.kv.txn((), operations)
        return len(operations)


def _by_revision(events: tuple[Event, ...], at_most: int) -> Iterator[list[Event]]:
    """Group the events by revision, with at most `at_most` events in a group."""
    piece: list[Event] = []
    for event in events:
        if piece and (piece[-1].item.mod_revision != event.item.mod_revision or len(piece) == at_most):
            yield piece
            piece = []
        piece.append(event)
    if piece:
        yield piece
