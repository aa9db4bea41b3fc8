"""Read the member list from a snapshot or data directory."""

from backstay.formats import schema
from backstay.formats.membership import Member, decode_member_key
from backstay.snapshot.contents import Contents
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import MemberId


def members_of(store: OpenedStore) -> tuple[Member, ...]:
    """Return the cluster members recorded in `store`, skipping entries that cannot be decoded. Raises `FormatError` if
    the `members` bucket itself cannot be read.
    """
    contents = Contents()
    for key, value in store.bucket_items(schema.MEMBERS):
        contents.take(schema.MEMBERS, key, value)
    return tuple(contents.members)


def removed_members_of(store: OpenedStore) -> frozenset[MemberId]:
    """Return the IDs of the members that have been removed from the cluster. Raises `FormatError` if the database is corrupt."""
    return frozenset(decode_member_key(key) for key, _ in store.bucket_items(schema.MEMBERS_REMOVED))
