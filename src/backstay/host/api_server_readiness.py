"""Asks the API server of this machine whether it is ready: over loopback, or at its --bind-address.

recover and doctor use this module. The request has no credentials: on a kubeadm cluster /readyz answers everyone, and
401 or 403 also show that the server runs.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping

from backstay.https.connection import HTTP_FAILURES, http_connection, send_once

DEFAULT_PORT = 6443
LOOPBACK = "127.0.0.1"
_EVERYWHERE = ("", "0.0.0.0", "::")
ANSWER_SECONDS = 2.0


def address_of(flags: Mapping[str, str]) -> str:
    """The address at which an API server with these flags can be reached from its own machine."""
    bound = flags.get("bind-address", "")
    return LOOPBACK if bound in _EVERYWHERE else bound


def readiness(port: int, address: str = LOOPBACK, seconds: float = ANSWER_SECONDS) -> int | None:
    """The HTTP status of /readyz at an address of this machine; None if there is no answer in time."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # this checks only whether the server runs, not its identity
    connection = http_connection(address, port, timeout=seconds, tls=context)
    try:
        return send_once(connection, "GET", "/readyz", limit=0).status
    except HTTP_FAILURES:
        return None
