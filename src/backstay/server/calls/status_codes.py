"""gRPC status codes by number and name, and the statuses that a server sends without asking the store."""

from typing import Final

from backstay.server.calls.contract import Status
from backstay.store.request_errors import Refusal

NAMES: Final = (
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
)
"""The names of the codes, as in `Refusal.code`. The position of a name is the number of its code."""

CODES: Final = {name: number for number, name in enumerate(NAMES)}

OK: Final = 0
CANCELLED: Final = 1
UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
RESOURCE_EXHAUSTED: Final = 8
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13
UNAVAILABLE: Final = 14

TOO_MANY_REQUESTS: Final[Status] = (UNKNOWN, "etcdserver: too many requests")
"""etcd's source declares ResourceExhausted, but etcd sends Unknown. Clients of etcd compare the text."""
UNDECODABLE: Final[Status] = (
    INTERNAL,
    "grpc: error unmarshalling request: proto:\u00a0cannot parse invalid wire-format data",
)
"""The message of etcd's protobuf library, which contains a no-break space."""
SERVER_STOPPED: Final[Status] = (UNAVAILABLE, "etcdserver: server stopped")


def status_of(refusal: Refusal) -> Status:
    """A refusal of the store as a status."""
    return CODES[refusal.code], refusal.text
