"""A botocore client that builds and signs AWS requests and parses the responses.

botocore is configured to ignore the process environment and `~/.aws`, because `AwsCredentials` has already read the
relevant settings. Requests are sent through `request.exchange`, so they get the same TLS, proxy, timeout and response
size handling as other requests. Creating a client takes about 0.3 s of CPU time, so botocore is imported lazily on the
first call.
"""

import hashlib
import os
import threading
from base64 import b64encode
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

lazy from botocore.awsrequest import AWSResponse
lazy from botocore.config import Config
lazy from botocore.exceptions import BotoCoreError, ClientError
lazy from botocore.parsers import ResponseParserError
lazy from botocore.session import Session

from backstay.https.aws_credentials import AwsCredentials, Credentials
from backstay.https.connection import HttpResponse
from backstay.https.request import NoAnswer
from backstay.telemetry.library_logs import libraries_muted

type Sender = Callable[[str, str, bytes, Mapping[str, str]], HttpResponse]
"""A function that sends a request, given its method, URL, body and headers."""


class AwsResponse(NamedTuple):
    """A successful or failed AWS response. `fields` is empty if the request failed or botocore could not parse the body."""

    status: int
    body: bytes
    fields: Mapping[str, Any]
    code: str = ""
    message: str = ""

    @property
    def reason(self) -> str:
        """The server's error message and code, falling back to the HTTP status."""
        return f"{self.message} ({self.code})" if self.message else self.code or f"status {self.status}"


class AwsClient:
    """A thread-safe client for one AWS service. An empty `endpoint` selects the default AWS endpoint. `config` is
    passed to botocore's `Config`.
    """

    def __init__(self, service: str, credentials: AwsCredentials, endpoint: str, send: Sender, **config: Any) -> None:
        self._service = service
        self._credentials = credentials
        self._endpoint = endpoint
        self._send = send
        self._config = config
        self._lock = threading.Lock()
        self._client: Any = None
        self._signs_with: Credentials | None = None
        self._this_thread = threading.local()

    def call(self, operation: str, **parameters: Any) -> AwsResponse:
        """Call a method of the botocore client, such as `get_object_retention`. Raises `NoCredentials` or `NoAnswer`."""
        credentials = self._credentials.current().credentials
        self._this_thread.response = None
        fields: Mapping[str, Any] = {}
        error: Mapping[str, Any] = {}
        try:
            with libraries_muted():
                fields = getattr(self._client_for(credentials), operation)(**parameters)
        except ClientError as refusal:
            error = refusal.response.get("Error", {})
        except (BotoCoreError, ResponseParserError, ValueError, TypeError, AttributeError) as problem:
            # botocore raises built-in exceptions if the endpoint is invalid or a response field has the wrong type.
            if self._this_thread.response is None:
                raise NoAnswer(str(problem)) from problem
        # Use the original response, because botocore changes the status to 500 if it cannot parse the body. botocore
        # also substitutes the HTTP status for a missing error code.
        response: HttpResponse = self._this_thread.response
        code = str(error.get("Code") or "")[:64]
        if not code or code.isdigit():
            return AwsResponse(response.status, response.body, fields)
        return AwsResponse(response.status, response.body, fields, code, str(error.get("Message") or "")[:300])

    def _client_for(self, credentials: Credentials) -> Any:
        with self._lock:
            if credentials != self._signs_with:
                self._client = _isolated_session().create_client(
                    self._service,
                    region_name=self._credentials.region(),
                    endpoint_url=self._endpoint or None,
                    aws_access_key_id=credentials.key_id,
                    aws_secret_access_key=credentials.secret,
                    aws_session_token=credentials.token or None,
                    config=Config(proxies={}, ignore_configured_endpoint_urls=True, **self._config),
                )
                self._client.meta.events.register("before-call.s3", _adapt_to_other_servers)
                self._client.meta.events.register("before-send", self._transfer)
                self._signs_with = credentials
            return self._client

    def _transfer(self, request: Any, **_: object) -> Any:
        headers = {
            name: value.decode() if isinstance(value, bytes) else value for name, value in request.headers.items()
        }
        response = self._send(request.method, request.url, request.body or b"", headers)
        self._this_thread.response = response
        return AWSResponse(request.url, response.status, response.headers, _Body(response.body))


class _Body(NamedTuple):
    """A response body with the interface that botocore expects."""

    content: bytes

    def stream(self) -> list[bytes]:
        return [self.content]


def _isolated_session() -> Any:
    """Return a session that uses botocore's defaults instead of environment variables and configuration files."""
    variables = {name: (None, None, *rest) for name, (_, _, *rest) in Session.SESSION_VARIABLES.items()}
    no_file = (None, None, os.devnull, None)
    return Session(variables | {"config_file": no_file, "credentials_file": no_file})


def _adapt_to_other_servers(params: dict[str, Any], context: dict[str, Any], **_: object) -> None:
    """Send Content-MD5 instead of CRC32, which many S3-compatible servers reject, and disable region redirects."""
    context.pop("checksum", None)
    if params["body"]:
        params["headers"]["Content-MD5"] = b64encode(
            hashlib.md5(params["body"], usedforsecurity=False).digest()
        ).decode()
    context.setdefault("s3_redirect", {})["redirected"] = True
