"""The Maintenance service: status, alarms, defragmentation, hashes and snapshots. MoveLeader and Downgrade have almost
no effect.

Hashes and snapshots read the entire database, so they are produced on background threads. They reflect the data at the
time of the request.
"""

import hashlib
import re
from collections.abc import Callable, Iterator, Mapping

from backstay.errors import BackstayError, FormatError
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests, schema
from backstay.formats.crc32c import extend
from backstay.formats.hashkv import HashKV
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId, Conn, Reply, StreamId, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.compaction_hashes import CompactionHashes
from backstay.server.handler.context import VERSION, HandlerContext, status_of
from backstay.server.handler.host_interface import Snapshot
from backstay.server.handler.request_decoder import request_of
from backstay.server.handler.service import Answer, OneRequestStream, StreamMethod
from backstay.store import request_errors
from backstay.store.apply.permissions import Login
from backstay.store.engine.permissions import require_administrator, require_identity
from backstay.store.quota import effective_quota
from backstay.store.request_errors import Refusal, Refused
from backstay.store.responses import AlarmAnswer

SNAPSHOT_CHUNK = 32 << 10
MOST_HASHES = 16
"""The maximum number of running or queued hash requests. Each one keeps old records in memory until it finishes."""

BAD_TRANSFEREE = Refusal("FailedPrecondition", "etcdserver: bad leader transferee")
BAD_DOWNGRADE_FORMAT = Refusal("InvalidArgument", "etcdserver: wrong downgrade target version format")
BAD_DOWNGRADE_TARGET = Refusal("InvalidArgument", "etcdserver: invalid downgrade target version")
UNKNOWN_METHOD = Refusal("Unknown", "etcdserver: unknown method")

_MAJOR, _MINOR = (int(part) for part in VERSION.split(".")[:2])
_ALARM_NAMES = {kind.value: kind.name for kind in schema.AlarmType}


class MaintenanceService:
    """The handlers for the Maintenance service's RPCs."""

    def __init__(self, context: HandlerContext, hashes: CompactionHashes) -> None:
        self._context = context
        self._hashes = hashes
        self._hashing = 0
        self.answers: Mapping[Op, Answer] = {
            Op.ALARM: self.alarm,
            Op.STATUS: self.status,
            Op.DEFRAGMENT: self.defragment,
            Op.HASH: self.hash,
            Op.HASH_KV: self.hash_kv,
            Op.MOVE_LEADER: self.move_leader,
            Op.DOWNGRADE: self.downgrade,
        }
        self.streams: Mapping[Op, StreamMethod] = {Op.SNAPSHOT: SnapshotStream(context)}

    def alarm(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        alarm = request_of(requests.Alarm, rpc.AlarmRequest.FromString(body))
        outcome = self._context.execute(alarm, self._context.identify(conn, token))
        assert isinstance(outcome.answer, AlarmAnswer)
        raised = (
            rpc.AlarmMember(memberID=active.member_id, alarm=active.kind)  # type: ignore[arg-type] # etcd's numbers
            for active in outcome.answer.alarms
        )
        return rpc.AlarmResponse(header=self._context.header(), alarms=raised).SerializeToString()

    def status(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        rpc.StatusRequest.FromString(body)
        context, state = self._context, self._context.engine.state
        require_identity(state, context.identify(conn, token))
        sizes = context.hosting.sizes
        index, target = state.consistent_index, context.downgrade_target
        return rpc.StatusResponse(
            header=context.header(),
            version=VERSION,
            dbSize=sizes.total,
            dbSizeInUse=sizes.in_use,
            leader=context.answerer.member,
            raftIndex=index,
            raftTerm=context.answerer.term,
            raftAppliedIndex=index,
            errors=[
                f"memberID:{alarm.member_id} alarm:{_ALARM_NAMES.get(alarm.kind, alarm.kind)}"
                for alarm in sorted(state.alarms)
            ],
            storageVersion=target or f"{_MAJOR}.{_MINOR}.0",
            dbSizeQuota=effective_quota(context.engine.options.quota_bytes),
            downgradeInfo=rpc.DowngradeInfo(
                enabled=bool(self._context.downgrade_target), targetVersion=self._context.downgrade_target
            ),
        ).SerializeToString()

    def defragment(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Defragment by rewriting the database file. Unlike etcd, the server continues to serve other calls in
        the meantime.
        """
        rpc.DefragmentRequest.FromString(body)
        context = self._context
        require_administrator(context.engine.state, context.identify(conn, token))

        def done(problem: BackstayError | None) -> None:
            failed = (status_codes.UNKNOWN, f"backstay: {problem}")
            context.transport.answer(call, rpc.DefragmentResponse().SerializeToString() if problem is None else failed)

        context.hosting.defragment(done)
        return None

    def hash(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Hash, which covers every bucket. The result is not comparable between members."""
        rpc.HashRequest.FromString(body)
        context, state = self._context, self._context.engine.state
        require_administrator(state, context.identify(conn, token))
        self._refuse_more_hashes()
        buckets = {name: state.bucket_items(name) for name in schema.BUCKETS if name != schema.KEY}
        pages = state.frozen_pages()

        def compute() -> rpc.HashResponse:
            crc = 0
            for name in schema.BUCKETS:
                crc = extend(crc, name)
                for key, value in buckets.get(name, ()):
                    crc = extend(extend(crc, key), value)
                for data, spans in pages() if name == schema.KEY else ():
                    for _, key_start, _, value_end in spans:
                        crc = extend(crc, data[key_start:value_end])
            return rpc.HashResponse(hash=crc)

        self._compute(call, compute)
        return None

    def hash_kv(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        asked, context = rpc.HashKVRequest.FromString(body), self._context
        identity = context.identify(conn, token)
        require_administrator(context.engine.state, identity)

        def answer_later() -> None:
            try:
                reply = self._hash_kv(asked.revision, identity, call)
            except Refused as refused:
                reply = status_of(refused)
            if reply is not None:
                context.transport.answer(call, reply)

        if self._hashes.wait(asked.revision, answer_later):
            return None
        return self._hash_kv(asked.revision, identity, call)

    def _hash_kv(self, revision: int, identity: Login, call: CallId) -> Reply:
        context = self._context
        if (remembered := self._hashes.at(revision)) is not None:
            response = _hash_kv_response(remembered)
            response.header.CopyFrom(context.header())
            return response.SerializeToString()
        self._refuse_more_hashes()
        plan = context.engine.plan_hash_kv(revision, identity)
        self._compute(call, lambda: _hash_kv_response(plan()))
        return None

    def _compute(self, call: CallId, compute: Callable[[], rpc.HashResponse | rpc.HashKVResponse]) -> None:
        context = self._context
        header = context.header()

        def work() -> None:
            try:
                response = compute()
                response.header.CopyFrom(header)
                reply: Reply = response.SerializeToString()
            except FormatError as problem:
                reply = status_of(problem)
            except Exception as problem:  # An error fails only this call and is reported to the client.
                reply = status_codes.UNKNOWN, f"backstay: {type(problem).__name__}: {problem}"
            context.post(lambda: answer(reply))

        def answer(reply: Reply) -> None:
            self._hashing -= 1
            context.transport.answer(call, reply)

        context.hosting.in_background(work)
        self._hashing += 1

    def _refuse_more_hashes(self) -> None:
        if self._hashing >= MOST_HASHES:
            raise Refused(request_errors.TOO_MANY_REQUESTS)

    def move_leader(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle MoveLeader, which is a no-op if the target is this member and fails otherwise."""
        asked = rpc.MoveLeaderRequest.FromString(body)
        require_administrator(self._context.engine.state, self._context.identify(conn, token))
        if asked.targetID != self._context.answerer.member:
            raise Refused(BAD_TRANSFEREE)
        return rpc.MoveLeaderResponse().SerializeToString()

    def downgrade(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle Downgrade by only recording the request. The data directory does not need to be converted, because
        older etcd releases can already read it. The older release completes the downgrade.
        """
        asked = rpc.DowngradeRequest.FromString(body)
        identity = self._context.identify(conn, token)
        require_administrator(self._context.engine.state, identity)
        before = self._cluster_version
        if asked.action == rpc.DowngradeRequest.CANCEL:
            self._context.execute(requests.DowngradeInfoSet(enabled=False), identity)
        elif asked.action in (rpc.DowngradeRequest.VALIDATE, rpc.DowngradeRequest.ENABLE):
            target = self._check_target(asked.version)
            if asked.action == rpc.DowngradeRequest.ENABLE:
                self._context.execute(requests.DowngradeInfoSet(enabled=True, version=target), identity)
        else:
            raise Refused(UNKNOWN_METHOD)
        return rpc.DowngradeResponse(header=self._context.header(), version=before).SerializeToString()

    @property
    def _cluster_version(self) -> str:
        return self._context.downgrade_target.rpartition(".")[0] or f"{_MAJOR}.{_MINOR}"

    def _check_target(self, version: str) -> str:
        found = re.fullmatch(r"(\d{1,9})\.(\d{1,9})(\.\d{1,9}(-[0-9A-Za-z.-]+)?)?", version)
        if found is None:
            raise Refused(BAD_DOWNGRADE_FORMAT)
        if self._context.downgrade_target or (int(found[1]), int(found[2])) != (_MAJOR, _MINOR - 1):
            raise Refused(BAD_DOWNGRADE_TARGET)
        return f"{found[1]}.{found[2]}.0"


def _hash_kv_response(hashed: HashKV) -> rpc.HashKVResponse:
    return rpc.HashKVResponse(hash=hashed.hash, compact_revision=hashed.compact_revision, hash_revision=hashed.revision)


class SnapshotStream(OneRequestStream):
    """The Snapshot RPC, which streams the database file in chunks of up to 32 KiB, followed by its SHA-256 digest."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        rpc.SnapshotRequest.FromString(body)
        context = self._context
        require_administrator(context.engine.state, context.identify(conn, token))
        # Take the snapshot between two batches of calls. At that point, all applied entries have been submitted to the
        # WAL, so the data is consistent with the WAL index.
        context.post(lambda: context.transport.produce(stream, _chunks(context.hosting.snapshot())))


def _chunks(make: Callable[[], Snapshot]) -> Iterator[bytes]:
    version = f"{_MAJOR}.{_MINOR}.0"
    left, pieces = make()
    digest = hashlib.sha256()
    for piece in pieces:
        for start in range(0, len(piece), SNAPSHOT_CHUNK):
            blob = piece[start : start + SNAPSHOT_CHUNK]
            digest.update(blob)
            left -= len(blob)
            yield rpc.SnapshotResponse(remaining_bytes=left, blob=blob, version=version).SerializeToString()
    yield rpc.SnapshotResponse(remaining_bytes=0, blob=digest.digest(), version=version).SerializeToString()
