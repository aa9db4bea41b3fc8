"""Loads the in-memory MVCC state from the buckets of a database file."""

from collections.abc import Iterable, Iterator

from backstay.formats import membership, mvcc, schema
from backstay.formats.bbolt import Database
from backstay.formats.encryption_metadata import decode_sealing_note
from backstay.formats.schema import Lease
from backstay.store.base import Base, PackedHead
from backstay.store.state import EMPTY_STORE, AccessRules, Membership, StoreState
from backstay.store.touched_keys import Interest
from backstay.text.values import LeaseId, Revision


def load_state(database: Database, interest: Interest | None = None) -> StoreState:
    """Load the MVCC state from a database. Raises `FormatError` if the database is corrupt.

    The key index needs about 300 bytes per key. To save memory, pass `interest` to index only the keys that certain WAL
    entries use. The state can then be used only to apply those entries and to read those keys.
    """
    state = StoreState(Base(database))
    load_into(state, interest)
    return state


def load_into(state: StoreState, interest: Interest | None = None) -> None:
    """Populate a newly created `state` from its base database, as `load_state` does."""
    base = state.base
    meta = dict(base.items(schema.META))
    state.scheduled_compaction = _read_marker(meta.get(schema.SCHEDULED_COMPACT))
    state.finished_compaction = _read_marker(meta.get(schema.FINISHED_COMPACT))
    state.revision = Revision(max(base.last_revision(), state.compact_revision, EMPTY_STORE))
    state.consistent_index = _number(meta, schema.CONSISTENT_INDEX)
    state.term = _number(meta, schema.TERM)
    if schema.SEALING in meta:
        note = decode_sealing_note(meta[schema.SEALING])
        # The encryption metadata was saved together with a consistent index. If the database now has a different index,
        # another process has written to it and may have added unencrypted values.
        state.sealing_note = note if note.consistent_index == state.consistent_index else note._replace(rule=b"")
    _load_tables(state, base, meta)
    leases = state.leases
    for heads in base.heads_by_page(with_leases=bool(leases.granted)):
        if interest is not None:
            heads = list(_of_interest(heads, interest, state))
        state.index.add_all(heads)
        for _, key, lease in heads if leases.granted else ():
            leases.attach(key, lease)


def _of_interest(heads: Iterable[PackedHead], interest: Interest, state: StoreState) -> Iterator[PackedHead]:
    """Yield only the records that are relevant to the keys and leases selected by `interest`:

    * all records of a selected key
    * records that attach a key to a selected lease
    * later records of a key, for as long as the key is attached to a lease

    The last case depends on which keys are currently attached, so this function updates the attachments after each
    record. The caller would only update them after the whole batch, which is too late.
    """
    for head in heads:
        _, key, lease = head
        if interest.holds(key) or lease in interest.leases or state.leases.is_attached(key):
            state.leases.attach(key, lease)
            yield head


def _load_tables(state: StoreState, base: Base, meta: dict[bytes, bytes]) -> None:
    for key, value in base.items(schema.LEASE):
        lease: Lease = schema.decode_lease(key, value)
        state.leases.granted[LeaseId(lease.id)] = lease
    state.alarms = {schema.decode_alarm(key) for key, _ in base.items(schema.ALARM)}

    auth = dict(base.items(schema.AUTH))
    users = [schema.decode_user(value) for _, value in base.items(schema.AUTH_USERS)]
    roles = [schema.decode_role(value) for _, value in base.items(schema.AUTH_ROLES)]
    state.access = AccessRules(
        enabled=auth.get(schema.AUTH_ENABLED) == b"\1",
        revision=max(1, _number(auth, schema.AUTH_REVISION)),
        users={user.name: user for user in users},
        roles={role.name: role for role in roles},
    )

    cluster = dict(base.items(schema.CLUSTER))
    members = [membership.decode_member(value) for _, value in base.items(schema.MEMBERS)]
    conf_state = meta.get(schema.CONF_STATE)
    state.cluster = Membership(
        members={member.id: member for member in members},
        removed={membership.decode_member_key(key) for key, _ in base.items(schema.MEMBERS_REMOVED)},
        conf_state=membership.decode_conf_state(conf_state) if conf_state is not None else None,
        version=cluster.get(schema.CLUSTER_VERSION, b"").decode("utf-8", "replace"),
        downgrade=cluster.get(schema.DOWNGRADE, b""),
    )


def _number(items: dict[bytes, bytes], name: bytes) -> int:
    value = items.get(name)
    return schema.decode_u64(value, name.decode()) if value is not None else 0


def _read_marker(value: bytes | None) -> Revision | None:
    return Revision(mvcc.decode_revision(value).main) if value is not None else None
