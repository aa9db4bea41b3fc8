"""The results of the services as values, and their conversion from etcd's messages.

Only the functions `*_of` use etcd's messages.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from backstay.etcd.pb import auth_pb2 as auth
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import ClusterId, LeaseId, MemberId, Revision, hex_id


class Header(NamedTuple):
    """Which member answered, and when. `revision` is the store's newest revision at that time, or 0 in answers about members."""

    cluster_id: ClusterId
    member_id: MemberId
    revision: Revision
    raft_term: int


class KeyValue(NamedTuple):
    """One version of a key. `lease` is 0 if there is none; `value` is empty if only keys were requested."""

    key: bytes
    value: bytes
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId


@dataclass(frozen=True, slots=True)
class RangeResult:
    """`count` is the number of keys in the range, regardless of the limit; `more` is true if the limit cut some off."""

    header: Header
    items: tuple[KeyValue, ...]
    more: bool
    count: int


@dataclass(frozen=True, slots=True)
class PutResult:
    """`previous` is set if it was requested and the key existed."""

    header: Header
    previous: KeyValue | None = None


@dataclass(frozen=True, slots=True)
class DeleteResult:
    """How many keys were deleted, and their last values if requested."""

    header: Header
    deleted: int
    previous: tuple[KeyValue, ...] = ()


@dataclass(frozen=True, slots=True)
class TxnResult:
    """`succeeded` tells which branch ran; `responses` are the results of its operations, whose headers have only a revision."""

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
    """A member's own status. Sizes are in bytes; fields that its release does not have are 0 or empty."""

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
        """Whether this member leads the cluster."""
        return self.leader != 0 and self.leader == self.header.member_id


@dataclass(frozen=True, slots=True)
class HashKV:
    """The hash of all records up to `revision`. Releases before 3.6 leave `hash_revision` at 0."""

    hash: int
    compact_revision: Revision
    hash_revision: Revision
    revision: Revision
    member_id: MemberId | None = None
    """The member that answered, if known."""


class AlarmType(IntEnum):
    """etcd's alarms; in a request, NONE stands for all of them."""

    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class Alarm(NamedTuple):
    """An active alarm. An unknown alarm of a newer release is a plain `int`."""

    member_id: MemberId
    alarm: AlarmType | int

    def __str__(self) -> str:
        name = self.alarm.name if isinstance(self.alarm, AlarmType) else f"alarm {self.alarm}"
        return f"{name} on member {hex_id(self.member_id)}"


class PermissionType(IntEnum):
    """What a permission allows."""

    READ = 0
    WRITE = 1
    READWRITE = 2


class Permission(NamedTuple):
    """A right on one key (`range_end` empty), a range, or everything from `key` on (`range_end` one zero byte)."""

    kind: PermissionType
    key: bytes
    range_end: bytes = b""


@dataclass(frozen=True, slots=True)
class LeaseGrant:
    """A lease as etcd granted it; its time may be longer than requested."""

    header: Header
    lease_id: LeaseId
    ttl_seconds: int


@dataclass(frozen=True, slots=True)
class LeaseTimeToLive:
    """The state of a lease; `ttl_seconds` is -1 if it does not exist or has expired."""

    header: Header
    lease_id: LeaseId
    ttl_seconds: int
    granted_ttl_seconds: int
    keys: tuple[bytes, ...]


def header_of(message: rpc.ResponseHeader) -> Header:
    """The values of a response header."""
    return Header(
        ClusterId(message.cluster_id), MemberId(message.member_id), Revision(message.revision), message.raft_term
    )


def key_value_of(message: kv.KeyValue) -> KeyValue:
    """The values of a key."""
    return KeyValue(
        message.key, message.value, Revision(message.create_revision), Revision(message.mod_revision), message.version,
        LeaseId(message.lease),
    )  # fmt: skip


def range_of(message: rpc.RangeResponse) -> RangeResult:
    """The values of a range response."""
    items = tuple(key_value_of(item) for item in message.kvs)
    return RangeResult(header_of(message.header), items, message.more, message.count)


def put_of(message: rpc.PutResponse) -> PutResult:
    """The values of a put response."""
    previous = key_value_of(message.prev_kv) if message.HasField("prev_kv") else None
    return PutResult(header_of(message.header), previous)


def delete_of(message: rpc.DeleteRangeResponse) -> DeleteResult:
    """The values of a delete response."""
    previous = tuple(key_value_of(item) for item in message.prev_kvs)
    return DeleteResult(header_of(message.header), message.deleted, previous)


def txn_of(message: rpc.TxnResponse) -> TxnResult:
    """The values of a transaction's response, including the responses of nested transactions."""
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
                continue  # an operation of a newer release; we cannot have sent it
    return TxnResult(header_of(message.header), message.succeeded, tuple(responses))


def member_of(message: rpc.Member) -> Member:
    """The values of a member."""
    return Member(
        MemberId(message.ID), message.name, tuple(message.peerURLs), tuple(message.clientURLs), message.isLearner
    )


def status_of(message: rpc.StatusResponse) -> MemberStatus:
    """The values of a status response."""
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
    """The values of a HashKV response; releases before 3.6 do not return the hashed revision."""
    hashed = asked or message.hash_revision or message.header.revision
    return HashKV(
        message.hash,
        Revision(message.compact_revision),
        Revision(message.hash_revision),
        Revision(hashed),
        MemberId(message.header.member_id),
    )


def alarm_of(message: rpc.AlarmMember) -> Alarm:
    """The values of an alarm."""
    number = int(message.alarm)
    known = {alarm.value for alarm in AlarmType}
    return Alarm(MemberId(message.memberID), AlarmType(number) if number in known else number)


def permission_of(message: auth.Permission) -> Permission:
    """The values of a permission."""
    return Permission(PermissionType(int(message.permType)), message.key, message.range_end)
