"""State and helpers shared by all services: the engine, the transport, authentication, response headers and the WAL
entries of the current batch.
"""

from collections.abc import Callable
from typing import Final

from backstay.errors import FormatError
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import protowire
from backstay.formats.membership import parse_object, read_text
from backstay.formats.requests import Message
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId, Conn, Reply, Status, Token, Transport
from backstay.server.handler.host_interface import Hosting, ServedMember
from backstay.server.handler.service import Answer
from backstay.server.identity import MemberIdentity
from backstay.store.apply.permissions import Login
from backstay.store.engine import Engine, RequestResult
from backstay.store.engine.engine import NOBODY
from backstay.store.engine.validation import check_shape
from backstay.store.read_view import ReadBudget
from backstay.store.request_errors import Refused

VERSION: Final = "3.7.3"
"""The etcd version that backstay emulates and reports to clients."""
MESSAGE_ALLOWANCE: Final = 512 << 10
"""The number of bytes by which a gRPC message may exceed the maximum request size."""

_BEARER = b"Bearer "


class HandlerContext:
    """The state shared by a server's gRPC services. `entries` collects the WAL entries produced by the current batch,
    tick or posted callback.
    """

    def __init__(self, engine: Engine, hosting: Hosting, member: ServedMember, term: int) -> None:
        self.engine = engine
        self.hosting = hosting
        self.member = member
        options = engine.options
        self.answerer = MemberIdentity(options.cluster_id, options.member_id, term)
        self.entries: list[bytes] = []
        self._transport: Transport | None = None
        fixed = (protowire.int_field(1, options.cluster_id), protowire.int_field(2, options.member_id))
        self.header_frame = b"".join(fixed) + b"\x18", protowire.int_field(4, term)
        """The encoded response header, split into the bytes before and after the revision."""

    @property
    def transport(self) -> Transport:
        assert self._transport is not None, "the handler has no transport yet"
        return self._transport

    def attach(self, transport: Transport) -> None:
        """Set the transport. This must be called before the first batch is handled."""
        self._transport = transport

    def identify(self, conn: Conn, token: Token, body: Message | None = None) -> Login:
        """Return the user who made a call, or raise `Refused` if the token is invalid. As in etcd, a validation error
        in `body` takes precedence over a token error.
        """
        if not self.engine.state.access.enabled:
            return NOBODY
        if token is None:
            return self.engine.identify(None, self.transport.peer(conn).common_name)
        try:
            return self.engine.identify(token.removeprefix(_BEARER).decode("latin-1"))
        except Refused:
            if body is not None:
                check_shape(body, self.engine.options.max_operations)
            raise

    def execute(
        self, body: Message, identity: Login = NOBODY, encoded: bytes | None = None, budget: ReadBudget | None = None
    ) -> RequestResult:
        """Execute a request with `Engine.execute` and append its WAL entry to `entries`. Raises `Refused` if the
        request is rejected.
        """
        try:
            outcome = self.engine.execute(body, identity, encoded, budget)
        except Refused:
            self.note_raised()
            raise
        if outcome.entry is not None:
            self.entries.append(outcome.entry)
        return outcome

    def note_raised(self) -> None:
        """Collect the WAL entries that the engine generated itself (see `Engine.take_raised`). Call this after a
        rejected request, which may have activated an alarm, and after a keep-alive, which may have updated a lease.
        """
        self.entries += self.engine.take_raised()

    @property
    def downgrade_target(self) -> str:
        """The target version of the downgrade in progress, such as `3.6.0`, or an empty string. It does not affect the
        file formats that backstay writes.
        """
        try:
            found = parse_object(self.engine.state.cluster.downgrade or b"{}", "downgrade")
            return read_text(found.get("target-version"), "target-version") if found.get("enabled") is True else ""
        except FormatError:
            return ""  # Treat an unreadable value as no downgrade.

    def take_entries(self) -> list[bytes]:
        """Return and clear the pending WAL entries. Raises `SourceChanged` if the backup file being served has been
        modified, so that no response is sent.
        """
        self.hosting.require_unchanged()
        entries, self.entries = self.entries, []
        return entries

    def header(self, revision: int | None = None) -> rpc.ResponseHeader:
        """Build a response header for `revision`, which defaults to the current revision."""
        cluster, member, term = self.answerer
        at = self.engine.state.revision if revision is None else revision
        return rpc.ResponseHeader(cluster_id=cluster, member_id=member, revision=at, raft_term=term)

    def header_bytes(self, revision: int) -> bytes:
        """Return the encoded response header for `revision`."""
        start, end = self.header_frame
        if not revision:  # Protobuf omits fields whose value is zero.
            return start[:-1] + end
        return b"".join((start, protowire.varint(revision), end))

    def post(self, wake: Callable[[], None]) -> None:
        """Run `wake` on the event loop thread, and write the entries that it produces to the journal."""

        def journalled() -> list[bytes]:
            wake()
            return self.take_entries()

        self.transport.post(journalled)


class Caller:
    """The authenticated client of a long-running call. Users and roles may change during the call, so `login`
    authenticates the client again when necessary. The constructor and `login` raise `Refused` if authentication fails.
    """

    def __init__(self, context: HandlerContext, conn: Conn, token: Token) -> None:
        self._context, self._conn, self._token = context, conn, token
        self._login = context.identify(conn, token)

    def login(self) -> Login:
        """Return the authenticated user, revalidating the token if users or roles have changed since the last check."""
        if self._login.auth_revision != self._context.engine.state.access.revision:
            self._login = self._context.identify(self._conn, self._token)
        return self._login


def status_of(problem: Refused | FormatError) -> Status:
    """Convert an exception to a gRPC status."""
    if isinstance(problem, Refused):
        return status_codes.status_of(problem.refusal)
    return status_codes.CODES["DataLoss"], f"backstay: the database is corrupt: {problem}"


def unknown(answer: Answer) -> Answer:
    """Wrap a handler so that rejected requests return the status code Unknown.

    This matches etcd, whose Lock and Election services are built on etcd's own client.
    """

    def answered(conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        try:
            return answer(conn, token, body, call)
        except Refused as refused:
            return status_codes.UNKNOWN, refused.refusal.text

    return answered
