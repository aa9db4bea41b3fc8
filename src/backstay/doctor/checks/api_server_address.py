"""Whether the API server connects to the port on which etcd serves clients, and whether it trusts etcd's certificate."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from http import HTTPStatus
from urllib.parse import urlsplit

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

WRONG_ADDRESS = findings.declare(
    "api-server-etcd-address",
    Severity.ERROR,
    "The API server cannot reach etcd, because its flag --etcd-servers names an address at which etcd does not serve "
    "clients.",
    "write etcd's client port (usually 2379) into --etcd-servers in the API server's manifest; port 2380 is only for "
    "connections between etcd's members",
)
WRONG_AUTHORITY = findings.declare(
    "api-server-etcd-authority",
    Severity.ERROR,
    "The API server refuses etcd's certificate, because the CA in its flag --etcd-cafile has not signed this certificate.",
    "write the path of etcd's CA into --etcd-cafile in the API server's manifest or unit",
)
_HERE = ("127.0.0.1", "localhost", "::1")


def examine(facts: Facts) -> Iterator[Finding]:
    """Check only addresses of this host, because the ports of other hosts are unknown."""
    installation, server = facts.installation, facts.api_server
    if installation is None or server is None or installation.data_dir is None or not installation.flags:
        return
    for url in server.etcd_servers:
        if why := _why_wrong(url, installation.client_urls):
            yield WRONG_ADDRESS.at(str(server.manifest), f"--etcd-servers={url}, but {why}")
    is_used = any(_is_here(url, installation.client_urls) and url.startswith("https:") for url in server.etcd_servers)
    if is_used and server.trusts_etcd is False and server.ready != HTTPStatus.OK:
        yield WRONG_AUTHORITY.at(
            str(server.manifest), f"{server.paths['etcd-cafile']} has not signed {installation.paths['cert-file']}"
        )


def wrong_server(facts: Facts) -> str:
    """The first wrong address in --etcd-servers; "" if there is none."""
    installation, server = facts.installation, facts.api_server
    if installation is None or server is None:
        return ""
    return next((url for url in server.etcd_servers if _why_wrong(url, installation.client_urls)), "")


def _is_here(url: str, client_urls: Sequence[str]) -> bool:
    return urlsplit(url).hostname in {*_HERE, *(urlsplit(client_url).hostname for client_url in client_urls)}


def _why_wrong(url: str, client_urls: Sequence[str]) -> str:
    """Why etcd does not serve clients at `url`; "" if it does, or if `url` is on another host."""
    own = [parts for client_url in client_urls if (parts := urlsplit(client_url)).port]
    parts = urlsplit(url)
    if parts.port is None or not own or not _is_here(url, client_urls):
        return ""
    if parts.port not in {own_url.port for own_url in own}:
        return f"etcd serves clients on port {', '.join(map(str, sorted({own_url.port for own_url in own if own_url.port})))}"
    schemes = {own_url.scheme for own_url in own if own_url.port == parts.port}
    return "" if parts.scheme in schemes else f"etcd uses {schemes.pop()}"


CHECK = Check("api-server-address", "where the API server looks for etcd", examine)
