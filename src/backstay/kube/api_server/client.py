"""Sends requests to a Kubernetes API server over a connection pool.

Requests are retried if the connection fails or the server is overloaded.

A create request may be retried even though it succeeded, if its response was lost. The caller then receives 409
AlreadyExists and must recognise the object as its own.
"""

import json
import os
import re
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote

from backstay import errors
from backstay.https.connection import HTTP_FAILURES
from backstay.https.pools import Pool
from backstay.kube.api_server.credentials import Login
from backstay.kube.api_server.kubeconfig import Access
from backstay.kube.values import JsonObject
from backstay.runtime.closeable import Closing

MERGE_PATCH = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
_JSON = "application/json"
ONLY_METADATA = f"{_JSON};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,{_JSON}"
_TRIES = 5
_PAUSE_SECONDS = 0.2
_LONGEST_PAUSE_SECONDS = 10.0
_PAGE_OBJECTS = 500
_ESCAPED_BY_GO = re.compile("[<>&\u2028\u2029\ud800-\udfff]")


class TypeUnavailable(errors.ApiUnreachable):
    """The API server is running but returned an error for a request. `why` contains the server's message.

    The failure may be limited to one resource type, for example because its conversion webhook or aggregated API server
    is unavailable.
    """


class Answer(NamedTuple):
    """A response from the API server. `body` is an object, a list of objects, or a `Status` that describes an error.

    `text` contains the body of a non-JSON response, such as a log.
    """

    status: int
    body: JsonObject
    text: str = ""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    @property
    def message(self) -> str:
        """The server's error message."""
        return str(self.body.get("message") or f"status {self.status}")

    @property
    def reason(self) -> str:
        """The server's machine-readable reason for an error, such as `AlreadyExists`."""
        return str(self.body.get("reason") or "")


class ApiServer(Closing):
    """A thread-safe client for a Kubernetes API server. Its methods may raise `ApiUnreachable` or `ApiForbidden`."""

    seconds = 70.0
    """The request timeout in seconds. The API server itself times out requests after one minute."""
    repeats_after_timeout = True

    def __init__(
        self,
        access: Access,
        environment: Mapping[str, str] = os.environ,
        *,
        pause: Callable[[float], None] = time.sleep,
        login: Login | None = None,
    ) -> None:
        self.access = access
        self._login = login or Login(access, environment)
        self._pause = pause
        self._lock = threading.Lock()
        self._pools: dict[ssl.SSLContext | None, Pool] = {}

    def hurried(self, seconds: float) -> ApiServer:
        """Return a second client for diagnostics, with a timeout of `seconds` and no delay between retries."""
        other = ApiServer(self.access, pause=lambda _: None, login=self._login)
        other.seconds = seconds
        other.repeats_after_timeout = False
        return other

    def call(
        self, method: str, path: str, body: Any = None, *, content_type: str = _JSON, accept: str = _JSON
    ) -> Answer:
        """Send a request and return the response, even if it has an error status.

        Raises `ApiForbidden` if the token is unusable or the status is 401, and `ApiUnreachable` if TLS setup or the
        connection fails.
        """
        content = None if body is None else _encoded(body)
        pause, tries = _PAUSE_SECONDS, 0
        while True:
            tries += 1
            number, token, context = self._login.now()
            headers = {"Accept": accept, "User-Agent": "backstay", "Content-Type": content_type}
            if token:
                headers["Authorization"] = f"Bearer {token}"
            try:
                answer, wait = self._exchange(method, path, content, headers, context)
            except HTTP_FAILURES as problem:
                is_too_late = isinstance(problem, TimeoutError) and not self.repeats_after_timeout
                if tries >= _TRIES or is_too_late or isinstance(problem, ssl.SSLCertVerificationError):
                    raise errors.ApiUnreachable(
                        "the connection to the API server failed",
                        where=f"{self.access.server}, context {self.access.context}",
                        why=str(problem) or type(problem).__name__,
                    ) from problem
                wait = pause
            except ValueError:
                # Discard the original message, because it includes the invalid header and therefore the token.
                raise errors.ApiForbidden(
                    "the token cannot be sent because it contains a line break or other control characters",
                    where=f"context {self.access.context}",
                    next_step="correct the token that the kubeconfig or its credential plugin provides for this context",
                ) from None
            else:
                if answer.status == 401 and tries < _TRIES and self._login.renew(number):
                    continue
                if answer.status == 401:
                    raise errors.ApiForbidden(
                        "the API server rejected the credentials",
                        where=f"context {self.access.context}",
                        next_step="log in to the cluster again, or renew this context's credentials in the kubeconfig",
                    )
                if answer.status != 429 or tries >= _TRIES:
                    return answer
            self._pause(min(max(wait, pause), _LONGEST_PAUSE_SECONDS))
            pause *= 2

    def get(self, path: str) -> JsonObject | None:
        """Fetch an object, or return None if it does not exist."""
        answer = self.call("GET", path)
        return None if answer.status == 404 else self.require(answer, "GET", path)

    def collection(self, path: str, *, accept: str = _JSON) -> list[JsonObject]:
        """Fetch all objects in a collection, or return an empty list if the server does not have the collection."""
        found: list[JsonObject] = []
        following = ""
        while True:
            page = f"{path}?limit={_PAGE_OBJECTS}" + (f"&continue={quote(following, safe='')}" if following else "")
            answer = self.call("GET", page, accept=accept)
            if answer.status == 404:
                return found
            # The continue token has expired because its revision was compacted, so restart without pagination.
            if answer.status == 410 and following:
                page = path
                answer, found = self.call("GET", page, accept=accept), []
            body = self.require(answer, "GET", path)
            found += body.get("items") or ()
            following = str((body.get("metadata") or {}).get("continue") or "")
            if not following:
                return found

    def require(self, answer: Answer, method: str, path: str) -> JsonObject:
        """Return the body of a successful response. Otherwise, raise `ApiForbidden` or `TypeUnavailable` with the
        server's message.
        """
        if answer.is_success:
            return answer.body
        where = f"{method} {path}"
        if answer.status == 403:
            raise errors.ApiForbidden("the API server denied a request", where=where, why=answer.message)
        raise TypeUnavailable("the API server could not handle a request", where=where, why=answer.message)

    def close(self) -> None:
        """Close all connections."""
        with self._lock:
            for pool in self._pools.values():
                pool.close()

    def _exchange(
        self, method: str, path: str, content: bytes | None, headers: Mapping[str, str], context: ssl.SSLContext | None
    ) -> tuple[Answer, float]:
        """Send one request. Return the response and its Retry-After delay in seconds."""
        access = self.access
        response = self._pool(context).send(
            method, f"{access.server}{path}", content, [*headers.items(), *access.acts_as], timeout=self.seconds
        )
        text = response.body
        try:
            body = json.loads(text)
        except ValueError:
            body = None
        plain = "" if isinstance(body, dict) else text.decode("utf-8", "replace")
        answer = Answer(response.status, body if isinstance(body, dict) else {"message": plain[:1000]}, plain)
        after = response.headers.get("Retry-After", "")
        return answer, float(after) if after.isdigit() else 0.0

    def _pool(self, context: ssl.SSLContext | None) -> Pool:
        """Return the connection pool for a TLS context. Renewed credentials get a new context, so they never reuse an
        old connection.
        """
        access = self.access
        with self._lock:
            if context not in self._pools:
                self._pools[context] = Pool(access.server, context, proxy=access.proxy, server_name=access.server_name)
            return self._pools[context]


def _encoded(body: Any) -> bytes:
    """Encode JSON byte for byte as Go does, because the API server stores a ControllerRevision's `data` as received and
    compares the raw bytes.
    """
    text = json.dumps(body, ensure_ascii=False, separators=(",", ":"))
    return _ESCAPED_BY_GO.sub(lambda found: f"\\u{ord(found[0]):04x}", text).encode()
