"""Detects an unresponsive cluster within seconds.

When etcd is down, the API server still accepts requests and lets each one hang for a minute. A large list or a slow
webhook can take just as long, so a shorter timeout would not work. Instead, when a request is slow, a small read on a
separate connection determines whether the cluster is responding.
"""

import ssl
import threading
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing, suppress

from backstay import errors
from backstay.errors.suggest import advice
from backstay.kube.api_server.client import Answer, ApiServer
from backstay.kube.api_server.kubeconfig import Access

_LATE_SECONDS = 8.0
_PROBE_SECONDS = 12.0
_READS_ETCD = "/api/v1/namespaces/kube-system"
_READINESS = "/readyz?verbose"
"""The readiness endpoint, which any user can read. Its response contains one line per check."""


class _Probe(ApiServer):
    seconds = _PROBE_SECONDS
    repeats_after_timeout = False


class WatchedApiServer(ApiServer):
    """An API server client that raises `ApiUnreachable` once a probe has found the cluster unresponsive."""

    def __init__(self, access: Access, environment: Mapping[str, str]) -> None:
        super().__init__(access, environment)
        self._why_silent = ""

    def require_answer(self) -> None:
        """Raise `ApiUnreachable` unless the API server can read from its etcd."""
        self._probe()
        self._require_not_silent()

    def _exchange(
        self, method: str, path: str, content: bytes | None, headers: Mapping[str, str], context: ssl.SSLContext | None
    ) -> tuple[Answer, float]:
        """Send the request in a background thread, and abandon it if it is slow and the cluster does not respond to a probe."""
        self._require_not_silent()
        exchange = super()._exchange
        outcome: Future[tuple[Answer, float]] = Future()

        def send() -> None:
            try:
                outcome.set_result(exchange(method, path, content, headers, context))
            except Exception as problem:
                outcome.set_exception(problem)

        sender = threading.Thread(target=send, daemon=True)
        sender.start()
        sender.join(_LATE_SECONDS)
        while not outcome.done():
            # If the connection is refused, the pending request reports the error itself.
            with suppress(errors.BackstayError):
                self._probe()
            if not outcome.done():
                self._require_not_silent()
            sender.join(_LATE_SECONDS)
        return outcome.result()

    def _probe(self) -> None:
        if self._why_silent:
            return
        with closing(_Probe(self.access, login=self._login)) as probe:
            try:
                answer = probe.call("GET", _READS_ETCD)
                if answer.status == 403 and "[-]etcd " in probe.call("GET", _READINESS).text:
                    self._why_silent = "the API server cannot reach etcd"
                elif answer.status >= 500:
                    self._why_silent = f"the API server cannot read a namespace: {answer.message}"
            except errors.ApiUnreachable as failure:
                if not isinstance(failure.__cause__, TimeoutError):
                    raise
                self._why_silent = (
                    f"the API server did not respond to a small read request within {_PROBE_SECONDS:.0f} seconds"
                )

    def _require_not_silent(self) -> None:
        if self._why_silent:
            raise errors.ApiUnreachable(
                "the cluster is not responding",
                where=f"{self.access.server}, context {self.access.context}",
                why=self._why_silent,
                next_step=advice("etcd may be down; run `sudo backstay doctor` on a control-plane node"),
            )
