"""Decode a snapshot's metadata buckets: meta, leases, members, alarms, auth and cluster.

`Contents.take` receives each element of every bucket except `key`, and retains only the data needed by later checks.
Elements that cannot be decoded are reported as findings, even if etcd would ignore them.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from backstay.errors import FormatError
from backstay.errors.findings import Finding, FindingKind
from backstay.formats.membership import ConfState, Member
from backstay.formats.record_scan import stored_compact_revision
from backstay.formats.schema import Alarm, Lease
from backstay.text.values import MemberId, Revision
lazy from backstay.findings.snapshots import ENTRY_INVALID, ENTRY_UNKNOWN
lazy from backstay.formats import membership, mvcc, schema
lazy from backstay.formats.encryption_metadata import decode_sealing_note
lazy from backstay.snapshot.opened import OpenedStore

MAX_FINDINGS = 100

_VERSION = re.compile(rb"\d+\.\d+\.\d+", re.ASCII)


@dataclass(slots=True)
class Contents:
    """The decoded contents of all buckets except `key`. A field keeps its default value if its entry is missing or
    cannot be decoded.
    """

    consistent_index: int | None = None
    term: int | None = None
    conf_state: ConfState | None = None
    scheduled_compact: Revision | None = None
    finished_compact: Revision | None = None
    storage_version: str = ""
    salvaged_at: Revision | None = None
    sealed_with: tuple[str, ...] = ()
    cluster_version: str = ""
    downgrade_target: str = ""
    auth_enabled: bool = False
    auth_revision: int | None = None
    user_count: int = 0
    role_count: int = 0
    leases: dict[int, Lease] = field(default_factory=dict)
    alarms: list[Alarm] = field(default_factory=list)
    members: list[Member] = field(default_factory=list)
    removed_members: list[MemberId] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    _reported: int = 0

    def take(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Decode and store one bucket element, or record a finding if it is invalid."""
        decode = _DECODERS.get(bucket)
        if decode is None:
            return
        try:
            decode(self, key, value)
        except FormatError as problem:
            self._report(ENTRY_INVALID, bucket, key, problem.what[:200])
        except UnicodeDecodeError as problem:
            self._report(ENTRY_INVALID, bucket, key, str(problem)[:200])
        else:
            if key not in _KNOWN.get(bucket, (key,)):
                self._report(ENTRY_UNKNOWN, bucket, key, f"{len(value)} bytes")

    def _report(self, kind: FindingKind, bucket: bytes, key: bytes, evidence: str) -> None:
        self._reported += 1
        if self._reported <= MAX_FINDINGS:
            name = key[:40].decode("utf-8", "backslashreplace")
            self.findings.append(kind.at(f"bucket {bucket.decode()}, {name!r}", evidence))


def contents_with_log(store: OpenedStore, before: Contents) -> Contents:
    """Decode the metadata buckets again, this time including the changes in the WAL. The findings from the first pass
    (`before`) are kept.
    """
    contents = Contents()
    for name in store.bucket_names():
        if name != schema.KEY:
            for key, value in store.bucket_items(name):
                contents.take(name, key, value)
    known = set(contents.findings)
    contents.findings += [finding for finding in before.findings if finding not in known]
    return contents


def readable_compact_revision(store: OpenedStore) -> Revision:
    """Return the compact revision, ignoring corrupt compaction markers. `Contents` reports those markers when it reads
    the `meta` bucket.
    """
    if store.tail is not None:
        return store.compact_revision
    return stored_compact_revision(store.database)


def _take_meta(contents: Contents, key: bytes, value: bytes) -> None:
    if key == schema.CONSISTENT_INDEX:
        contents.consistent_index = schema.decode_u64(value, "consistent_index")
    elif key == schema.TERM:
        contents.term = schema.decode_u64(value, "term")
    elif key == schema.CONF_STATE:
        contents.conf_state = membership.decode_conf_state(value)
    elif key == schema.SCHEDULED_COMPACT:
        contents.scheduled_compact = _marker(value)
    elif key == schema.FINISHED_COMPACT:
        contents.finished_compact = _marker(value)
    elif key == schema.STORAGE_VERSION:
        contents.storage_version = _version(value)
    elif key == schema.SEALING:
        contents.sealed_with = decode_sealing_note(value).names
    elif key == schema.SALVAGED:
        contents.salvaged_at = schema.decode_salvaged(value)


def _take_cluster(contents: Contents, key: bytes, value: bytes) -> None:
    if key == schema.CLUSTER_VERSION:
        contents.cluster_version = _version(value)
    elif key == schema.DOWNGRADE:
        downgrade = membership.parse_object(value, "downgrade")
        if downgrade.get("enabled"):
            contents.downgrade_target = str(downgrade.get("target-version", ""))


def _take_auth(contents: Contents, key: bytes, value: bytes) -> None:
    if key == schema.AUTH_ENABLED:
        if value not in (b"\0", b"\1"):
            raise FormatError(f"authEnabled is {value[:8].hex()}, not 00 or 01", offset=0)
        contents.auth_enabled = value == b"\1"
    elif key == schema.AUTH_REVISION:
        contents.auth_revision = schema.decode_u64(value, "authRevision")


def _take_user(contents: Contents, key: bytes, value: bytes) -> None:
    name = schema.decode_user(value).name
    if name.encode() != key:
        raise FormatError(f"the entry contains data for a different user, {name[:40]!r}", offset=0)
    contents.user_count += 1


def _take_role(contents: Contents, key: bytes, value: bytes) -> None:
    name = schema.decode_role(value).name
    if name.encode() != key:
        raise FormatError(f"the entry contains data for a different role, {name[:40]!r}", offset=0)
    contents.role_count += 1


def _take_lease(contents: Contents, key: bytes, value: bytes) -> None:
    lease = schema.decode_lease(key, value)
    contents.leases[lease.id] = lease


def _take_alarm(contents: Contents, key: bytes, value: bytes) -> None:
    contents.alarms.append(schema.decode_alarm(key))
    if value:
        raise FormatError(f"an alarm entry must have an empty value, but this one has {len(value)} bytes", offset=0)


def _take_member(contents: Contents, key: bytes, value: bytes) -> None:
    member = membership.decode_member(value)
    if member.id != membership.decode_member_key(key):
        raise FormatError(f"the entry contains data for a different member, {member.id:x}", offset=0)
    contents.members.append(member)


def _take_removed(contents: Contents, key: bytes, value: bytes) -> None:
    contents.removed_members.append(membership.decode_member_key(key))
    if value != schema.REMOVED:
        raise FormatError(f"the value is {value[:20]!r}, not 'removed'", offset=0)


_KNOWN: dict[bytes, tuple[bytes, ...]] = {
    schema.AUTH: (schema.AUTH_ENABLED, schema.AUTH_REVISION),
    schema.CLUSTER: (schema.CLUSTER_VERSION, schema.DOWNGRADE),
    schema.META: (
        schema.CONF_STATE,
        schema.CONSISTENT_INDEX,
        schema.FINISHED_COMPACT,
        schema.RECOVERIES,
        schema.SALVAGED,
        schema.SCHEDULED_COMPACT,
        schema.SEALING,
        schema.STORAGE_VERSION,
        schema.TERM,
    ),
}

_DECODERS: dict[bytes, Callable[[Contents, bytes, bytes], None]] = {
    schema.ALARM: _take_alarm,
    schema.AUTH: _take_auth,
    schema.AUTH_ROLES: _take_role,
    schema.AUTH_USERS: _take_user,
    schema.CLUSTER: _take_cluster,
    schema.LEASE: _take_lease,
    schema.MEMBERS: _take_member,
    schema.MEMBERS_REMOVED: _take_removed,
    schema.META: _take_meta,
}


def _marker(value: bytes) -> Revision:
    key = mvcc.decode_revision(value)
    if key.tombstone or key.sub:
        raise FormatError(
            "a compaction marker must contain only a main revision, with no sub-revision or tombstone flag", offset=0
        )
    return Revision(key.main)


def _version(value: bytes) -> str:
    if not _VERSION.match(value):
        raise FormatError(f"invalid version {value[:20]!r}", offset=0)
    return value.decode()
