"""Generates random histories for etcd's key bucket and computes which key-value records survive a compaction."""

from hypothesis import strategies as st

from backstay.formats import mvcc


def newest_at(records: list[mvcc.Record], at: int) -> dict[bytes, mvcc.Record]:
    return {record.item.key: record for record in records if record.revision.main <= at}


def survive(records: list[mvcc.Record], compact: int, *, keeps_tombstone: bool = True) -> list[mvcc.Record]:
    newest = newest_at(records, compact)
    return [
        record
        for record in records
        if record.revision.main > compact
        or (
            newest[record.item.key] is record
            and (not record.revision.tombstone or (keeps_tombstone and record.revision.main == compact))
        )
    ]


@st.composite
def histories(draw: st.DrawFn) -> list[mvcc.Record]:
    """Generate the key-value records that etcd would write for a random sequence of put and delete transactions on a few keys."""
    live: dict[bytes, tuple[int, int]] = {}
    records = []
    main = 1
    # etcd rejects a transaction that modifies the same key twice.
    changes = st.dictionaries(st.sampled_from(b"abcd"), st.booleans(), max_size=3)
    for changed in draw(st.lists(changes, max_size=12)):
        sub = 0
        for letter, is_put in changed.items():
            key = bytes([letter])
            if is_put:
                create, version = live.get(key, (main + 1, 0))
                live[key] = (create, version + 1)
                item = mvcc.KeyValue(key, create, main + 1, version + 1, b"v%d" % main)
            elif live.pop(key, None):
                item = mvcc.KeyValue(key)
            else:
                continue
            records.append(mvcc.Record(mvcc.RevisionKey(main + 1, sub, not is_put), item))
            sub += 1
        main += sub > 0
    return records
