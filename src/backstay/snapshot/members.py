"""Reads the list of members in a store."""

from __future__ import annotations

from backstay.formats import schema
from backstay.formats.membership import Member
from backstay.snapshot.contents import Contents
from backstay.snapshot.opened import OpenedStore


def members_of(store: OpenedStore) -> tuple[Member, ...]:
    """The members that `store` lists. Raises `FormatError`."""
    contents = Contents()
    for key, value in store.bucket_items(schema.MEMBERS):
        contents.take(schema.MEMBERS, key, value)
    return tuple(contents.members)
