"""A client for the KMS plugin protocols v1 and v2. Encrypt is only called for the embedded server, and only with v2.

The table shows the request and response fields of each method, with their protobuf field numbers:

    v2   /v2.KeyManagementService/Status         {} -> {1 version, 2 healthz, 3 key_id}
    v2   /v2.KeyManagementService/Encrypt        {1 plaintext, 2 uid} -> {1 ciphertext, 2 key_id, 3 annotations}
    v2   /v2.KeyManagementService/Decrypt        {1 ciphertext, 2 uid, 3 key_id, 4 annotations} -> {1 plaintext}
    v1   /v1beta1.KeyManagementService/Decrypt   {1 version, 2 cipher} -> {1 plain}
"""

from backstay import errors
from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.kube.encryption.kms import Unwrap, Wrapped, read_annotation
lazy from backstay.crypto.kms.plugin import call

_METHODS = {"v1": "/v1beta1.KeyManagementService/Decrypt", "v2": "/v2.KeyManagementService/Decrypt"}
_V1 = b"v1beta1"
_REQUEST_NAME = b"backstay"


def plugin_at(endpoint: str, version: str) -> Unwrap:
    """Return a function that unwraps keys using the plugin at `endpoint`, such as `unix:///run/kms.sock`. It does not
    connect until it is called.
    """

    def unwrap(wrapped: Wrapped) -> bytes:
        return _plain(call(endpoint, _METHODS[version], _request(wrapped, version), wrapped.timeout_seconds), endpoint)

    return unwrap


def key_id_at(endpoint: str, timeout_seconds: float) -> str:
    """Return the ID of the plugin's current key encryption key. Raises `KmsPluginFailed`."""
    key_id = b""
    for number, content in _fields(call(endpoint, "/v2.KeyManagementService/Status", b"", timeout_seconds), endpoint):
        if number == 3:
            key_id = content
    return key_id.decode("utf-8", "replace")


def wrap_at(endpoint: str, plain: bytes, timeout_seconds: float) -> Wrapped:
    """Wrap the key or seed `plain` using the plugin. Raises `KmsPluginFailed`."""
    request = protowire.bytes_field(1, plain) + protowire.bytes_field(2, _REQUEST_NAME)
    source, key_id, annotations = b"", b"", list[tuple[str, bytes]]()
    for number, content in _fields(
        call(endpoint, "/v2.KeyManagementService/Encrypt", request, timeout_seconds), endpoint
    ):
        if number == 1:
            source = content
        elif number == 2:
            key_id = content
        elif number == 3:
            annotations.append(read_annotation(content))
    return Wrapped(source, key_id.decode("utf-8", "replace"), tuple(annotations))


def _request(wrapped: Wrapped, version: str) -> bytes:
    if version == "v1":
        return protowire.bytes_field(1, _V1) + protowire.bytes_field(2, wrapped.source)
    parts = [
        protowire.bytes_field(1, wrapped.source),
        protowire.bytes_field(2, _REQUEST_NAME),
        protowire.optional_bytes(3, wrapped.key_id.encode()),
    ]
    for name, value in wrapped.annotations:
        parts.append(
            protowire.bytes_field(4, protowire.bytes_field(1, name.encode()) + protowire.bytes_field(2, value))
        )
    return b"".join(parts)


def _plain(response: bytes, endpoint: str) -> bytes:
    return next((content for number, content in _fields(response, endpoint) if number == 1), b"")


def _fields(response: bytes, endpoint: str) -> list[tuple[int, bytes]]:
    try:
        return [(number, value) for number, _, value in protowire.read_fields(response) if isinstance(value, bytes)]
    except FormatError as problem:
        raise errors.KmsPluginFailed(
            "the key management (KMS) plugin returned a malformed response",
            where=endpoint,
            next_step="check that this socket belongs to a KMS plugin, and check the plugin's logs",
        ) from problem
