"""Result types for etcd's services, and functions that convert protobuf messages to them.

Only the `*_of` functions depend on the protobuf messages.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from backstay.etcd.pb import auth_pb2 as auth
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import ClusterId, LeaseId, MemberId, Revision, hex_id


class Header(NamedTuple):
    """An etcd response header. `revision` is the current revision at the time of the response, or 0 in membership responses."""

    cluster_id: ClusterId
    member_id: MemberId
    revision: Revision
    raft_term: int


class KeyValue(NamedTuple):
    """One version of a key. `lease` is 0 if the key has no lease, and `value` is empty if only keys were requested."""

    key: bytes
    value: bytes
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of a range request. `count` is the total number of keys in the range, and `more` is true if the limit
    truncated the result.
    """

    header: Header
    items: tuple[KeyValue, ...]
    more: bool
    count: int


@dataclass(frozen=True, slots=True)
class PutResult:
    """The result of a put request. `previous` is set if it was requested and the key already existed."""

    header: Header
    previous: KeyValue | None = None


@dataclass(frozen=True, slots=True)
class DeleteResult:
    """The result of a delete request: the number of deleted keys and, if requested, their previous values."""

    header: Header
    deleted: int
    previous: tuple[KeyValue, ...] = ()


@dataclass(frozen=True, slots=True)
class TxnResult:
    """The result of a transaction.

    `succeeded` indicates which branch ran. `responses` contains the results of that branch's operations, whose headers
    include only the revision.
    """

    header: Header
    succeeded: bool
    responses: tuple[RangeResult | PutResult | DeleteResult | TxnResult, ...]


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster. A member that has not started yet has no name and no client URLs."""

    member_id: MemberId
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status that a member reports. Sizes are in bytes, and fields that its etcd version does not support are 0 or empty."""

    header: Header
    version: str
    database_size_bytes: int
    database_in_use_bytes: int
    leader: MemberId
    raft_index: int
    raft_term: int
    raft_applied_index: int
    errors: tuple[str, ...]
    is_learner: bool
    storage_version: str
    quota_bytes: int
    downgrade_target: str

    @property
    def is_leader(self) -> bool:
        """Whether this member is the leader."""
        return self.leader != 0 and self.leader == self.header.member_id


@dataclass(frozen=True, slots=True)
class HashKV:
    """The hash of all key-value records up to `revision`. etcd versions before 3.6 leave `hash_revision` at 0."""

    hash: int
    compact_revision: Revision
    hash_revision: Revision
    revision: Revision
    member_id: MemberId | None = None
    """The ID of the member that computed the hash, if known."""


class AlarmType(IntEnum):
    """The type of an etcd alarm. In a request, `NONE` matches all types."""

    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class Alarm(NamedTuple):
    """An active alarm. An unrecognised alarm type from a newer etcd version is represented as a plain `int`."""

    member_id: MemberId
    alarm: AlarmType | int

    def __str__(self) -> str:
        name = self.alarm.name if isinstance(self.alarm, AlarmType) else f"alarm {self.alarm}"
        return f"{name} on member {hex_id(self.member_id)}"


class PermissionType(IntEnum):
    """The type of access that a permission grants."""

    READ = 0
    WRITE = 1
    READWRITE = 2


class Permission(NamedTuple):
    """A permission on a single key (empty `range_end`), a key range, or all keys from `key` onwards (`range_end` is a
    single zero byte).
    """

    kind: PermissionType
    key: bytes
    range_end: bytes = b""


@dataclass(frozen=True, slots=True)
class LeaseGrant:
    """A granted lease. Its TTL may be longer than the one requested."""

    header: Header
    lease_id: LeaseId
    ttl_seconds: int


@dataclass(frozen=True, slots=True)
class LeaseTimeToLive:
    """The status of a lease. `ttl_seconds` is -1 if the lease does not exist or has expired."""

    header: Header
    lease_id: LeaseId
    ttl_seconds: int
    granted_ttl_seconds: int
    keys: tuple[bytes, ...]


def header_of(message: rpc.ResponseHeader) -> Header:
    """Convert a `ResponseHeader` message to a `Header`."""
    return Header(
        ClusterId(message.cluster_id), MemberId(message.member_id), Revision(message.revision), message.raft_term
    )


def key_value_of(message: kv.KeyValue) -> KeyValue:
    """Convert a protobuf key-value message to a `KeyValue`."""
    return KeyValue(
        message.key, message.value, Revision(message.create_revision), Revision(message.mod_revision), message.version,
        LeaseId(message.lease),
    )  # fmt: skip


def range_of(message: rpc.RangeResponse) -> RangeResult:
    """Convert a `RangeResponse` message to a `RangeResult`."""
    items = tuple(key_value_of(item) for item in message.kvs)
    return RangeResult(header_of(message.header), items, message.more, message.count)


def put_of(message: rpc.PutResponse) -> PutResult:
    """Convert a `PutResponse` message to a `PutResult`."""
    previous = key_value_of(message.prev_kv) if message.HasField("prev_kv") else None
    return PutResult(header_of(message.header), previous)


def delete_of(message: rpc.DeleteRangeResponse) -> DeleteResult:
    """Convert a `DeleteRangeResponse` message to a `DeleteResult`."""
    previous = tuple(key_value_of(item) for item in message.prev_kvs)
    return DeleteResult(header_of(message.header), message.deleted, previous)


def txn_of(message: rpc.TxnResponse) -> TxnResult:
    """Convert a `TxnResponse` message to a `TxnResult`, including nested transactions."""
    responses: list[RangeResult | PutResult | DeleteResult | TxnResult] = []
    for response in message.responses:
        match response.WhichOneof("response"):
            case "response_range":
                responses.append(range_of(response.response_range))
            case "response_put":
                responses.append(put_of(response.response_put))
            case "response_delete_range":
                responses.append(delete_of(response.response_delete_range))
            case "response_txn":
                responses.append(txn_of(response.response_txn))
            case _:
                continue  # Skip operation types from newer etcd versions, which this client does not send.
    return TxnResult(header_of(message.header), message.succeeded, tuple(responses))


def member_of(message: rpc.Member) -> Member:
    """Convert a protobuf member message to a `Member`."""
    return Member(
        MemberId(message.ID), message.name, tuple(message.peerURLs), tuple(message.clientURLs), message.isLearner
    )


def status_of(message: rpc.StatusResponse) -> MemberStatus:
    """Convert a `StatusResponse` message to a `MemberStatus`."""
    return MemberStatus(
        header=header_of(message.header),
        version=message.version,
        database_size_bytes=message.dbSize,
        database_in_use_bytes=message.dbSizeInUse,
        leader=MemberId(message.leader),
        raft_index=message.raftIndex,
        raft_term=message.raftTerm,
        raft_applied_index=message.raftAppliedIndex,
        errors=tuple(text.strip() for text in message.errors),
        is_learner=message.isLearner,
        storage_version=message.storageVersion,
        quota_bytes=message.dbSizeQuota,
        downgrade_target=message.downgradeInfo.targetVersion if message.downgradeInfo.enabled else "",
    )


def hash_kv_of(message: rpc.HashKVResponse, asked: Revision) -> HashKV:
    """Convert a `HashKVResponse` message to a `HashKV`. The caller passes the requested revision as `asked`, because
    etcd versions before 3.6 do not include it in the response.
    """
    hashed = asked or message.hash_revision or message.header.revision
    return HashKV(
        message.hash,
        Revision(message.compact_revision),
        Revision(message.hash_revision),
        Revision(hashed),
        MemberId(message.header.member_id),
    )


def alarm_of(message: rpc.AlarmMember) -> Alarm:
    """Convert an `AlarmMember` message to an `Alarm`."""
    number = int(message.alarm)
    known = {alarm.value for alarm in AlarmType}
    return Alarm(MemberId(message.memberID), AlarmType(number) if number in known else number)


def permission_of(message: auth.Permission) -> Permission:
    """Convert a protobuf permission message to a `Permission`."""
    return Permission(PermissionType(int(message.permType)), message.key, message.range_end)
