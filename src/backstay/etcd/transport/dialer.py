"""Connect to an endpoint with the user's credentials and diagnose any failure. Used by both the synchronous and
asynchronous clients.
"""

from typing import NamedTuple

from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.http2.session import Session
from backstay.etcd.transport.handshake import NoGreeting, open_wire
from backstay.etcd.transport.tls_socket import Wire
from backstay.runtime.clock import Clock
lazy from backstay.etcd.transport import client_tls, diagnosis


class Dialed(NamedTuple):
    """An established HTTP/2 connection. `authority` is the value of the `:authority` request header."""

    wire: Wire
    session: Session
    authority: str


def dial(endpoint: Endpoint, options: ConnectionOptions, clock: Clock, *, waits: bool) -> Dialed:
    """Connect to `endpoint` within the dial timeout. If `waits` is set, retry failed attempts until the timeout
    expires, except after a TLS or DNS error.

    Raises `EndpointUnreachable`, `EndpointTls`, `CredentialsUnreadable` or `CredentialsInvalid`.
    """
    credentials, seconds = options.credentials, options.dial_timeout_seconds
    context = client_tls.context_of(credentials, clock) if endpoint.is_tls else None
    name = client_tls.server_name(endpoint, credentials)
    try:
        wire, session = open_wire(endpoint, context, name, seconds, waits=waits)
    except (OSError, NoGreeting) as problem:
        raise diagnosis.explain(endpoint, credentials, problem, clock) from problem
    return Dialed(wire, session, "localhost" if endpoint.is_unix else endpoint.address)
