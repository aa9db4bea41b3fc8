"""etcd's Maintenance service: status, hashes, alarms, snapshots, defragmentation, leadership transfer and downgrades.

Available as `client.maintenance`. Most calls apply to a single member. Pass `endpoint` to select it; otherwise, the
first endpoint that responds is used.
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
    """The actions of a request to downgrade to the previous etcd version."""

    VALIDATE = "validate"
    ENABLE = "enable"
    CANCEL = "cancel"


_ACTIONS = {
    DowngradeAction.VALIDATE: rpc.DowngradeRequest.VALIDATE,
    DowngradeAction.ENABLE: rpc.DowngradeRequest.ENABLE,
    DowngradeAction.CANCEL: rpc.DowngradeRequest.CANCEL,
}


class Maintenance:
    """A client for etcd's Maintenance service."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def status(self, *, endpoint: Endpoint | None = None) -> MemberStatus:
        """Return a member's status. This does not require quorum."""
        return results.status_of(self._caller.unary(methods.STATUS, rpc.StatusRequest(), endpoint=endpoint))

    def hash_kv(self, revision: Revision | int = 0, *, endpoint: Endpoint | None = None) -> HashKV:
        """Return the hash of all key-value records up to `revision`, or up to the latest revision if it is 0.

        `HashKV.revision` is the revision that was hashed. Raises `RevisionCompacted` or `RevisionFuture` if the
        revision is unavailable.
        """
        response = self._caller.unary(methods.HASH_KV, rpc.HashKVRequest(revision=revision), endpoint=endpoint)
        return results.hash_kv_of(response, Revision(revision))

    def hash(self, *, endpoint: Endpoint | None = None) -> int:
        """Return the hash of the member's entire backend database. Unlike HashKV, it can differ between members that
        hold the same keys.
        """
        return self._caller.unary(methods.HASH, rpc.HashRequest(), endpoint=endpoint).hash

    def alarms(self, alarm: AlarmType = AlarmType.NONE) -> tuple[Alarm, ...]:
        """Return the active alarms of all members, optionally filtered by type."""
        return self._alarm(rpc.AlarmRequest(action=rpc.AlarmRequest.GET, alarm=_ALARMS[alarm]))

    def activate_alarm(self, member_id: MemberId | int, alarm: AlarmType) -> tuple[Alarm, ...]:  # used by: programs
        """Activate an alarm and return it."""
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member_id, alarm=_ALARMS[alarm])
        return self._alarm(request)

    def deactivate_alarm(self, member_id: MemberId | int, alarm: AlarmType) -> tuple[Alarm, ...]:
        """Clear an alarm and return it, or return an empty tuple if it was not active."""
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=member_id, alarm=_ALARMS[alarm])
        return self._alarm(request)

    def _alarm(self, request: rpc.AlarmRequest) -> tuple[Alarm, ...]:
        return tuple(results.alarm_of(alarm) for alarm in self._caller.unary(methods.ALARM, request).alarms)

    def defragment(self, *, endpoint: Endpoint | None = None, timeout_seconds: float | None = None) -> None:
        """Defragment a member by rewriting its database file. The member does not serve requests in the meantime."""
        self._caller.unary(
            methods.DEFRAGMENT, rpc.DefragmentRequest(), endpoint=endpoint, timeout_seconds=timeout_seconds
        )

    def move_leader(self, target: MemberId | int, *, endpoint: Endpoint | None = None) -> None:
        """Transfer leadership to `target`. Raises `RequestRefused` if `endpoint` is not the leader."""
        self._caller.unary(methods.MOVE_LEADER, rpc.MoveLeaderRequest(targetID=target), endpoint=endpoint)

    def downgrade(self, action: DowngradeAction, version: str = "") -> tuple[Header, str]:
        """Validate, enable or cancel a downgrade, and return the response header and the cluster version. Requires etcd
        3.5 or later.
        """
        request = rpc.DowngradeRequest(action=_ACTIONS[action], version=version)
        response = self._caller.unary(methods.DOWNGRADE, request)
        return header_of(response.header), response.version

    def snapshot(
        self, *, endpoint: Endpoint | None = None, idle_timeout_seconds: float | None = None
    ) -> SnapshotStream:
        """Stream a snapshot of the member's database in chunks, followed by its SHA-256. Use the result as a context manager."""
        idle_seconds = idle_timeout_seconds or self._caller.options.idle_timeout_seconds
        stream = SnapshotStream(self._caller, endpoint, idle_seconds)
        stream.begin()  # synchronous only
        return stream
