"""The state and maintenance of members: status, hashes, alarms, snapshot, defragmentation, leadership, downgrade.

Available as `client.maintenance`. Most calls concern one member: pass its `endpoint`, or the first endpoint that answers is
used.
"""

from enum import Enum

from backstay.etcd.connection_options import Endpoint
from backstay.etcd.messages import methods, results
from backstay.etcd.messages.results import Alarm, AlarmType, HashKV, Header, MemberStatus, header_of
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import MemberId, Revision
lazy from backstay.etcd.services.snapshot_stream import SnapshotStream

_ALARMS = {AlarmType.NONE: rpc.NONE, AlarmType.NOSPACE: rpc.NOSPACE, AlarmType.CORRUPT: rpc.CORRUPT}


class DowngradeAction(Enum):
    """The steps of a downgrade to the previous release."""

    VALIDATE = "validate"
    ENABLE = "enable"
    CANCEL = "cancel"


_ACTIONS = {
    DowngradeAction.VALIDATE: rpc.DowngradeRequest.VALIDATE,
    DowngradeAction.ENABLE: rpc.DowngradeRequest.ENABLE,
    DowngradeAction.CANCEL: rpc.DowngradeRequest.CANCEL,
}


class Maintenance:
    """etcd's Maintenance service."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def status(self, *, endpoint: Endpoint | None = None) -> MemberStatus:
        """The member's own status; it needs no quorum."""
        return results.status_of(self._caller.unary(methods.STATUS, rpc.StatusRequest(), endpoint=endpoint))

    def hash_kv(self, revision: Revision | int = 0, *, endpoint: Endpoint | None = None) -> HashKV:
        """The hash of all records up to `revision` (0: the newest).

        `HashKV.revision` is the revision that was hashed. Raises `RevisionCompacted` or `RevisionFuture`.
        """
        response = self._caller.unary(methods.HASH_KV, rpc.HashKVRequest(revision=revision), endpoint=endpoint)
        return results.hash_kv_of(response, Revision(revision))

    def hash(self, *, endpoint: Endpoint | None = None) -> int:
        """The hash of the member's whole database file; equal only on members with equal pages."""
        return self._caller.unary(methods.HASH, rpc.HashRequest(), endpoint=endpoint).hash

    def alarms(self, alarm: AlarmType = AlarmType.NONE) -> tuple[Alarm, ...]:
        """The active alarms of all members; with `alarm`, only alarms of this type."""
        return self._alarm(rpc.AlarmRequest(action=rpc.AlarmRequest.GET, alarm=_ALARMS[alarm]))

    def activate_alarm(self, member_id: MemberId | int, alarm: AlarmType) -> tuple[Alarm, ...]:  # used by: programs
        """Raise an alarm; returns it."""
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member_id, alarm=_ALARMS[alarm])
        return self._alarm(request)

    def deactivate_alarm(self, member_id: MemberId | int, alarm: AlarmType) -> tuple[Alarm, ...]:
        """Clear an alarm; returns it, or nothing if it was not active."""
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=member_id, alarm=_ALARMS[alarm])
        return self._alarm(request)

    def _alarm(self, request: rpc.AlarmRequest) -> tuple[Alarm, ...]:
        return tuple(results.alarm_of(alarm) for alarm in self._caller.unary(methods.ALARM, request).alarms)

    def defragment(self, *, endpoint: Endpoint | None = None, timeout_seconds: float | None = None) -> None:
        """Rewrite the member's database file; the member does not answer during that time."""
        self._caller.unary(
            methods.DEFRAGMENT, rpc.DefragmentRequest(), endpoint=endpoint, timeout_seconds=timeout_seconds
        )

    def move_leader(self, target: MemberId | int, *, endpoint: Endpoint | None = None) -> None:
        """Transfer the leadership to `target`. Raises `RequestRefused` if `endpoint` is not the leader."""
        self._caller.unary(methods.MOVE_LEADER, rpc.MoveLeaderRequest(targetID=target), endpoint=endpoint)

    def downgrade(self, action: DowngradeAction, version: str = "") -> tuple[Header, str]:
        """Prepare the cluster for the previous release; returns the cluster's version. Needs etcd 3.5 or newer."""
        request = rpc.DowngradeRequest(action=_ACTIONS[action], version=version)
        response = self._caller.unary(methods.DOWNGRADE, request)
        return header_of(response.header), response.version

    def snapshot(
        self, *, endpoint: Endpoint | None = None, idle_timeout_seconds: float | None = None
    ) -> SnapshotStream:
        """The member's database as a stream of chunks, with the SHA-256 at the end. Use it in a `with` block."""
        idle_seconds = idle_timeout_seconds or self._caller.options.idle_timeout_seconds
        stream = SnapshotStream(self._caller, endpoint, idle_seconds)
        stream.begin()  # synchronous only
        return stream
