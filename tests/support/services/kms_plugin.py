"""A KMS plugin for API servers and for encrypted stores: it wraps a key by reversing its bytes."""

from collections.abc import Iterator
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path

import grpc

from backstay.formats import protowire


class Plugin(grpc.GenericRpcHandler):
    """Notes which methods were called. `key_id` names the key that it uses now."""

    def __init__(self, endpoint: str) -> None:
        self.provider = f"kms: {{apiVersion: v2, name: cloud, endpoint: '{endpoint}'}}"
        """Its entry in an EncryptionConfiguration."""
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
    """A plugin that listens at `socket`."""
    endpoint = f"unix://{socket}"
    made = Plugin(endpoint)
    server = grpc.server(futures.ThreadPoolExecutor(2), handlers=(made,))
    server.add_insecure_port(endpoint)
    server.start()
    try:
        yield made
    finally:
        server.stop(None).wait()
