"""Discover a cluster's endpoints from DNS SRV records, like `etcdctl --discovery-srv`.

    _etcd-client-ssl._tcp.DOMAIN    SRV 0 0 2379 m1.DOMAIN.     members with TLS
    _etcd-client._tcp.DOMAIN        SRV 0 0 2379 m1.DOMAIN.     members without TLS

An optional service name is appended to the first label: `_etcd-client-ssl-NAME`.
"""

import sys

lazy from dns import exception, resolver

from backstay import errors

_LABELS = (("etcd-client-ssl", "https"), ("etcd-client", "http"))
_DNS_PORT = 53
_SECONDS = 5.0


def endpoints_in_dns(domain: str, service: str = "", *, needs_tls: bool = False) -> tuple[str, ...]:
    """Return the members' URLs from DNS SRV records, with TLS URLs first. If `needs_tls` is set, only TLS URLs are
    returned. Raises `EndpointsNotInDns` if there are none.

    A Python audit event is emitted before the lookup, so that a test environment can block queries for outside names.
    """
    sys.audit("backstay.connect", domain, _DNS_PORT)
    ending = f"-{service}" if service else ""
    problems: list[str] = []
    found: list[str] = []
    for label, scheme in _LABELS[:1] if needs_tls else _LABELS:
        name = f"_{label}{ending}._tcp.{domain}"
        try:
            found += [f"{scheme}://{host}:{port}" for host, port in _records(name)]
        except LookupError as problem:
            problems.append(f"{name}: {problem}")
    if found:
        return tuple(found)
    raise errors.EndpointsNotInDns(
        f"no etcd DNS SRV records were found for the domain {domain}", where=domain, why="; ".join(problems)
    )


def _records(name: str) -> list[tuple[str, int]]:
    """Return the host and port of each SRV record, sorted by priority. Raises `LookupError` if the query fails."""
    try:
        answer = resolver.resolve(name, "SRV", search=True, lifetime=_SECONDS)
    except exception.DNSException as problem:
        raise LookupError(str(problem).splitlines()[0] if str(problem) else type(problem).__name__) from problem
    records = sorted(answer, key=lambda record: (record.priority, -record.weight))
    return [(record.target.to_text(omit_final_dot=True), record.port) for record in records]
