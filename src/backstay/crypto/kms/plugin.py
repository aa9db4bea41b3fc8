"""Calls to a key-management plugin on its Unix socket.

    call("unix:///run/kms.sock", "/v2.KeyManagementService/Decrypt", request) -> response

Requests and responses are protobuf bytes, which the caller encodes and decodes.
"""

from urllib.parse import urlsplit

import grpc

from backstay import errors

# By default, all channels of a process share their connections. A new channel would then repeat the error of an earlier one.
_OWN_CONNECTION = (("grpc.use_local_subchannel_pool", 1),)


def call(endpoint: str, method: str, request: bytes, timeout_seconds: float) -> bytes:
    """The answer of the plugin. Each call opens a connection, because calls are rare. Raises `KmsPluginFailed`."""
    try:
        with grpc.insecure_channel(_target(endpoint), _OWN_CONNECTION) as channel:
            unary: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(method)
            return unary(request, timeout=timeout_seconds)
    except grpc.RpcError as problem:
        details = getattr(problem, "details", None)  # the class `RpcError` does not declare this method
        why = str(details() if callable(details) else problem)
        raise errors.KmsPluginFailed(
            "the API server's KMS plugin failed to decrypt a key", where=endpoint, why=why
        ) from problem  # fmt: skip


def _target(endpoint: str) -> str:
    """The address of the socket for gRPC. An API server also accepts `unix:/run/kms.sock`, and `/@name` for an abstract socket."""
    path = urlsplit(endpoint).path
    return f"unix-abstract:{path[2:]}" if path.startswith("/@") else f"unix:{path}"
