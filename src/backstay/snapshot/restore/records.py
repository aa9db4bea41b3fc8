"""Produce the buckets of a restored database by applying the required and requested changes to the source.

`database` passes these buckets to the `formats.bbolt` builder. The source is streamed, and only the small buckets are
held in memory. As in etcd, unknown buckets and entries are preserved.

* `alarm` is emptied if `clear_alarms` is set.
* `cluster` omits clusterVersion and downgrade so that any etcd release can start (see etcd-files, section 11).
* `key` contains all records. `drop` detaches them from their leases, and `drop-keys` deletes all leased keys at the
  next revision. A bump appends a record with the new revision and an empty value. If the source has gaps in its key
  versions, the compacted records are omitted.
* `lease` is empty for `drop` and `drop-keys`. Otherwise, it contains the source's leases and recreates missing leases
  that still have keys attached. `refresh` clears the remaining TTLs. Leases with a TTL of at most `dropped_ttl` are
  treated as with `drop-keys`.
* `members` contains the new members.
* `members_removed` contains the old members if they are fenced, and is otherwise empty.
* `meta` contains the consistent_index and term of the new WAL and the confState of the new members, and omits
  storageVersion. After a bump, scheduledCompactRev is the new revision.

For revision 240 bumped by 1,000,000,000, the key of the appended record and the value of scheduledCompactRev are:

    00 00 00 00 3b 9a ca f0 5f 00 00 00 00 00 00 00 00
"""

from collections.abc import Container, Iterable, Iterator
from dataclasses import replace
from itertools import chain

from backstay.formats import membership, mvcc, schema
from backstay.formats.mvcc import KeyValue, RevisionKey
from backstay.formats.schema import Lease
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore.leases import MISSING_LEASE_SECONDS, note_lease
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import LeaseTreatment, RestorePlan
from backstay.snapshot.version_gaps import records_without_gaps
from backstay.text.values import LeaseId

Item = tuple[bytes, bytes]

_WITHOUT_LEASES = (LeaseTreatment.DROP, LeaseTreatment.DROP_KEYS)

_REMOVED = b"removed"

LOG_TERM = 1
"""The Raft term of the entries in the new WAL."""


def restored_buckets(
    store: OpenedStore, plan: RestorePlan, cluster: NewCluster
) -> Iterator[tuple[bytes, Iterable[Item]]]:
    """Yield the name and the items of every bucket, for `bbolt.build`. The buckets are sorted by name, and the items by key."""
    for name in sorted({*schema.BUCKETS, *store.bucket_names()}):
        yield name, _items(name, store, plan, cluster)


def keeps_records(plan: RestorePlan) -> bool:
    """Check whether the restore copies every record of the source unchanged. The only permitted addition is the final
    record that bumps the revision.
    """
    return plan.leases not in _WITHOUT_LEASES and not plan.dropped_ttl and not plan.last_version_gap


def bump_record(plan: RestorePlan) -> list[Item]:
    """Return a list containing the record that bumps the revision, or an empty list if there is no bump."""
    return [(mvcc.encode_revision(RevisionKey(plan.revision_after, 0)), b"")] if plan.bump else []


def _items(name: bytes, store: OpenedStore, plan: RestorePlan, cluster: NewCluster) -> Iterable[Item]:
    match name:
        case schema.KEY:
            return _records(store, plan)
        case schema.META:
            return _meta(store, plan, cluster)
        case schema.MEMBERS:
            return sorted(membership.encode_member(member) for member in cluster.members)
        case schema.MEMBERS_REMOVED:
            return sorted((membership.encode_member_key(member_id), _REMOVED) for member_id in cluster.removed)
        case schema.CLUSTER:
            unwanted = (schema.CLUSTER_VERSION, schema.DOWNGRADE)
            return [item for item in store.bucket_items(name) if item[0] not in unwanted]
        case schema.ALARM if plan.clear_alarms:
            return ()
        case schema.LEASE:
            return _leases(store, plan)
    return store.bucket_items(name)


def _records(store: OpenedStore, plan: RestorePlan) -> Iterable[Item]:
    if keeps_records(plan):
        whole = store.all_elements()
        whole.more = chain(whole.more, bump_record(plan))
        return whole
    kept = {schema.decode_lease(*item).id for item in _leases(store, plan)}
    return chain(_changed(records_without_gaps(store, plan.last_version_gap), plan, kept), bump_record(plan))


def _changed(items: Iterable[Item], plan: RestorePlan, kept: Container[int]) -> Iterator[Item]:
    """Yield the records, adjusted for the way the plan treats leases.

    With `drop`, every key is kept but is detached from its lease. Otherwise, the records are unchanged, and tombstones
    are appended to delete the keys whose leases are not in `kept`.
    """
    if plan.leases is LeaseTreatment.DROP:
        yield from map(_without_lease, items)
        return
    leased: dict[bytes, int] = {}
    for item in items:
        note_lease(leased, *item)
        yield item
    for sub, key in enumerate(sorted(key for key, lease in leased.items() if lease not in kept)):
        yield (
            mvcc.encode_revision(RevisionKey(plan.revision_before + 1, sub, True)),
            mvcc.encode_key_value(KeyValue(key)),
        )


def _leases(store: OpenedStore, plan: RestorePlan) -> Iterator[Item]:
    """Yield the leases to keep and the recreated missing leases, sorted by encoded ID."""
    if plan.leases in _WITHOUT_LEASES:
        return
    found = dict(store.bucket_items(schema.LEASE))
    found |= dict(
        schema.encode_lease(Lease(LeaseId(lease_id), MISSING_LEASE_SECONDS)) for lease_id in plan.missing_leases
    )
    for key, value in sorted(found.items()):
        if plan.dropped_ttl and schema.decode_lease(key, value).ttl <= plan.dropped_ttl:
            continue
        lease = schema.decode_lease(key, value) if plan.leases is LeaseTreatment.REFRESH else None
        yield schema.encode_lease(replace(lease, remaining_ttl=0)) if lease and lease.remaining_ttl else (key, value)


def _without_lease(item: Item) -> Item:
    decoded = mvcc.decode_key_value(item[1])
    return (item[0], mvcc.encode_key_value(decoded._replace(lease=0))) if decoded.lease else item


def _meta(store: OpenedStore, plan: RestorePlan, cluster: NewCluster) -> list[Item]:
    meta = dict(store.bucket_items(schema.META))
    meta.pop(schema.STORAGE_VERSION, None)
    meta.pop(schema.SALVAGED, None)
    # The new WAL contains one entry per member (see `wal.new_log`). All of them count as already applied, so the
    # consistent index is the number of members.
    meta[schema.CONSISTENT_INDEX] = schema.encode_u64(len(cluster.members))
    meta[schema.TERM] = schema.encode_u64(LOG_TERM)
    meta[schema.CONF_STATE] = membership.encode_conf_state(cluster.conf_state)
    if cluster.recoveries:
        meta[schema.RECOVERIES] = cluster.recoveries
    if plan.compact_revision_after != plan.compact_revision_before:
        meta[schema.SCHEDULED_COMPACT] = mvcc.encode_revision(RevisionKey(plan.compact_revision_after, 0))
    return sorted(meta.items())
