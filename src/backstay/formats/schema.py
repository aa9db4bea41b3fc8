"""Defines the buckets of etcd's database, and encodes and decodes leases, users, roles and alarms (etcd-files 2.1,
2.3).

    bucket           key                          value
    alarm            AlarmMember (the protobuf)   empty
    auth             authEnabled                  01 or 00
                     authRevision                 u64 BE
    authRoles        role name                    authpb.Role
    authUsers        user name                    authpb.User
    cluster          clusterVersion               text 3.6.0
                     downgrade                    JSON {"target-version":"3.5.0","enabled":true}
    key              revision key                 mvccpb.KeyValue (formats.mvcc)
    lease            lease ID, u64 BE             leasepb.Lease
    members          member ID in hex             JSON Member (formats.membership)
    members_removed  member ID in hex             text removed
    meta             consistent_index, term       u64 BE
                     confState                    JSON {"voters":[1913758298992017581],"auto_leave":false}
                     scheduledCompactRev          revision key
                     finishedCompactRev           revision key
                     storageVersion               text 3.6.0

    08 8cfc83ebcac0e856 10 901c                   Lease {1 ID 00ada204ad60fe0c, 2 TTL 3600}
    08 ccf6b0c3b8e8ebdc2b 10 01                   AlarmMember {1 member, 2 NOSPACE}

All u64 numbers are big-endian. Like every etcd release, backstay preserves unknown buckets and keys.
"""

import dataclasses
from dataclasses import dataclass
from enum import IntEnum

from backstay.errors import FormatError
from backstay.text.values import LeaseId, MemberId, Revision
lazy from backstay.formats import protowire

ALARM = b"alarm"
AUTH = b"auth"
AUTH_ROLES = b"authRoles"
AUTH_USERS = b"authUsers"
CLUSTER = b"cluster"
KEY = b"key"
LEASE = b"lease"
MEMBERS = b"members"
MEMBERS_REMOVED = b"members_removed"
META = b"meta"

BUCKETS = (ALARM, AUTH, AUTH_ROLES, AUTH_USERS, CLUSTER, KEY, LEASE, MEMBERS, MEMBERS_REMOVED, META)
"""The ten buckets that etcd 3.4 and later create on first startup."""

CONSISTENT_INDEX = b"consistent_index"
TERM = b"term"
CONF_STATE = b"confState"
SCHEDULED_COMPACT = b"scheduledCompactRev"
FINISHED_COMPACT = b"finishedCompactRev"
STORAGE_VERSION = b"storageVersion"
AUTH_ENABLED = b"authEnabled"
AUTH_REVISION = b"authRevision"
CLUSTER_VERSION = b"clusterVersion"
DOWNGRADE = b"downgrade"
REMOVED = b"removed"

SEALING = b"backstay_sealing"
"""The key in the `meta` bucket under which backstay identifies the encryption keys of an encrypted database (see
`formats.encryption_metadata`).
"""
RECOVERIES = b"backstayRecoveries"
"""The key in the `meta` bucket that stores the database's recovery history (see `recovery_record`)."""
SALVAGED = b"backstaySalvaged"
"""The key in the `meta` bucket under which backstay stores the revision at which the file was rebuilt from a corrupt
database. All etcd releases preserve it.
"""


class AlarmType(IntEnum):
    """The type of an etcd alarm."""

    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Alarm:
    """An active etcd alarm. `kind` is an `AlarmType`, or an unknown value from a newer release."""

    member_id: MemberId
    kind: int


@dataclass(frozen=True, slots=True)
class Lease:
    """An etcd lease. TTLs are in seconds, and `remaining_ttl` is 0 unless the lease has been checkpointed. The expiry
    time is not stored.
    """

    id: LeaseId
    ttl: int
    remaining_ttl: int = 0


class PermissionType(IntEnum):
    """The type of access that a permission grants."""

    READ = 0
    WRITE = 1
    READWRITE = 2


@dataclass(frozen=True, slots=True)
class Permission:
    """A permission for a single key (`range_end` empty), the range [key, range_end), or all keys from `key` onwards
    (`range_end` 00).

    `kind` is a `PermissionType` or an undefined value, because etcd accepts any number.
    """

    kind: PermissionType | int
    key: bytes
    range_end: bytes = b""


@dataclass(frozen=True, slots=True)
class Role:
    """An etcd role: a named list of permissions, sorted by key."""

    name: str
    permissions: tuple[Permission, ...] = ()


@dataclass(frozen=True, slots=True)
class User:
    """An etcd user. `password` is the bcrypt hash, and is empty if the user can only authenticate with a certificate."""

    name: str
    password: bytes = b""
    roles: tuple[str, ...] = ()
    no_password: bool = False


def decode_salvaged(value: bytes) -> Revision | None:
    """Parse the revision stored under the `SALVAGED` key. Return None if the value is not a number."""
    return Revision(int(value)) if value.isdigit() and len(value) < 20 else None


def encode_u64(value: int) -> bytes:
    """Encode an integer as 8 big-endian bytes, the format that etcd uses in keys and values."""
    return (value & protowire.MASK64).to_bytes(8, "big")


def decode_u64(data: bytes, subject: str) -> int:
    """Decode an 8-byte big-endian integer. If the length is wrong, raise a `FormatError` that mentions `subject`."""
    if len(data) != 8:
        raise FormatError(f"{subject} is {len(data)} bytes, expected 8", offset=0)
    return int.from_bytes(data, "big")


def encode_lease(lease: Lease) -> tuple[bytes, bytes]:
    """Encode a lease as a key and value for the `lease` bucket."""
    value = (
        protowire.optional_int(1, lease.id)
        + protowire.optional_int(2, lease.ttl)
        + protowire.optional_int(3, lease.remaining_ttl)
    )
    return encode_u64(lease.id), value


def decode_lease(key: bytes, value: bytes) -> Lease:
    """Decode a lease from a key and value in the `lease` bucket. Raises `FormatError` if they are malformed."""
    lease_id = protowire.signed64(decode_u64(key, "lease key"))
    numbers = _numbers(value, "lease")
    if numbers.get(1, 0) != lease_id:
        raise FormatError(f"lease {lease_id:x} contains a different lease ID ({numbers.get(1, 0):x})", offset=0)
    return Lease(LeaseId(lease_id), numbers.get(2, 0), numbers.get(3, 0))


def encode_alarm(alarm: Alarm) -> tuple[bytes, bytes]:
    """Encode an alarm as a key and value for the `alarm` bucket."""
    return protowire.optional_int(1, alarm.member_id) + protowire.optional_int(2, alarm.kind), b""


def decode_alarm(key: bytes) -> Alarm:
    """Decode an alarm from a key in the `alarm` bucket. Raises `FormatError` if it is malformed."""
    numbers = _numbers(key, "alarm")
    return Alarm(MemberId(numbers.get(1, 0) & protowire.MASK64), numbers.get(2, 0))


def encode_permission(permission: Permission) -> bytes:
    """Encode an `authpb.Permission`."""
    return (
        protowire.optional_int(1, permission.kind)
        + protowire.optional_bytes(2, permission.key)
        + protowire.optional_bytes(3, permission.range_end)
    )


def decode_permission(data: bytes) -> Permission:
    """Decode an `authpb.Permission`. Raises `FormatError` if it is malformed."""
    kind, key, range_end = 0, b"", b""
    for number, _, content in protowire.read_fields(data):
        if number == 1 and isinstance(content, int):
            kind = content
        elif number == 2 and isinstance(content, bytes):
            key = content
        elif number == 3 and isinstance(content, bytes):
            range_end = content
    return Permission(permission_type(kind), key, range_end)


def permission_type(kind: int) -> PermissionType | int:
    """Convert a number to a `PermissionType`. An undefined number is returned unchanged."""
    return PermissionType(kind) if kind in PermissionType.__members__.values() else kind


def encode_role(role: Role) -> tuple[bytes, bytes]:
    """Encode a role as a key and value for the `authRoles` bucket."""
    name = role.name.encode()
    permissions = b"".join(protowire.bytes_field(2, encode_permission(permission)) for permission in role.permissions)
    return name, protowire.optional_bytes(1, name) + permissions


def decode_role(value: bytes) -> Role:
    """Decode a role from a value in the `authRoles` bucket. Raises `FormatError` if it is malformed."""
    name, permissions = b"", []
    for number, _, content in protowire.read_fields(value):
        if number == 1 and isinstance(content, bytes):
            name = content
        elif number == 2 and isinstance(content, bytes):
            permissions.append(decode_permission(content))
    return Role(_text(name, "role name"), tuple(permissions))


def encode_user(user: User) -> tuple[bytes, bytes]:
    """Encode a user as a key and value for the `authUsers` bucket. As in etcd, the options message is written even if
    it is empty.
    """
    name = user.name.encode()
    return name, (
        protowire.optional_bytes(1, name)
        + protowire.optional_bytes(2, user.password)
        + b"".join(protowire.bytes_field(3, role.encode()) for role in user.roles)
        + protowire.bytes_field(4, protowire.optional_int(1, int(user.no_password)))
    )


def decode_user(value: bytes) -> User:
    """Decode a user from a value in the `authUsers` bucket. Raises `FormatError` if it is malformed."""
    name, password, roles, no_password = b"", b"", [], False
    for number, _, content in protowire.read_fields(value):
        if not isinstance(content, bytes):
            continue
        if number == 1:
            name = content
        elif number == 2:
            password = content
        elif number == 3:
            roles.append(_text(content, "role name"))
        elif number == 4:
            no_password = bool(_numbers(content, "user options").get(1, 0))
    return User(_text(name, "user name"), password, tuple(roles), no_password)


def _numbers(data: bytes, subject: str) -> dict[int, int]:
    """Decode a message that contains only varint fields, and return them as signed integers by field number."""
    numbers = {}
    for number, wire_type, content in protowire.read_fields(data):
        if wire_type != protowire.VARINT or not isinstance(content, int):
            raise FormatError(f"field {number} of {subject} is not a number", offset=0)
        numbers[number] = protowire.signed64(content)
    return numbers


def _text(data: bytes, subject: str) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise FormatError(f"{subject} is not valid UTF-8", offset=0) from None
