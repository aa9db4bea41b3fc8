"""The buckets of a restored database: those of the source, with the necessary and the requested changes.

`database` passes these buckets to the builder of `formats.bbolt`. The source is read once, and only small buckets are in memory.
Unknown buckets and entries are kept, as in etcd.

    alarm               empty with `clear_alarms`
    cluster             without clusterVersion and downgrade, so that every release can start (etcd-files section 11)
    key                 all records. With `drop`, they are not attached to leases any more. With `drop-keys`, the keys of all
                        leases are deleted at the next revision. With a bump, there is one more record, with the new revision
                        and an empty value. If the source has version gaps, the compacted records are left out
    lease               empty with `drop` and `drop-keys`. Otherwise the leases of the source, and a new lease for each missing
                        lease that keys are attached to. `refresh` removes the remaining times of the leases. The leases up to
                        `dropped_ttl` and their keys are treated as with `drop-keys`
    members             the new members
    members_removed     the old members, if there is a fence; otherwise empty
    meta                consistent_index and term of the new log, confState of the new members, no storageVersion. With a bump,
                        scheduledCompactRev is the new revision

    00 00 00 00 3b 9a ca f0 5f 00 00 00 00 00 00 00 00    key of the bumped record and value of scheduledCompactRev,
                                                          revision 240 bumped by 1,000,000,000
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
"""The term of the entries in the new log."""


def restored_buckets(
    store: OpenedStore, plan: RestorePlan, cluster: NewCluster
) -> Iterator[tuple[bytes, Iterable[Item]]]:
    """Yield the name and the items of every bucket, for `bbolt.build`. The buckets are sorted by name, and the items by key."""
    for name in sorted({*schema.BUCKETS, *store.bucket_names()}):
        yield name, _items(name, store, plan, cluster)


def keeps_records(plan: RestorePlan) -> bool:
    """Whether the restored database has every record of the source unchanged, followed only by `bump_record`."""
    return plan.leases not in _WITHOUT_LEASES and not plan.dropped_ttl and not plan.last_version_gap


def bump_record(plan: RestorePlan) -> list[Item]:
    """The record that raises the revision; nothing without a bump."""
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
    """For `drop`, the records without their leases. Otherwise all records, and then a deletion of each key whose lease ends."""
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
    """The leases of the source that stay, and a new lease for each missing lease, in the order of their encoded ids."""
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
    # The new log has one entry for each member, and all of them are applied: see `wal.new_log`.
    meta[schema.CONSISTENT_INDEX] = schema.encode_u64(len(cluster.members))
    meta[schema.TERM] = schema.encode_u64(LOG_TERM)
    meta[schema.CONF_STATE] = membership.encode_conf_state(cluster.conf_state)
    if cluster.recoveries:
        meta[schema.RECOVERIES] = cluster.recoveries
    if plan.compact_revision_after != plan.compact_revision_before:
        meta[schema.SCHEDULED_COMPACT] = mvcc.encode_revision(RevisionKey(plan.compact_revision_after, 0))
    return sorted(meta.items())
