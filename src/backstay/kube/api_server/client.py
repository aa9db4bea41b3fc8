"""Sends requests to an API server, over a pool of connections.

A request is repeated if the connection breaks or if the server is busy.

A request that creates an object may be repeated although it succeeded, because only its answer was lost. The caller then gets
409 AlreadyExists, and must recognise its own object.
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
    """The API server runs, but has answered a read with a failure. `why` is its message.

    That concerns only the type that was read: its conversion webhook or its aggregated API server may be missing.
    """


class Answer(NamedTuple):
    """An answer. `body` is an object, a list of objects, or a `Status` that describes a failure.

    `text` is an answer that is no JSON, such as a log.
    """

    status: int
    body: JsonObject
    text: str = ""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    @property
    def message(self) -> str:
        """The server's message about a failure."""
        return str(self.body.get("message") or f"status {self.status}")

    @property
    def reason(self) -> str:
        """The server's code for a failure, such as `AlreadyExists`."""
        return str(self.body.get("reason") or "")


class ApiServer(Closing):
    """An API server. All methods may be called from several threads, and raise `ApiUnreachable` and `ApiForbidden`."""

    seconds = 70.0
    """How long an answer may take. The API server itself ends a request after a minute."""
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
        """Another client of the same server for a diagnosis: it waits only `seconds` for an answer, and never pauses."""
        other = ApiServer(self.access, pause=lambda _: None, login=self._login)
        other.seconds = seconds
        other.repeats_after_timeout = False
        return other

    def call(
        self, method: str, path: str, body: Any = None, *, content_type: str = _JSON, accept: str = _JSON
    ) -> Answer:
        """Send one request. An answer with an error status is returned too, except for status 401, which raises an error."""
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
                # The message quotes the header that cannot be sent, which contains the token.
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
        """One object; None if it does not exist."""
        answer = self.call("GET", path)
        return None if answer.status == 404 else self.require(answer, "GET", path)

    def collection(self, path: str, *, accept: str = _JSON) -> list[JsonObject]:
        """All objects of a collection; empty if the server does not have this collection."""
        found: list[JsonObject] = []
        following = ""
        while True:
            page = f"{path}?limit={_PAGE_OBJECTS}" + (f"&continue={quote(following, safe='')}" if following else "")
            answer = self.call("GET", page, accept=accept)
            if answer.status == 404:
                return found
            if answer.status == 410 and following:  # the list took so long that its revision was compacted
                page = path
                answer, found = self.call("GET", page, accept=accept), []
            body = self.require(answer, "GET", path)
            found += body.get("items") or ()
            following = str((body.get("metadata") or {}).get("continue") or "")
            if not following:
                return found

    def require(self, answer: Answer, method: str, path: str) -> JsonObject:
        """The body of a successful answer. For a failure, raises `ApiForbidden` or `TypeUnavailable` with the server's message."""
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
        """Return the response and the number of seconds that the server asks the client to wait."""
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
        """Return the pool for a TLS context. Renewed credentials have a new context, so they never use an old connection."""
        access = self.access
        with self._lock:
            if context not in self._pools:
                self._pools[context] = Pool(access.server, context, proxy=access.proxy, server_name=access.server_name)
            return self._pools[context]


def _encoded(body: Any) -> bytes:
    """JSON with the bytes that Go writes. The server stores `data` of a ControllerRevision as it arrives, and compares bytes."""
    text = json.dumps(body, ensure_ascii=False, separators=(",", ":"))
    return _ESCAPED_BY_GO.sub(lambda found: f"\\u{ord(found[0]):04x}", text).encode()
