"""A mock KMS plugin for API servers and the embedded server. It wraps a key by reversing its bytes."""

from collections.abc import Iterator
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path

import grpc

from backstay.formats import protowire


class Plugin(grpc.GenericRpcHandler):
    """A mock KMS v2 plugin that records which methods were called. `key_id` is the ID of its current key."""

    def __init__(self, endpoint: str) -> None:
        self.provider = f"kms: {{apiVersion: v2, name: cloud, endpoint: '{endpoint}'}}"
        """The plugin's provider entry for an EncryptionConfiguration."""
        self.key_id = b"one"
        self.asked: list[str] = []

    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[bytes, bytes]:
        def answer(request: bytes, _: grpc.ServicerContext) -> bytes:
            method = call.method.rpartition("/")[2]
            self.asked.append(method)
            if method == "Status":
                texts = (b"v2", b"ok", self.key_id)
                return b"".join(protowire.bytes_field(number, text) for number, text in enumerate(texts, 1))
            fields = {number: each for number, _, each in protowire.read_fields(request) if isinstance(each, bytes)}
            turned = protowire.bytes_field(1, fields[1][::-1])
            return turned + protowire.bytes_field(2, self.key_id) if method == "Encrypt" else turned

        return grpc.unary_unary_rpc_method_handler(answer)


@contextmanager
def running_plugin(socket: Path) -> Iterator[Plugin]:
    """Run a mock KMS plugin on the Unix socket `socket` for the duration of the block."""
    endpoint = f"unix://{socket}"
    made = Plugin(endpoint)
    server = grpc.server(futures.ThreadPoolExecutor(2), handlers=(made,))
    server.add_insecure_port(endpoint)
    server.start()
    try:
        yield made
    finally:
        server.stop(None).wait()
