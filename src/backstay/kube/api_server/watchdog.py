"""Notices within seconds that a cluster does not answer.

Without its etcd, an API server still accepts requests, and lets each one wait for a minute. A large list or a slow webhook may
take as long. So a late request is not given up by the clock: a small read on another connection shows which case it is.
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
"""Every user may read it. Its answer has a line for each check."""


class _Probe(ApiServer):
    seconds = _PROBE_SECONDS
    repeats_after_timeout = False


class WatchedApiServer(ApiServer):
    """An API server whose requests all raise `ApiUnreachable`, once the cluster has not answered a probe."""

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
        """Send the request in another thread, and abandon it if it is late and the cluster does not respond to a probe."""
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
            with suppress(errors.BackstayError):  # the late request reports a refused connection itself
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
