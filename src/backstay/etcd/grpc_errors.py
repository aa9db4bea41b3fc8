"""Convert a failed gRPC call to a backstay error, based on its status code and etcd's error message.

Like etcd's own clients, this module matches the message first, because messages are stable across releases and several
errors share the code `UNKNOWN`. The status code is used only for unrecognised messages. The error's `why` field
contains etcd's message verbatim.
"""

from enum import IntEnum

from backstay import errors
from backstay.etcd.connection_options import Endpoint


class StatusCode(IntEnum):
    """gRPC's status codes."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


_TOKEN_REFUSALS = (
    "invalid auth token",
    "revision of auth store is old",
    "user name is empty",
    "auth: revision in header is old",
)
"""etcd error messages after which the client retries with a new auth token, as etcd's own client does."""

MOST_LOGINS = 3
"""The limit on consecutive retries with a new auth token. A new token can also be rejected if it is short-lived or if
users and roles are being changed.
"""

NO_LEADER = "etcdserver: no leader"
_NOT_PROPOSED = (NO_LEADER, "raft proposal dropped", "etcdserver: rpc not supported for learner")
"""Error messages that etcd returns before a request reaches the Raft log, which means that the request had no effect."""
_ABANDONED = "context canceled"
"""The error message for in-flight requests that a member abandons when it shuts down. These requests may still be applied."""

_KIND_BY_TEXT: tuple[tuple[str, type[errors.BackstayError]], ...] = (
    ("required revision has been compacted", errors.RevisionCompacted),
    ("required revision is a future revision", errors.RevisionFuture),
    ("permission denied", errors.PermissionDenied),
    ("authentication failed", errors.AuthenticationFailed),
    *((text, errors.AuthenticationFailed) for text in _TOKEN_REFUSALS),
    ("etcdserver: request timed out", errors.DeadlineExceeded),
    ("context deadline exceeded", errors.DeadlineExceeded),
)

_TLS_SIGNS = ("handshake", "certificate", "wrong_version_number", "wrong version number", "ssl", "tls")


class CallFailed(Exception):
    """A gRPC call failed. `text` is etcd's error message, or the client's description of a connection failure.

    If `is_unsent` is true, the server is guaranteed not to have processed the call.
    """

    def __init__(self, code: StatusCode, text: str, *, is_unsent: bool = False) -> None:
        super().__init__(text)
        self.code = StatusCode.UNAVAILABLE if text in (*_NOT_PROPOSED, _ABANDONED) else code
        self.text = text
        self.is_unsent = is_unsent or text in _NOT_PROPOSED

    @property
    def is_about_member(self) -> bool:
        """Whether the failure was caused by the member rather than the request, so that another member might succeed."""
        return self.code in (StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED) or "deadline exceeded" in self.text

    @property
    def is_about_connection(self) -> bool:
        """Whether the connection failed, as opposed to etcd returning an error."""
        return self.code is StatusCode.UNAVAILABLE and not _is_from_etcd(self.text)

    @property
    def is_worth_resuming(self) -> bool:
        """Whether a broken stream should be reopened. etcd's own client does this for the same two status codes."""
        return self.code in (StatusCode.UNAVAILABLE, StatusCode.INTERNAL)

    @property
    def wants_new_token(self) -> bool:
        """Whether retrying with a new auth token might succeed."""
        return any(refusal in self.text for refusal in _TOKEN_REFUSALS)


def _is_from_etcd(text: str) -> bool:
    return text.startswith(("etcdserver:", "auth:", "raft", "mvcc:", "context deadline exceeded"))


def translate(problem: CallFailed, endpoint: Endpoint, *, doing: str = "the request") -> errors.BackstayError:
    """Return the backstay error for `problem`. `doing` names the call in the message, for example `KV/Range`."""
    return translate_text(problem.code, problem.text, endpoint, doing=doing)


def translate_text(
    code: StatusCode, text: str, endpoint: Endpoint, *, doing: str = "the request"
) -> errors.BackstayError:
    """Like `translate`, but for a status code and message that are not wrapped in `CallFailed`, such as a watch
    cancellation reason.
    """
    where = str(endpoint)
    doing = f"the request {doing}" if "/" in doing else doing
    for fragment, kind in _KIND_BY_TEXT:
        if fragment in text:
            return kind(_what(kind, doing), where=where, why=text, next_step=_step(text))
    if code is StatusCode.DEADLINE_EXCEEDED:
        return errors.DeadlineExceeded(f"timed out waiting for etcd to complete {doing}", where=where, why=text)
    if code is StatusCode.UNAVAILABLE:
        if _is_from_etcd(text):
            return errors.ClusterUnavailable(f"etcd cannot serve {doing} at the moment", where=where, why=text)
        lowered = text.lower()
        if endpoint.is_tls and any(sign in lowered for sign in _TLS_SIGNS):
            return errors.EndpointTls(f"the TLS connection to {endpoint} failed", where=where, why=text)
        return errors.EndpointUnreachable(f"cannot connect to {endpoint}", where=where, why=text)
    if code is StatusCode.PERMISSION_DENIED:
        return errors.PermissionDenied(_what(errors.PermissionDenied, doing), where=where, why=text)
    if code is StatusCode.UNAUTHENTICATED:
        return errors.AuthenticationFailed(_what(errors.AuthenticationFailed, doing), where=where, why=text)
    return errors.RequestRefused(f"etcd rejected {doing}", where=where, why=text or code.name, next_step=_step(text))


def _what(kind: type[errors.BackstayError], doing: str) -> str:
    return {
        errors.RevisionCompacted: f"{doing} requires a revision that has already been compacted",
        errors.RevisionFuture: f"{doing} requires a revision that does not exist yet",
        errors.PermissionDenied: f"etcd denied permission for {doing}",
        errors.AuthenticationFailed: f"etcd rejected the user name, password or token for {doing}",
        errors.DeadlineExceeded: f"timed out waiting for etcd to complete {doing}",
    }[kind]


def _step(text: str) -> str:
    """Return a specific remedy for the etcd error message `text`, or an empty string to use the default remedy."""
    if "user name is empty" in text:
        return "etcd has authentication enabled; specify --user and --password"
    if "user name not found" in text:
        return (
            "specify an existing user with --user and --password; without --user, etcd uses the common name (CN) of "
            "the client certificate"
        )
    if text.startswith("unknown method"):
        return "this version of etcd does not support the request; connect to a member that runs a newer version"
    if "database space exceeded" in text:
        return (
            "the database has reached its space quota; compact and defragment etcd, then run `backstay ctl alarm "
            "disarm`. If you need to keep all the data, increase --quota-backend-bytes for etcd"
        )
    if "corrupt cluster" in text:
        return "a member's data is corrupt; run `sudo backstay doctor` to identify the member"
    return ""
