"""Read HTTP endpoints such as `/metrics`, which a member serves on its client address alongside gRPC."""

import math
import re
from collections.abc import Iterator
from http import HTTPStatus

from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.transport.client_tls import context_of, server_name
from backstay.etcd.transport.handshake import connect
from backstay.https.connection import HTTP_FAILURES, http_connection, send_once
from backstay.runtime.clock import SystemClock

_SECONDS = 10.0
_LARGEST_PAGE = 16 << 20
_LABEL = re.compile(r'(\w+)="([^"]*)"')


class Metrics:
    """Metrics in the Prometheus text format. Missing metrics are treated as 0."""

    def __init__(self, page: str) -> None:
        self._page = f"\n{page}"

    def samples(self, name: str) -> Iterator[tuple[dict[str, str], float]]:
        """Yield the labels and value of each series of the metric `name`."""
        for labels, value in re.findall(
            rf"\n{re.escape(name)}(\{{.*\}})? (-?\d+(?:\.\d+)?(?:e[+-]?\d\d?)?)", self._page
        ):
            yield dict(_LABEL.findall(labels)), float(value)

    def total(self, name: str, **wanted: str) -> float:
        """Return the sum of all series of `name` that have the `wanted` labels."""
        return sum(value for labels, value in self.samples(name) if wanted.items() <= labels.items())

    def count(self, name: str, **wanted: str) -> int:
        """Like `total`, but round the result to an integer."""
        return round(self.total(name, **wanted))

    def label_values(self, name: str, label: str) -> list[str]:
        """Return the distinct values of `label` for the metric `name`, in order of appearance."""
        return list(dict.fromkeys(labels[label] for labels, _ in self.samples(name) if label in labels))

    def count_above(self, histogram: str, limit: float, **wanted: str) -> int:
        """Return the number of histogram observations that are known to exceed `limit`. If `limit` falls inside a
        bucket, it is rounded up to that bucket's upper bound.
        """
        bounds = self.label_values(f"{histogram}_bucket", "le")
        if (bound := next((bound for bound in bounds if limit <= float(bound) < math.inf), None)) is None:
            return 0
        return self.count(f"{histogram}_count", **wanted) - self.count(f"{histogram}_bucket", le=bound, **wanted)


def read_metric(options: ConnectionOptions, endpoint: Endpoint, name: str) -> float | None:
    """Return the value of the unlabelled metric `name`, or `None` if the member does not provide it."""
    samples = Metrics(read_page(options, endpoint, "/metrics")).samples(name)
    return next((value for labels, value in samples if not labels), None)


def read_page(options: ConnectionOptions, endpoint: Endpoint, path: str, seconds: float = _SECONDS) -> str:
    """Fetch `path` from a member and return the body, or an empty string on a network or HTTP error."""
    connection = http_connection(endpoint.host or "localhost", endpoint.port, timeout=seconds)
    try:
        connection.sock = connect(endpoint, seconds)
        if endpoint.is_tls:
            context = context_of(options.credentials, SystemClock(), "http/1.1")
            host = server_name(endpoint, options.credentials)
            connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
        response = send_once(connection, "GET", path, limit=_LARGEST_PAGE)
        return response.body.decode(errors="replace") if response.status == HTTPStatus.OK else ""
    except HTTP_FAILURES:
        return ""
    finally:
        connection.close()
