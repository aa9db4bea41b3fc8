"""Serve `/metrics` in the Prometheus text format, using etcd's metric names so that existing etcd dashboards work.

    # HELP etcd_mvcc_put_total Total number of put requests.
    # TYPE etcd_mvcc_put_total counter
    etcd_mvcc_put_total 17.0

prometheus-client is used only for formatting. Its counters are not needed because the server already tracks most of the
values.
"""

import itertools
import math
import os
import resource
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus
from pathlib import Path

from prometheus_client import Metric, generate_latest
from prometheus_client.utils import floatToGoString

from backstay.runtime import native
from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.methods import CLIENT_STREAMS, PATHS, STREAMS, Op
from backstay.server.calls.status_codes import NAMES
from backstay.server.etcd_version import CLUSTER_VERSION, VERSION
from backstay.server.http.messages import Request, Response
from backstay.server.http.metric_table import ALWAYS, METRICS
from backstay.server.http.statistics import Statistics
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.frontend import ChosenTransport
from backstay.server.runner.request_times import APPLY, RANGE, REQUEST
from backstay.telemetry.histograms import Durations

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores"

Labels = Mapping[str, str]

_COUNTERS_WITHOUT_SUFFIX = [name for name, kind, *_ in METRICS if kind == "counter" and not name.endswith("_total")]
"""etcd counters whose names do not end in `_total`. prometheus-client adds that suffix in the HELP and TYPE lines, and
`page` removes it again.
"""
_REQUEST_TIMES = {
    APPLY: "Time taken to apply changes.",
    RANGE: "Duration of range requests.",
    REQUEST: "Duration of requests, including the WAL write.",
}


class Metrics:
    """The Prometheus metrics collector for the embedded server."""

    def __init__(
        self, statistics: Statistics, traffic: Traffic, identity: MemberIdentity, transport: ChosenTransport
    ) -> None:
        self._statistics = statistics
        self._traffic = traffic
        self._identity = identity
        self._transport = transport
        self._checks: Counter[tuple[str, str, bool]] = Counter()
        self._states: dict[tuple[str, str], bool] = {}
        self._health = {"etcd_server_health_failures": 0, "etcd_server_health_success": 0}

    def count_health(self, good: bool) -> None:
        """Record the result of a `/health` request."""
        self._health["etcd_server_health_success" if good else "etcd_server_health_failures"] += 1

    def count_check(self, kind: str, name: str, good: bool) -> None:
        """Record the result of a `/livez` or `/readyz` check."""
        self._checks[kind, name, good] += 1
        self._states[kind, name] = good

    def page(self, _: Request) -> Response:
        """Render the `/metrics` response."""
        body = generate_latest(self)
        for name in _COUNTERS_WITHOUT_SUFFIX:
            body = body.replace(f" {name}_total ".encode(), f" {name} ".encode())
        return Response(HTTPStatus.OK, (("Content-Type", CONTENT_TYPE),), body)

    def collect(self) -> list[Metric]:
        """Return the current value of every metric."""
        self._traffic.update()
        return [*self._stated(), *self._counted(), *self._calls(), *_process()]

    def _stated(self) -> Iterator[Metric]:
        meaning = (
            "Whether the server uses the Rust extension (native) or pure Python. The labels give the implementation "
            "and the reason, and the value is always 1."
        )
        labels = {"implementation": native.IMPLEMENTATION, "reason": native.absent or ""}
        yield _family("backstay_implementation", "gauge", meaning, [(labels, 1)])
        meaning = "Always 1; the label contains the cluster version."
        labels = {"cluster_version": CLUSTER_VERSION.rpartition(".")[0]}
        yield _family("etcd_cluster_version", "gauge", meaning, [(labels, 1)])
        meaning = "Always 1; the label contains the server version reported to clients."
        yield _family("etcd_server_version", "gauge", meaning, [({"server_version": VERSION}, 1)])
        member = f"{self._identity.member:x}"
        meaning = "Always 1; the label contains the member ID in hexadecimal."
        yield _family("etcd_server_id", "gauge", meaning, [({"server_id": member}, 1)])
        labels = {"Local": member, "Remote": member}
        yield _family("etcd_network_known_peers", "gauge", "1 for each known member.", [(labels, 1)])
        states = (({"name": name, "type": kind}, good) for (kind, name), good in sorted(self._states.items()))
        yield _family("etcd_server_healthcheck", "gauge", "1 if the last health check passed, otherwise 0.", states)
        checks = (
            ({"name": name, "status": "success" if good else "error", "type": kind}, number)
            for (kind, name, good), number in sorted(self._checks.items())
        )
        yield _family("etcd_server_healthchecks_total", "counter", "Total number of health checks performed.", checks)
        meaning = (
            "The gRPC transport in use. The labels give the transport and the reason for any fallback, and the value "
            "is always 1."
        )
        yield _family("backstay_server_transport", "gauge", meaning, [(self._transport._asdict(), 1)])
        alarms = [({"alarm_type": alarm, "server_id": member}, 1) for alarm in self._statistics.alarms()]
        if alarms:
            yield _family("etcd_debugging_server_alarms", "gauge", "1 for each active alarm.", alarms)

    def _counted(self) -> Iterator[Metric]:
        numbers = {**ALWAYS, **self._health, **self._asked_for(), **self._statistics.numbers()}
        durations = self._statistics.durations()
        for name, kind, meaning, bounds in METRICS:
            if kind == "histogram":
                yield _histogram(name, meaning, [({}, durations.get(name) or Durations(bounds))])
            else:
                yield _family(name, kind, meaning, [({}, numbers.get(name, 0))])
        for name, meaning in _REQUEST_TIMES.items():
            yield _histogram(name, meaning, self._statistics.labelled_durations(name))

    def _asked_for(self) -> Mapping[str, float]:
        """Return the metrics that count successful requests. Operations inside transactions are not counted."""
        sent = self._traffic.sent
        return {
            "etcd_mvcc_delete_total": sent[Op.DELETE_RANGE],
            "etcd_mvcc_put_total": sent[Op.PUT],
            "etcd_mvcc_range_total": sent[Op.RANGE],
            "etcd_mvcc_txn_total": sent[Op.TXN],
            "etcd_debugging_lease_granted_total": sent[Op.LEASE_GRANT],
            "etcd_debugging_lease_renewed_total": sent[Op.LEASE_KEEP_ALIVE],
            "etcd_debugging_lease_revoked_total": sent[Op.LEASE_REVOKE],
        }

    def _calls(self) -> Iterator[Metric]:
        traffic = self._traffic
        by_version = (
            ({"client_api_version": version, "type": kind}, number)
            for (kind, version), number in sorted(traffic.by_version.items())
        )
        meaning = "Total number of client requests by client API version."
        yield _family("etcd_server_client_requests_total", "counter", meaning, by_version)
        for name, size, meaning in (
            (
                "etcd_network_client_grpc_received_bytes_total",
                traffic.received_bytes,
                "Total number of bytes received from gRPC clients.",
            ),
            (
                "etcd_network_client_grpc_sent_bytes_total",
                traffic.sent_bytes,
                "Total number of bytes sent to gRPC clients.",
            ),
        ):
            yield _family(name, "counter", meaning, [({}, size)])
        ended = ((_method(op, code), traffic.ended[op, number]) for op in PATHS for number, code in enumerate(NAMES))
        yield _family("grpc_server_handled_total", "counter", "Total number of completed RPCs by status code.", ended)
        if traffic.handling:
            handling = ((_method(op), traffic.handling[op]) for op in PATHS if op in traffic.handling)
            yield _histogram("grpc_server_handling_seconds", "Duration of RPCs.", handling)
        for name, counts, meaning in (
            ("grpc_server_msg_received_total", traffic.received, "Total number of messages received from clients."),
            ("grpc_server_msg_sent_total", traffic.sent, "Total number of messages sent to clients."),
            ("grpc_server_started_total", traffic.started, "Total number of RPCs started."),
        ):
            yield _family(name, "counter", meaning, ((_method(op), counts[op]) for op in PATHS))


def _method(op: Op, code: str = "") -> Labels:
    _, service, method = PATHS[op].split("/")
    kind = "bidi_stream" if op in CLIENT_STREAMS else "server_stream" if op in STREAMS else "unary"
    labels = {"grpc_method": method, "grpc_service": service, "grpc_type": kind}
    return {"grpc_code": code, **labels} if code else labels


def _family(name: str, kind: str, meaning: str, series: Iterable[tuple[Labels, float]]) -> Metric:
    family = Metric(name.removesuffix("_total") if kind == "counter" else name, meaning, kind)
    for labels, value in series:
        family.add_sample(name, dict(labels), value)
    return family


def _histogram(name: str, meaning: str, series: Iterable[tuple[Labels, Durations]]) -> Metric:
    family = Metric(name, meaning, "histogram")
    for labels, durations in series:
        for bound, count in zip((*durations.bounds, math.inf), itertools.accumulate(durations.counts), strict=True):
            # etcd writes le="1", which Prometheus 2 treats as a different label value from le="1.0".
            le = floatToGoString(bound).removesuffix(".0")  # type: ignore[no-untyped-call]
            family.add_sample(f"{name}_bucket", {**labels, "le": le}, count)
        family.add_sample(f"{name}_sum", dict(labels), durations.total)
        family.add_sample(f"{name}_count", dict(labels), sum(durations.counts))
    return family


def _process() -> Iterator[Metric]:
    """Yield the standard Prometheus process metrics (Linux only)."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        descriptors = len(os.listdir("/proc/self/fd"))
        pages = Path("/proc/self/statm").read_text().split()
        stat = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
        uptime = float(Path("/proc/uptime").read_text().split()[0])
    except OSError, ValueError:
        return
    started = time.time() - uptime + int(stat[19]) / os.sysconf("SC_CLK_TCK")
    for name, kind, meaning, value in (
        ("os_fd_limit", "gauge", "Maximum number of open file descriptors.", limit),
        ("os_fd_used", "gauge", "Number of open file descriptors.", descriptors),
        (
            "process_cpu_seconds_total",
            "counter",
            "Total user and system CPU time in seconds.",
            usage.ru_utime + usage.ru_stime,
        ),
        ("process_max_fds", "gauge", "Maximum number of open file descriptors.", limit),
        ("process_open_fds", "gauge", "Number of open file descriptors.", descriptors),
        (
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory size in bytes.",
            int(pages[1]) * resource.getpagesize(),
        ),
        (
            "process_start_time_seconds",
            "gauge",
            "Start time of the process in seconds since the Unix epoch.",
            round(started, 2),
        ),
        (
            "process_virtual_memory_bytes",
            "gauge",
            "Virtual memory size in bytes.",
            int(pages[0]) * resource.getpagesize(),
        ),
    ):
        yield _family(name, kind, meaning, [({}, value)])
