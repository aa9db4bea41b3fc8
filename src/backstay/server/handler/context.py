"""What all services share: the engine, the transport, logins, response headers, and the log entries of the current batch."""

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
"""The version that clients see: backstay behaves like this release of etcd."""
MESSAGE_ALLOWANCE: Final = 512 << 10
"""A message may be larger than the largest request by this many bytes."""

_BEARER = b"Bearer "


class HandlerContext:
    """The context of one store. `entries` has the log entries of the current batch, tick or posted function."""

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
        """The encoded header, in two parts: the revision belongs between them."""

    @property
    def transport(self) -> Transport:
        """The attached transport."""
        assert self._transport is not None, "the handler has no transport yet"
        return self._transport

    def attach(self, transport: Transport) -> None:
        """Set the transport. Call this before the first batch."""
        self._transport = transport

    def identify(self, conn: Conn, token: Token, body: Message | None = None) -> Login:
        """The user of a call. Raises `Refused` for an invalid token. As in etcd, the error of an invalid `body` has priority."""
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
        """Execute a request, and add its log entry to `entries`. See `Engine.execute`. Raises `Refused`."""
        try:
            outcome = self.engine.execute(body, identity, encoded, budget)
        except Refused:
            self.note_raised()
            raise
        if outcome.entry is not None:
            self.entries.append(outcome.entry)
        return outcome

    def note_raised(self) -> None:
        """Add the log entries that the engine made itself (`Engine.take_raised`). Call this after a refusal or a keep-alive."""
        self.entries += self.engine.take_raised()

    @property
    def downgrade_target(self) -> str:
        """The target of a running downgrade, such as `3.6.0`, or empty. It does not affect how backstay writes its files."""
        try:
            found = parse_object(self.engine.state.cluster.downgrade or b"{}", "downgrade")
            return read_text(found.get("target-version"), "target-version") if found.get("enabled") is True else ""
        except FormatError:
            return ""  # an unreadable value counts as no downgrade

    def take_entries(self) -> list[bytes]:
        """Return and clear `entries`. Raises `SourceChanged` if a served backup file has changed, so that no answer is sent."""
        self.hosting.require_unchanged()
        entries, self.entries = self.entries, []
        return entries

    def header(self, revision: int | None = None) -> rpc.ResponseHeader:
        """The header of a response at `revision`, by default the newest revision."""
        cluster, member, term = self.answerer
        at = self.engine.state.revision if revision is None else revision
        return rpc.ResponseHeader(cluster_id=cluster, member_id=member, revision=at, raft_term=term)

    def header_bytes(self, revision: int) -> bytes:
        """The header of a response at `revision`, encoded."""
        start, end = self.header_frame
        if not revision:  # protobuf omits zeros
            return start[:-1] + end
        return b"".join((start, protowire.varint(revision), end))

    def post(self, wake: Callable[[], None]) -> None:
        """Run `wake` on the store's thread, and journal the entries that it adds."""

        def journalled() -> list[bytes]:
            wake()
            return self.take_entries()

        self.transport.post(journalled)


class Caller:
    """The client of a call that waits, while users and roles may change. Creating it and `login` raise `Refused`."""

    def __init__(self, context: HandlerContext, conn: Conn, token: Token) -> None:
        self._context, self._conn, self._token = context, conn, token
        self._login = context.identify(conn, token)

    def login(self) -> Login:
        """The user for the call's next step. After a change of users or roles, the token is checked again."""
        if self._login.auth_revision != self._context.engine.state.access.revision:
            self._login = self._context.identify(self._conn, self._token)
        return self._login


def status_of(problem: Refused | FormatError) -> Status:
    """The gRPC status for an error."""
    if isinstance(problem, Refused):
        return status_codes.status_of(problem.refusal)
    return status_codes.CODES["DataLoss"], f"backstay: the database is corrupt: {problem}"


def unknown(answer: Answer) -> Answer:
    """Replace the code of every refusal by Unknown. Lock and Election do this in etcd, because they call etcd's own client."""

    def answered(conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        try:
            return answer(conn, token, body, call)
        except Refused as refused:
            return status_codes.UNKNOWN, refused.refusal.text

    return answered
