"""Determines which keys of a running etcd a user is permitted to read, and reports keys that a listing omits, such as
v2 API keys.

etcd rejects a request for all keys if the user can read only some of them. However, every user can list their own roles
and the permissions of those roles.
"""

import json

from backstay.errors.findings import Finding
from backstay.etcd.client import Client
from backstay.etcd.messages.results import PermissionType
from backstay.etcd.messages.transactions import FROM_KEY
from backstay.etcd.metrics_page import read_page
from backstay.findings.snapshots import KEYS_OF_V2, KEYS_WITHHELD
from backstay.sources.key_text import key_text
from backstay.store.key_ranges import KeyRange, RangeSet, key_range
from backstay.text.values import after_prefix

_MOST_NAMED = 5


def readable_ranges(client: Client) -> tuple[KeyRange, ...]:
    """Return the key ranges that the client's user is permitted to read. The result is empty if the user has no read
    permissions or the client has no user name.
    """
    name = client.options.credentials.user
    if not name:
        return ()
    permissions = [
        permission for role in client.auth.user_roles(name) for permission in client.auth.role_permissions(role)
    ]
    readable = (permission for permission in permissions if permission.kind is not PermissionType.WRITE)
    return tuple(RangeSet(key_range(permission.key, permission.range_end) for permission in readable))


def common_part(one: KeyRange, other: KeyRange) -> KeyRange:
    """Return the intersection of two key ranges, which may be empty."""
    ends = [side.end for side in (one, other) if side.end is not None]
    return KeyRange(max(one.start, other.start), min(ends, default=None))


def request_end(wanted: KeyRange) -> bytes:
    """Return the end of the key range in the form that an etcd request expects."""
    return FROM_KEY if wanted.end is None else wanted.end


def keys_withheld(client: Client, readable: tuple[KeyRange, ...]) -> Finding:
    """Return a finding that reports the user's restricted access and lists the readable key ranges."""
    names = ", ".join(map(_range_text, readable[:_MOST_NAMED]))
    more = f" and {len(readable) - _MOST_NAMED} more" if len(readable) > _MOST_NAMED else ""
    return KEYS_WITHHELD.at(f"user {client.options.credentials.user}", f"can only read {names}{more}")


def _range_text(keys: KeyRange) -> str:
    start = key_text(keys.start)
    if keys.end == keys.start + b"\0":
        return f"the key {start}"
    if keys.end is None:
        return f"the keys from {start} onwards"
    if keys.end == after_prefix(keys.start):
        return f"the keys with the prefix {start}"
    return f"the keys from {start} up to but not including {key_text(keys.end)}"


def keys_of_version_2(client: Client) -> Finding | None:
    """Return a finding if etcd also contains v2 API keys. Return None if there are no such keys or etcd does not serve
    the v2 API.
    """
    options = client.options
    try:
        nodes = json.loads(read_page(options, options.endpoints[0], "/v2/keys/"))["node"]["nodes"]
        names = ", ".join(str(node["key"]) for node in nodes[:_MOST_NAMED])
    except ValueError, LookupError, TypeError, RecursionError:
        return None
    evidence = f"also contains keys from the legacy v2 API, which backstay does not show or back up: {names}"
    return (
        KEYS_OF_V2.at("this etcd", f"{evidence}. To list them, run `ETCDCTL_API=2 etcdctl ls -r /`") if names else None
    )
