"""A client that does not decode its answers, so that a large one costs little processor time."""

import queue
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import grpc
from google.protobuf.message import Message

from backstay.etcd.pb import rpc_pb2 as rpc

_SECONDS = 150
_OPTIONS = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]


class RawClient:
    """One connection. Methods are named like `KV/Range`."""

    def __init__(self, endpoint: str) -> None:
        self._channel: Any = grpc.insecure_channel(endpoint.removeprefix("http://"), _OPTIONS)

    def close(self) -> None:
        self._channel.close()

    def call(self, method: str, request: Message) -> bytes:
        answer: bytes = self._channel.unary_unary(f"/etcdserverpb.{method}")(request.SerializeToString(), _SECONDS)
        return answer

    def call_all(self, method: str, requests: Iterable[Message], *, at_a_time: int) -> None:
        stub = self._channel.unary_unary(f"/etcdserverpb.{method}")
        running: deque[Any] = deque()
        for request in requests:
            running.append(stub.future(request.SerializeToString(), _SECONDS))
            if len(running) == at_a_time:
                running.popleft().result()
        for call in running:
            call.result()

    def count(self, key: bytes, range_end: bytes = b"") -> rpc.RangeResponse:
        request = rpc.RangeRequest(key=key, range_end=range_end, count_only=True)
        return rpc.RangeResponse.FromString(self.call("KV/Range", request))

    def download(self, method: str) -> int:
        """The size of all answers to an empty request."""
        return sum(map(len, self._channel.unary_stream(f"/etcdserverpb.{method}")(b"", _SECONDS)))

    @contextmanager
    def stream(self, method: str) -> Iterator[tuple[Callable[[Message], None], Iterator[bytes]]]:
        """A function that sends a request, and the answers."""
        requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        answers = self._channel.stream_stream(f"/etcdserverpb.{method}")(iter(requests.get, None), _SECONDS)
        try:
            yield lambda request: requests.put(request.SerializeToString()), answers
        finally:
            requests.put(None)
            answers.cancel()
