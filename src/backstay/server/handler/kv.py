"""The KV service. Put and most Range requests arrive as pre-decoded tuples, whereas DeleteRange, Txn and Compact arrive
as protobuf.

Simple puts, single-key reads and Kubernetes update transactions use fast paths in the engine, which produce the same
results as `Engine.execute`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from google.protobuf.message import DecodeError

from backstay.errors import FormatError
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.protowire import varint
from backstay.formats.requests.codec import decode
from backstay.formats.requests.kubernetes_update import Update, recogniser
from backstay.server.calls.contract import (
    COUNT_ONLY,
    IGNORE_LEASE,
    IGNORE_VALUE,
    KEYS_ONLY,
    PREV_KV,
    SERIALIZABLE,
    SORT_ORDER_SHIFT,
    SORT_TARGET_SHIFT,
    Call,
    CallId,
    Conn,
    PutCall,
    RangeCall,
    Reply,
    Token,
)
from backstay.server.calls.methods import Op
from backstay.server.handler import long_reads
from backstay.server.handler.compaction_hashes import CompactionHashes
from backstay.server.handler.context import HandlerContext, status_of
from backstay.server.handler.request_decoder import check_nesting, request_of
from backstay.server.handler.response_encoder import (
    delete_response,
    encode_txn_response,
    put_response,
    response_in_slices,
)
from backstay.server.handler.service import Answer, StreamMethod
from backstay.store import range_request
from backstay.store.apply.permissions import Login
from backstay.store.engine import RequestResult
from backstay.store.read_view import ReadBudget
from backstay.store.request_errors import Refused
from backstay.store.responses import DeleteAnswer, PutAnswer, RangeAnswer, TxnAnswer
from backstay.text.values import Revision


class UpdateReplies:
    """An encoder for responses to successful Kubernetes update transactions. These responses differ only in their
    revision, so the remaining bytes are cached.
    """

    def __init__(self, context: HandlerContext) -> None:
        self._header = context.header_frame
        self._frames: dict[int, tuple[bytes, bytes]] = {}
        """A cache of the two constant parts of a response, which are joined as: first part, revision, second part,
        revision.

        The parts depend on the length of the encoded revision, so that length is the cache key.
        """

    def at(self, revision: int) -> bytes:
        """Return the encoded response for the update that created `revision`."""
        number = varint(revision)
        frame = self._frames.get(len(number)) or self._frame(len(number))
        return b"".join((frame[0], number, frame[1], number))

    def _frame(self, size: int) -> tuple[bytes, bytes]:
        start, end = self._header
        put = bytes((0x1A, size + 5, 0x12, size + 3, 0x0A, size + 1, 0x18))
        frame = b"\x0a" + varint(len(start) + size + len(end)) + start, end + b"\x10\x01" + put
        self._frames[size] = frame
        return frame


class KvService:
    """The handlers for the KV service's RPCs."""

    def __init__(self, context: HandlerContext, hashes: CompactionHashes, reads: long_reads.LongReads) -> None:
        self._context = context
        self._hashes = hashes
        self._engine = context.engine
        self._access_of = context.engine.state
        self._long_reads = reads
        self._recognise_update = recogniser()
        self._update_replies = UpdateReplies(context)
        self._compactions: list[CallId] = []
        self._is_dropping = False
        self.answers: Mapping[Op, Answer] = {
            Op.RANGE: self.range_raw,
            Op.DELETE_RANGE: self.delete_range,
            Op.TXN: self.txn,
            Op.COMPACT: self.compact,
        }
        self.streams: Mapping[Op, StreamMethod] = {}

    def put(self, call: PutCall) -> Reply:
        """Handle a Put that has been decoded into a tuple. Raises `Refused` if the request is rejected."""
        _, conn, token, key, value, lease, bits = call
        if not lease and not bits and not self._access_of.access.enabled:
            revision, entry = self._engine.put(key, value)
            self._context.entries.append(entry)
            return revision
        body = requests.Put(
            key, value, lease, bool(bits & PREV_KV), bool(bits & IGNORE_VALUE), bool(bits & IGNORE_LEASE)
        )
        outcome = self._context.execute(body, self._context.identify(conn, token, body))
        answer = outcome.answer
        if isinstance(answer, PutAnswer) and answer.previous is not None:
            return put_response(self._context.header(outcome.revision), answer).SerializeToString()
        return outcome.revision

    def range(self, call: RangeCall) -> Reply:
        """Handle a Range that has been decoded into a tuple. Raises `Refused` if the request is rejected."""
        _, conn, token, key, range_end, limit, revision, bits = call
        if not range_end and revision <= 0 and bits <= SERIALIZABLE and not self._access_of.access.enabled:
            if (sealing := self._access_of.sealing) is not None:
                return range_request.read_one_encoded(self._access_of, key, sealing)
            newest, item = self._engine.get(key)
            return (newest, [item], False, 1) if item is not None else (newest, [], False, 0)
        body = requests.Range(
            key,
            range_end,
            limit,
            revision,
            bits >> SORT_ORDER_SHIFT & 3,
            bits >> SORT_TARGET_SHIFT & 7,
            bool(bits & SERIALIZABLE),
            bool(bits & KEYS_ONLY),
            bool(bits & COUNT_ONLY),
        )
        identity = self._context.identify(conn, token, body)
        if limit > 0 and range_request.is_in_key_order(body):
            return self._engine.page(body, identity)
        answer = self._engine.execute(body, identity).answer
        assert isinstance(answer, RangeAnswer)
        return answer.revision, list(answer.items), answer.more, answer.total

    def get_all(self, calls: Sequence[Call]) -> list[Reply] | None:
        """Return the replies for a batch in which every call reads the latest value of a single existing key.

        Return None if this fast path does not apply: the batch contains other calls, or authentication or encryption is
        enabled.
        """
        state = self._access_of
        if state.access.enabled or state.sealing is not None:
            return None
        keys = [call[3] for call in calls if len(call) == 8 and not call[4] and not call[6] and call[7] <= SERIALIZABLE]
        if len(keys) < len(calls):
            return None
        try:
            items = state.read_all(keys)
        except FormatError:
            return None  # Fall back to `range` so that only the calls that read the corrupt record fail.
        revision = state.revision
        return [(revision, [item], False, 1) for item in items] if len(items) == len(keys) else None

    def range_raw(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle a Range that arrives as protobuf because it covers many keys, reads an older revision, is sorted or
        uses uncommon options.
        """
        asked = request_of(requests.Range, rpc.RangeRequest.FromString(body))
        identity = self._context.identify(conn, token, asked)
        budget = ReadBudget(long_reads.MANY_KEYS)
        is_list = asked.range_end and range_request.is_in_key_order(asked)
        if is_list and range_request.most_keys(self._engine.state, asked) <= budget.keys:
            # The range is small enough to read in one step. Limit it to the number of keys allowed per step, or to the
            # client's limit if that is lower.
            limit = asked.limit if 0 < asked.limit <= budget.keys else budget.keys
            return self._engine.page(replace(asked, limit=limit), identity)
        outcome = self._engine.execute(asked, identity, budget=budget)
        if budget.oldest_unread is not None:
            return self._answer_later(call, outcome, budget.oldest_unread)
        answer = outcome.answer
        assert isinstance(answer, RangeAnswer)
        return answer.revision, list(answer.items), answer.more, answer.total

    def delete_range(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        asked = request_of(requests.DeleteRange, rpc.DeleteRangeRequest.FromString(body))
        budget = ReadBudget(long_reads.MANY_KEYS)
        outcome = self._context.execute(asked, self._context.identify(conn, token, asked), budget=budget)
        if budget.oldest_unread is not None:
            return self._answer_later(call, outcome, budget.oldest_unread)
        assert isinstance(outcome.answer, DeleteAnswer)
        return delete_response(self._context.header(outcome.revision), outcome.answer).SerializeToString()

    def txn(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        if not self._access_of.access.enabled:
            update = self._recognise_update(body)
            if update is not None:
                return self._update(update, body)
        try:
            message = rpc.TxnRequest.FromString(body)
        except DecodeError:
            return self._deep_txn(conn, token, body, call)
        message.DiscardUnknownFields()
        txn = request_of(requests.Txn, message)
        # The protobuf library produces the same bytes as the WAL encoder and is several times faster.
        return self._execute(conn, token, txn, call, message.SerializeToString())

    def _deep_txn(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Decode and execute a transaction that the protobuf library rejected. The transaction may be valid but too
        deeply nested for that library.
        """
        try:
            check_nesting(body)  # Check the nesting first, because `decode` copies the data at each level.
            txn = decode(requests.Txn, body)
        except FormatError:
            raise DecodeError("not a transaction") from None
        return self._execute(conn, token, txn, call)

    def _execute(
        self, conn: Conn, token: Token, txn: requests.Txn, call: CallId, encoded: bytes | None = None
    ) -> Reply:
        budget = ReadBudget(long_reads.MANY_KEYS)
        outcome = self._context.execute(txn, self._context.identify(conn, token, txn), encoded, budget)
        if budget.oldest_unread is not None:
            return self._answer_later(call, outcome, budget.oldest_unread)
        assert isinstance(outcome.answer, TxnAnswer)
        return encode_txn_response(self._context.header(outcome.revision), outcome.answer)

    def _answer_later(self, call: CallId, outcome: RequestResult, oldest: Revision) -> Reply:
        self._long_reads.begin(call, self._answer_in_slices(call, outcome), oldest)
        return None

    def _answer_in_slices(self, call: CallId, outcome: RequestResult) -> Iterator[None]:
        assert isinstance(outcome.answer, RangeAnswer | DeleteAnswer | TxnAnswer)
        try:
            parts = yield from response_in_slices(self._context.header_bytes(outcome.revision), outcome.answer)
        except (Refused, FormatError) as problem:
            code, text = status_of(problem)
            note = "; the writes in the request were applied" if outcome.entry is not None else ""
            self._context.transport.answer(call, (code, text + note))
        else:
            self._context.transport.answer_in_parts(call, parts)

    def _update(self, update: Update, body: bytes) -> Reply:
        key, mod_revision, value, reads = update
        succeeded, revision, item, entry = self._engine.update(key, mod_revision, value, body)
        if entry is not None:
            self._context.entries.append(entry)
        if succeeded:
            return self._update_replies.at(revision)
        read = RangeAnswer(revision, (item,), total=1) if item is not None else RangeAnswer(revision)
        return encode_txn_response(self._context.header(revision), TxnAnswer(False, (read,) if reads else ()))

    def compact(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Compact. If `physical` is set, respond only after the compacted records have been removed from memory."""
        asked = rpc.CompactionRequest.FromString(body)
        identity = self._context.identify(conn, token)

        def compact_later() -> None:
            try:
                reply = self._compact(asked, identity, call)
            except Refused as refused:
                reply = status_of(refused)
            if reply is not None:
                self._context.transport.answer(call, reply)

        if asked.revision <= self._engine.state.revision and self._long_reads.postpone(asked.revision, compact_later):
            return None
        return self._compact(asked, identity, call)

    def _compact(self, asked: rpc.CompactionRequest, identity: Login, call: CallId) -> Reply:
        compaction, before = requests.Compaction(asked.revision, asked.physical), self._engine.state.compact_revision
        outcome = self._context.execute(compaction, identity)
        if asked.physical:

            def hashed() -> None:
                self._compactions.append(call)
                self._begin_to_drop()

            self._hashes.compute(self._context, asked.revision, before, hashed)
            return None
        self._hashes.compute_if_idle(self._context, asked.revision, before)
        self._begin_to_drop()
        return rpc.CompactionResponse(header=self._context.header(outcome.revision)).SerializeToString()

    def auto_compact(self, revision: Revision, identity: Login) -> None:
        """Run an automatic compaction at `revision`. Raises `Refused` if the compaction is rejected."""
        before = self._engine.state.compact_revision
        self._context.execute(requests.Compaction(revision), identity)
        self._hashes.compute_if_idle(self._context, revision, before)

    def _begin_to_drop(self) -> None:
        if not self._is_dropping:
            self._is_dropping = True
            self._context.post(self._drop_history)

    def _drop_history(self) -> None:
        """Remove one batch of compacted records, and schedule the next batch so that other calls can be handled in between."""
        self._engine.drop_history()
        if self._engine.is_dropping_history:
            self._context.post(self._drop_history)
            return
        self._is_dropping = False
        answer = rpc.CompactionResponse(header=self._context.header()).SerializeToString()
        for call in self._compactions:
            self._context.transport.answer(call, answer)
        self._compactions.clear()
