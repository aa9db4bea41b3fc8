"""Reads the list of members in a store."""

from backstay.formats import schema
from backstay.formats.membership import Member, decode_member_key
from backstay.snapshot.contents import Contents
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import MemberId


def members_of(store: OpenedStore) -> tuple[Member, ...]:
    """The members that `store` lists. Raises `FormatError`."""
    contents = Contents()
    for key, value in store.bucket_items(schema.MEMBERS):
        contents.take(schema.MEMBERS, key, value)
    return tuple(contents.members)


def removed_members_of(store: OpenedStore) -> frozenset[MemberId]:
    """The ids of the members that the cluster of `store` had earlier. Raises `FormatError`."""
    return frozenset(decode_member_key(key) for key, _ in store.bucket_items(schema.MEMBERS_REMOVED))
