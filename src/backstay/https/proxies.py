"""Selects the proxy for a request from `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, as Go and the AWS tools
do.

The variable names may be upper or lower case. Requests to loopback addresses and requests for instance role credentials
always bypass the proxy, because the proxy could read the token.
"""

import ipaddress
import os
import socket
from base64 import b64encode
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit
lazy from urllib.request import proxy_bypass_environment  # type: ignore[attr-defined]  # missing from typeshed

lazy from backstay.https.loopback import is_loopback

_LONGEST_ANSWER = 16 << 10
_DEFAULT_PORTS = {"http": 80, "https": 443}

PROXY_VARIABLES = ("HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "https_proxy", "http_proxy", "all_proxy")
NO_PROXY_VARIABLES = ("NO_PROXY", "no_proxy")
_NEVER_PROXIED = "localhost,127.0.0.0/8,::1,169.254.0.0/16,metadata.google.internal"


class UnsupportedProxy(Exception):
    """An environment variable specifies an unsupported type of proxy."""


class Proxy(NamedTuple):
    """A plain HTTP proxy and the headers used to authenticate with it."""

    host: str
    port: int
    headers: Mapping[str, str]


def proxy_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the proxy settings in `environment`. If it does not set a proxy, for example because it only contains
    credentials, fall back to `os.environ`.
    """
    chosen = environment if any(map(environment.get, PROXY_VARIABLES)) else {**os.environ, **environment}
    return {name: chosen[name] for name in (*PROXY_VARIABLES, *NO_PROXY_VARIABLES) if name in chosen}


def direct_hosts(environment: Mapping[str, str]) -> str:
    """Return the comma-separated hosts that bypass the proxy, including the metadata services from which a client may
    fetch tokens.
    """
    return ",".join(filter(None, (_NEVER_PROXIED, _value("no_proxy", environment))))


def named_proxy(address: str, environment: Mapping[str, str]) -> str:
    """Return the proxy URL that the environment specifies for `address`, or "" for a direct connection."""
    parts = urlsplit(address)
    host, port = (parts.hostname or "").rstrip("."), parts.port or _DEFAULT_PORTS.get(parts.scheme, 0)
    named = _value(f"{parts.scheme}_proxy", environment) or _value("all_proxy", environment)
    if not named or is_loopback(host) or _is_link_local(host) or _is_excepted(host, port, environment):
        return ""
    return named if "://" in named else f"http://{named}"


def proxy_for(address: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for a URL, or None for a direct connection. Raises `UnsupportedProxy`."""
    named = named_proxy(address, environment)
    if not named:
        return None
    proxy, scheme = urlsplit(named), urlsplit(address).scheme
    if proxy.scheme != "http" or not proxy.hostname:
        raise UnsupportedProxy(f"the {scheme} proxy must be a URL such as http://proxy.example.org:3128")
    return Proxy(proxy.hostname, proxy.port or _DEFAULT_PORTS["http"], proxy_headers(proxy))


def tunnel(proxy: Proxy, address: str, seconds: float) -> socket.socket:
    """Open a tunnel to `HOST:PORT` through the proxy. Raises `OSError`."""
    plain = socket.create_connection((proxy.host, proxy.port), timeout=seconds)
    try:
        _request_tunnel(plain, proxy, address)
    except BaseException:
        plain.close()
        raise
    return plain


def _request_tunnel(connection: socket.socket, proxy: Proxy, address: str) -> None:
    """Send a CONNECT request for `HOST:PORT` to the proxy (RFC 9110, 9.3.6). Raises `OSError`."""
    lines = [f"CONNECT {address} HTTP/1.1", f"Host: {address}"]
    lines += [f"{name}: {value}" for name, value in proxy.headers.items()]
    connection.sendall("\r\n".join([*lines, "", ""]).encode())
    answer = b""
    while not answer.endswith(b"\r\n\r\n"):
        # Read one byte at a time, because any data after the response belongs to the tunnel.
        byte = connection.recv(1)
        if not byte or len(answer) > _LONGEST_ANSWER:
            raise ConnectionAbortedError(f"the proxy {proxy.host}:{proxy.port} sent an incomplete response")
        answer += byte
    status = answer.split(b"\r\n", 1)[0].decode("ascii", "replace")
    if status.split(" ")[1:2] != ["200"]:
        raise ConnectionRefusedError(f"the proxy {proxy.host}:{proxy.port} returned {status}")


def _value(name: str, environment: Mapping[str, str]) -> str:
    return environment.get(name.upper()) or environment.get(name) or ""


def proxy_headers(proxy: SplitResult) -> Mapping[str, str]:
    """Return the `Proxy-Authorization` header for the credentials in a proxy URL, or no headers if the URL has no user name."""
    if proxy.username is None:
        return {}
    credentials = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
    return {"Proxy-Authorization": f"Basic {b64encode(credentials.encode()).decode()}"}


def _is_link_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    return address.is_link_local or address == ipaddress.ip_address("fd00:ec2::23")


def _is_excepted(host: str, port: int, environment: Mapping[str, str]) -> bool:
    """Check whether `NO_PROXY` matches the host. Networks and `*.DOMAIN` entries are handled here because the standard
    library does not support them.
    """
    entries = _value("no_proxy", environment).replace(",", " ").split()
    return any(
        _is_in_network(host, entry) or proxy_bypass_environment(f"{host}:{port}", {"no": entry.removeprefix("*.")})
        for entry in entries
    )


def _is_in_network(host: str, network: str) -> bool:
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(network.strip("[]"), strict=False)
    except ValueError:
        return False
