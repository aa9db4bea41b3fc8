"""Open the server's listening sockets and validate its certificates as the first step of startup."""

import socket
from dataclasses import replace

from backstay.server.listeners.listener import Listener, Serves, TlsFiles
from backstay.server.listeners.sockets import bind
from backstay.server.settings import ServerSettings, TlsSettings, Url
lazy from backstay.server.listeners.tls import ServerTls


class Addresses:
    """The server's listening sockets. For any port configured as 0, `listeners` contains the port chosen by the
    operating system.

    The constructor raises `ListeningFailed` or `ServerCertificateUnusable` on error.
    """

    def __init__(self, settings: ServerSettings) -> None:
        wanted = _listeners_of(settings)
        for listener in wanted:
            if listener.tls is not None:
                ServerTls(listener.tls)
        self.sockets: tuple[socket.socket, ...] = ()
        self.listeners: tuple[Listener, ...] = ()
        try:
            for listener in wanted:
                taken = bind(listener)
                self.sockets += (taken,)
                if not listener.unix_path:
                    listener = replace(listener, port=taken.getsockname()[1])
                self.listeners += (listener,)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close any sockets that are still open."""
        for listener in self.sockets:
            listener.close()


def _listeners_of(settings: ServerSettings) -> tuple[Listener, ...]:
    """Return a listener for each URL in `settings`, with the protocols that it serves."""
    with_http = not settings.listen_client_http_urls
    client = Serves.GRPC | Serves.HTTP if with_http else Serves.GRPC
    return (
        *(_listener(url, client, settings.tls) for url in settings.listen_client_urls),
        *(_listener(url, Serves.HTTP, settings.tls) for url in settings.listen_client_http_urls),
        *(_listener(url, Serves.METRICS, settings.tls) for url in settings.listen_metrics_urls),
    )


def _listener(url: Url, serves: Serves, tls: TlsSettings) -> Listener:
    files = _tls_files(tls) if url.secure else None
    if url.path:
        return Listener(unix_path=url.path, tls=files, serves=serves)
    return Listener(host=url.host, port=url.port, tls=files, serves=serves)


def _tls_files(tls: TlsSettings) -> TlsFiles:
    assert (
        tls.certificate is not None and tls.key is not None
    )  # `settings.resolve` requires both files, and `--auto-tls` generates them.
    return TlsFiles(
        certificate=tls.certificate,
        key=tls.key,
        trusted_authority=tls.trusted_authority,
        requires_client_certificate=tls.requires_client_certificate,
        allowed_common_names=tls.allowed_common_names,
        allowed_hostnames=tls.allowed_hostnames,
        revoked=tls.revoked,
        minimum_version=tls.minimum_version,
        maximum_version=tls.maximum_version,
        cipher_suites=tls.cipher_suites,
    )
