"""urllib3 connection pools with optional proxy support. The pools do not retry requests or follow redirects."""

import http.client
import ssl
import warnings
from collections.abc import Iterable
from urllib.parse import urlsplit

lazy import urllib3

from backstay.https.connection import HttpResponse
from backstay.https.proxies import proxy_headers
from backstay.https.tls import client_context
from backstay.telemetry.library_logs import libraries_muted
lazy from backstay.https.socks import route_through_socks

_IDLE_CONNECTIONS = 32


class Pool:
    """A thread-safe pool of connections to the server at `address`.

    `proxy` is an http, https or socks5 URL. If `server_name` is set, the certificate is verified against that name
    instead of the host in `address`.
    """

    def __init__(self, address: str, tls: ssl.SSLContext | None, *, proxy: str = "", server_name: str = "") -> None:
        through = urlsplit(proxy)
        self._proxy = through.netloc.rpartition("@")[2]
        if tls is not None and not tls.check_hostname:  # The user has disabled certificate verification.
            warnings.simplefilter("ignore", urllib3.exceptions.InsecureRequestWarning)
        settings = {"maxsize": _IDLE_CONNECTIONS, "ssl_context": tls, "server_hostname": server_name or None}
        if through.scheme in ("http", "https"):
            self._manager: urllib3.PoolManager = urllib3.ProxyManager(
                f"{through.scheme}://{self._proxy}",
                proxy_headers=proxy_headers(through),
                proxy_ssl_context=client_context() if through.scheme == "https" else None,
                **settings,  # type: ignore[arg-type]  # urllib3 passes them on to its pools
            )
        else:
            self._manager = urllib3.PoolManager(**settings)  # type: ignore[arg-type]
            if proxy:
                route_through_socks(self._manager.connection_from_url(address), through)

    def send(
        self,
        method: str,
        url: str,
        body: bytes | None,
        headers: Iterable[tuple[str, str]],
        *,
        timeout: float,
        limit: int | None = None,
    ) -> HttpResponse:
        """Send one request and read at most `limit` bytes of the response body.

        Raises one of `HTTP_FAILURES`, or a `ValueError` whose message may contain a header or the URL.
        """
        try:
            with libraries_muted():
                response = self._manager.urlopen(
                    method,
                    url,
                    body=body,
                    headers=urllib3.HTTPHeaderDict(headers),
                    timeout=timeout,
                    retries=False,
                    redirect=False,
                    preload_content=False,
                    decode_content=False,
                )
                with response:  # Leaving this block closes the connection unless the whole body has been read.
                    content = response.read(limit)
                    if len(content) != limit:
                        content += response.read()  # This read raises an error if the body is truncated.
                    return HttpResponse(response.status, content, response.headers)
        except urllib3.exceptions.LocationValueError:
            raise ValueError("the URL is invalid") from None
        except urllib3.exceptions.ProxyError as problem:
            raise ConnectionError(f"cannot connect through the proxy {self._proxy}: {_cause_of(problem)}") from None
        except urllib3.exceptions.HTTPError as problem:
            raise _cause_of(problem) from None

    def close(self) -> None:
        """Close the idle connections."""
        self._manager.clear()


def _cause_of(problem: BaseException) -> Exception:
    """Return the socket, TLS or HTTP error that urllib3 has wrapped. Unlike the wrapper, the underlying error does not
    include the URL.
    """
    cause: BaseException | None = problem
    while cause is not None:
        if isinstance(cause, OSError | http.client.HTTPException):
            return cause
        cause = cause.__cause__ or cause.__context__
    return ConnectionError(type(problem).__name__)
