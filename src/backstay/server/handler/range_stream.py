"""The RangeStream RPC from etcd 3.7, which returns the result of a Range in chunks that are all read at the same
revision.

The first chunk has up to 10 keys. This limit is doubled after a small chunk and halved after a very large one. The last
chunk also contains the header, `more` and `count`.
"""

from collections.abc import Iterator

from backstay.errors import FormatError
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.requests import SortOrder, SortTarget
from backstay.server.calls.contract import Conn, StreamId, Token
from backstay.server.handler.context import HandlerContext, status_of
from backstay.server.handler.request_decoder import request_of
from backstay.server.handler.response_encoder import encode_pair
from backstay.server.handler.service import OneRequestStream
from backstay.store import range_request
from backstay.store.engine.validation import check_shape
from backstay.store.request_errors import Refusal, Refused
from backstay.store.responses import RangeAnswer

FIRST_KEYS = 10
NO_LIMIT = (1 << 63) - 1
SLOW_BYTES = 16 << 20
"""The number of unsent bytes above which the server stops sending chunks until the client catches up."""

_NO_ORDER = Refusal("Unimplemented", "RangeStream does not support custom sort orders")
_NO_FILTERS = Refusal("Unimplemented", "RangeStream does not support revision filters")


class RangeStream(OneRequestStream):
    """The handler for RangeStream. Other calls are served between chunks."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self._running: dict[StreamId, Iterator[bytes]] = {}
        self._slow: list[StreamId] = []

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        asked = request_of(requests.Range, rpc.RangeRequest.FromString(body))
        context = self._context
        counted = requests.Range(asked.key, asked.range_end, revision=asked.revision, count_only=True)
        check_shape(asked, context.engine.options.max_operations)
        if asked.sort_order == SortOrder.DESCEND or (
            asked.sort_order == SortOrder.ASCEND and asked.sort_target != SortTarget.KEY
        ):
            raise Refused(_NO_ORDER)
        if any((asked.min_mod_revision, asked.max_mod_revision, asked.min_create_revision, asked.max_create_revision)):
            raise Refused(_NO_FILTERS)
        answer = context.engine.execute(counted, context.identify(conn, token)).answer
        assert isinstance(answer, RangeAnswer)
        self._running[stream] = self._chunks(asked, answer)
        self._step(stream)

    def cancelled(self, stream: StreamId) -> None:
        self._running.pop(stream, None)

    def resume(self) -> None:
        """Retry the streams that were paused because their clients were too slow. This is called on every tick."""
        slow, self._slow = self._slow, []
        for stream in slow:
            self._step(stream)

    def _step(self, stream: StreamId) -> None:
        chunks, context = self._running.get(stream), self._context
        if chunks is None:
            return
        if context.transport.waiting(stream) > SLOW_BYTES:
            self._slow.append(stream)
            return
        try:
            chunk = next(chunks, None)
        except (Refused, FormatError) as problem:
            del self._running[stream]
            context.transport.finish(stream, *status_of(problem))
            return
        if chunk is None:
            del self._running[stream]
            context.transport.finish(stream)
            return
        context.transport.send(stream, chunk)
        context.post(lambda: self._step(stream))

    def _chunks(self, asked: requests.Range, counted: RangeAnswer) -> Iterator[bytes]:
        header = self._context.header(counted.revision)
        at = asked.revision if asked.revision > 0 else counted.revision
        last = rpc.RangeResponse(header=header, count=counted.total)
        if asked.count_only:
            yield rpc.RangeStreamResponse(range_response=last).SerializeToString()
            return
        wanted = asked.limit if asked.limit > 0 else NO_LIMIT
        half = self._context.engine.options.max_request_bytes // 2
        sent, keys, key, is_last = 0, FIRST_KEYS, asked.key, False
        while not is_last:
            # If a sort target is given without a sort order, etcd sorts each chunk separately, so pass the target for
            # every chunk.
            limit = min(keys, wanted - sent)
            page = requests.Range(
                key, asked.range_end, limit, at, sort_target=asked.sort_target, keys_only=asked.keys_only
            )
            # If the revision has been compacted, this raises `Refused` and the stream is closed.
            answer = range_request.read_range(self._context.engine.state, page)
            sent += len(answer.items)
            key = answer.items[-1].key + b"\0" if answer.items else key
            is_last = not answer.more or sent >= wanted
            chunk = rpc.RangeResponse()
            if is_last:
                chunk, last.more, last.count = last, answer.more, sent
                if answer.more:
                    rest = requests.Range(key, asked.range_end, revision=at, count_only=True)
                    last.count += range_request.read_range(self._context.engine.state, rest).total
            chunk.kvs.extend(map(encode_pair, answer.items))
            encoded = rpc.RangeStreamResponse(range_response=chunk).SerializeToString()
            yield encoded
            keys = keys * 2 if len(encoded) < half else max(1, keys // 2) if len(encoded) > 4 * half else keys
