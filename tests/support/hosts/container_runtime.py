"""A mock container runtime for a simulated host: a gRPC server that imitates the image service of containerd's CRI plugin."""

import json
import os
import tempfile
from collections.abc import Iterable, Iterator
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path

import grpc

from backstay.formats.protowire import bytes_field, int_field, read_fields
from backstay.host.image_names import full_name

SOCKET = "run/containerd/containerd.sock"
PAUSE = "registry.k8s.io/pause:3.10"


class Runtime(grpc.GenericRpcHandler):
    """A mock CRI service that reports `images` as present and `pause` as the pod sandbox image. If `pause` is empty, it
    does not report a sandbox image, which matches containerd 2.
    """

    def __init__(self, images: Iterable[str], pause: str) -> None:
        self.images, self.pause, self.is_ready = set(images), pause, True

    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[bytes, bytes]:
        method = call.method.rpartition("/")[2]
        return grpc.unary_unary_rpc_method_handler(lambda request, _: self._answer(method, request))

    def _answer(self, method: str, request: bytes) -> bytes:
        if method == "Version":
            return bytes_field(2, b"containerd")
        if method == "Status":
            ready = bytes_field(1, b"RuntimeReady") + (int_field(2, 1) if self.is_ready else b"")
            conditions = bytes_field(1, ready) + bytes_field(1, bytes_field(1, b"NetworkReady"))
            settings = json.dumps({"sandboxImage": self.pause} if self.pause else {}).encode()
            verbose = bytes_field(2, bytes_field(1, b"config") + bytes_field(2, settings)) if request else b""
            return bytes_field(1, conditions) + verbose
        if method == "ImageFsInfo":
            return bytes_field(1, bytes_field(2, bytes_field(1, b"/var/lib/containerd")))
        names = set(map(full_name, self.images))
        if method == "ImageStatus":
            names &= {full_name(_first(_first(request)).decode())}
        return b"".join(bytes_field(1, bytes_field(2, name.encode())) for name in sorted(names))


def _first(message: bytes) -> bytes:
    return next(value for _, _, value in read_fields(message) if isinstance(value, bytes))


@contextmanager
def serving(root: Path, images: Iterable[str], pause: str = PAUSE, socket: str = SOCKET) -> Iterator[Runtime]:
    """Run a mock container runtime on `socket` under `root`, and remove the socket on exit."""
    runtime, path = Runtime(images, pause), root / socket
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as short, futures.ThreadPoolExecutor(2) as pool:
        os.symlink(path.parent, f"{short}/run")  # Unix socket paths are limited to 107 bytes.
        server = grpc.server(pool, handlers=(runtime,))
        server.add_insecure_port(f"unix://{short}/run/{path.name}")
        server.start()
        try:
            yield runtime
        finally:
            server.stop(None).wait()
            path.unlink(missing_ok=True)
