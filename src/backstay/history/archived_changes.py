"""Checks whether etcd's data is consistent with the changes in one batch of the change archive. This module does no
I/O.

A full comparison would need the other batches and the preceding backup, which the host may be unable to read. This
module therefore uses the same rules as `relation`, but checks only the changes in the batch.
"""

from bisect import bisect_right
from collections.abc import Iterable
from functools import cached_property

from backstay.formats.mvcc import decode_key_value
from backstay.history.fingerprint import BUMP_KEY, Fingerprint, key_hash
from backstay.repository.records import StoredRecord, record_digest


class ArchiveComparison:
    """Compares archive batches with a fingerprint of etcd's data (its revisions and record hashes). Any number of
    batches can be compared, in any order.
    """

    def __init__(self, state: Fingerprint) -> None:
        self._state = state

    def is_conclusive(self, end: int) -> bool:
        """Check whether etcd has reached revision `end` and has not yet compacted it.

        If so, it is enough to compare etcd with the archive batch that ends at this revision, because a match implies
        that the preceding batches match too.
        """
        return self._state.compact_revision < end <= self._state.revision

    def contradiction(self, start: int, end: int, records: Iterable[StoredRecord]) -> str:
        """Describe how etcd's data contradicts the archived changes, or return an empty string if it does not.

        `records` must contain all changes after revision `start`, up to and including `end`. They are compared with a
        summary of etcd's data at one revision (a fingerprint), so changes after that revision are ignored. A key that
        is missing from etcd is not a contradiction, because etcd may have deleted the key and then compacted the
        deletion.
        """
        state = self._state
        unmatched = self._digests_between(start, end)
        created = self._created_between(start, end)
        for record in records:
            if record.main > state.revision:
                continue
            if record.main in created:
                created[record.main].discard(key_hash(record.key))
            if record.main <= state.compact_revision and (evidence := self._key_contradiction(record)):
                return evidence
            digest = unmatched.pop((record.main, record.sub), None)
            if digest is None and (record.main <= state.compact_revision or state.records is None):
                continue
            if digest != int.from_bytes(record_digest(record)[:8], "big"):
                return _other_content(record.main)
        unknown = [main for main, _ in unmatched] + [main for main, keys in created.items() if keys]
        return _other_content(min(unknown)) if unknown else ""

    def _created_between(self, start: int, end: int) -> dict[int, set[int]]:
        """Return the hashes of etcd's current keys that were created after revision `start`, up to and including `end`.
        Only revisions that etcd has compacted are considered. The hashes are grouped by create revision.
        """
        found: dict[int, set[int]] = {}
        keys = self._state.keys
        end = min(end, self._state.compact_revision)
        if keys is not None and start < end:
            first, last = (
                bisect_right(self._by_age, one, key=keys.create_revisions.__getitem__) for one in (start, end)
            )
            for at in self._by_age[first:last]:
                found.setdefault(keys.create_revisions[at], set()).add(keys.hashes[at])
        return found

    def _digests_between(self, start: int, end: int) -> dict[tuple[int, int], int]:
        """Return the digests of the records in the revision range (`start`, `end`], indexed by main revision and sub-revision."""
        if (index := self._state.records) is None:
            return {}
        positions = range(bisect_right(index.mains, start), bisect_right(index.mains, end))
        return {
            (index.mains[at], index.marks[at] >> 1): index.digests[at] for at in positions if index.keys[at] != BUMP_KEY
        }

    def _key_contradiction(self, record: StoredRecord) -> str:
        """Check an archived change that etcd has since compacted, by comparing it with the current version of its key.
        Return a description of the contradiction, or an empty string if they are consistent.
        """
        keys = self._state.keys
        if keys is None or (at := self._positions.get(key_hash(record.key))) is None:
            return ""
        if keys.mod_revisions[at] < record.main:
            return (
                f"etcd reports that a key was last modified at revision {keys.mod_revisions[at]}, but the change "
                f"archive contains a later change to that key, at revision {record.main}"
            )
        if keys.mod_revisions[at] == record.main or keys.create_revisions[at] > record.main:
            return ""
        if record.tombstone:  # A single transaction can delete a key and re-create it.
            is_possible = keys.create_revisions[at] == record.main
        else:
            item = decode_key_value(record.value)
            is_same_key = item.create_revision == keys.create_revisions[at]
            is_possible = item.version < keys.versions[at] if is_same_key else keys.create_revisions[at] == record.main
        return (
            ""
            if is_possible
            else f"a key in etcd does not match the change that was archived for it at revision {record.main}"
        )

    @cached_property
    def _by_age(self) -> list[int]:
        """The indexes into the fingerprint's key table, sorted by create revision."""
        keys = self._state.keys
        return [] if keys is None else sorted(range(len(keys.hashes)), key=keys.create_revisions.__getitem__)

    @cached_property
    def _positions(self) -> dict[int, int]:
        keys = self._state.keys
        return {} if keys is None else {key: at for at, key in enumerate(keys.hashes)}


def _other_content(revision: int) -> str:
    return f"the content of revision {revision} differs between etcd and the change archive"
