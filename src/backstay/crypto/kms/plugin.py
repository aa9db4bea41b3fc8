"""Call a Kubernetes KMS plugin over its Unix socket.

    call("unix:///run/kms.sock", "/v2.KeyManagementService/Decrypt", request) -> response

Requests and responses are serialised protobuf messages, which the caller encodes and decodes.
"""

from urllib.parse import urlsplit

import grpc

from backstay import errors

# By default, all gRPC channels in a process share connections, so a new channel could inherit the failure of an earlier
# one.
_OWN_CONNECTION = (("grpc.use_local_subchannel_pool", 1),)


def call(endpoint: str, method: str, request: bytes, timeout_seconds: float) -> bytes:
    """Call a KMS plugin method and return the response, or raise `KmsPluginFailed`. Each call opens a new connection."""
    try:
        with grpc.insecure_channel(_target(endpoint), _OWN_CONNECTION) as channel:
            unary: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(method)
            return unary(request, timeout=timeout_seconds)
    except grpc.RpcError as problem:
        details = getattr(problem, "details", None)  # `RpcError` does not declare the `details` method.
        why = str(details() if callable(details) else problem)
        raise errors.KmsPluginFailed(
            "the API server's KMS plugin failed to decrypt a key", where=endpoint, why=why
        ) from problem  # fmt: skip


def _target(endpoint: str) -> str:
    """Convert a KMS endpoint to a gRPC target. Like the API server, this accepts `unix:/run/kms.sock`, and `/@name` for
    an abstract socket.
    """
    path = urlsplit(endpoint).path
    return f"unix-abstract:{path[2:]}" if path.startswith("/@") else f"unix:{path}"
