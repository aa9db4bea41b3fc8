"""The grpc.health.v1 service. The only known service name is "", which refers to the whole server and is always
SERVING.

    Check   request {1 service}   response {1 status}            other service names: NotFound
    Watch   request {1 service}   the same response, sent once   other service names: SERVICE_UNKNOWN
"""

from collections.abc import Mapping

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.server.calls.contract import CallId, Conn, Reply, StreamId, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.context import HandlerContext
from backstay.server.handler.service import Answer, OneRequestStream, StreamMethod
from backstay.store.request_errors import Refusal, Refused

UNKNOWN_SERVICE = Refusal("NotFound", "unknown service")

_SERVING, _SERVICE_UNKNOWN = b"\x08\x01", b"\x08\x03"


class HealthService(OneRequestStream):
    """The handlers for gRPC health checks."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self.answers: Mapping[Op, Answer] = {Op.HEALTH_CHECK: self.check}
        self.streams: Mapping[Op, StreamMethod] = {Op.HEALTH_WATCH: self}

    def check(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        if _service(body):
            raise Refused(UNKNOWN_SERVICE)
        return _SERVING

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        self._context.transport.send(stream, _SERVICE_UNKNOWN if _service(body) else _SERVING)


def _service(body: bytes) -> bytes:
    """Return the service name from a health check request. Raises `Refused` if the request is malformed."""
    try:
        names = [content for number, _, content in protowire.read_fields(body) if number == 1]
    except FormatError as problem:
        raise Refused(Refusal("Internal", f"grpc: error unmarshalling request: {problem}")) from problem
    return names[-1] if names and isinstance(names[-1], bytes) else b""
