"""Measure request latency for the metrics used by etcd dashboards.

    etcd_server_apply_duration_seconds     writes: time spent in the handler, by method
    etcd_server_range_duration_seconds     ranges: time spent in the handler
    etcd_server_request_duration_seconds   both: time until the response can be sent; writes wait for the journal

The duration of a batch is divided evenly among its calls, because reading the clock for each call would add about 10%
overhead.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from operator import itemgetter

from backstay.server.calls.contract import Call
from backstay.server.calls.methods import Op
from backstay.telemetry.histograms import Durations, doubling

APPLY, RANGE, REQUEST = (f"etcd_server_{what}_duration_seconds" for what in ("apply", "range", "request"))

_BOUNDS = {APPLY: doubling(0.0001, 20), RANGE: doubling(0.0001, 20), REQUEST: doubling(0.001, 14)}
"""The histogram bucket boundaries, in seconds."""

_CHANGES = {
    Op.PUT: "Put",
    Op.DELETE_RANGE: "DeleteRange",
    Op.TXN: "Txn",
    Op.COMPACT: "Compaction",
    Op.LEASE_GRANT: "LeaseGrant",
    Op.LEASE_REVOKE: "LeaseRevoke",
    Op.ALARM: "Alarm",
    Op.AUTH_ENABLE: "AuthEnable",
    Op.AUTH_DISABLE: "AuthDisable",
    Op.AUTHENTICATE: "Authenticate",
    Op.USER_ADD: "AuthUserAdd",
    Op.USER_DELETE: "AuthUserDelete",
    Op.USER_CHANGE_PASSWORD: "AuthUserChangePassword",
    Op.USER_GRANT_ROLE: "AuthUserGrantRole",
    Op.USER_REVOKE_ROLE: "AuthUserRevokeRole",
    Op.ROLE_ADD: "AuthRoleAdd",
    Op.ROLE_DELETE: "AuthRoleDelete",
    Op.ROLE_GRANT_PERMISSION: "AuthRoleGrantPermission",
    Op.ROLE_REVOKE_PERMISSION: "AuthRoleRevokePermission",
}
_NAMES = {int(op): name for op, name in _CHANGES.items()}
_ENTRIES = {0x22: "Put", 0x2A: "DeleteRange", 0x32: "Txn", 0x3A: "Compaction", 0x42: "LeaseGrant", 0x4A: "LeaseRevoke"}
"""The method name for a WAL entry, keyed by the entry's first byte, which is the protobuf tag of the request."""

_first = itemgetter(0)


class RequestTimes:
    """The server's request latency histograms. `handled` is called by the request handler, and `journalled` runs on the
    journal thread.
    """

    def __init__(self) -> None:
        self._found: dict[tuple[str, str, bool], Durations] = {}
        self._usual: dict[int, tuple[Durations, ...]] = {}
        """A cache of the histograms to update for a successful call, keyed by method."""

    def handled(self, calls: Sequence[Call], refused: Sequence[int], seconds: float) -> None:
        """Record the time taken to handle a batch of calls. `refused` lists the method of each call that failed."""
        if not calls:
            return
        share = seconds / len(calls)
        methods = list(map(_first, calls))
        if not refused and methods.count(methods[0]) == len(methods):  # This is the case for almost every batch.
            for durations in self._usual.get(methods[0]) or self._found_for(methods[0]):
                durations.observe(share, len(methods))
            return
        for op, count in Counter(methods).items():
            failed = refused.count(op) if refused else 0
            for number, is_good in ((count - failed, True), (failed, False)):
                if number and op == Op.RANGE:
                    self._note(RANGE, "", is_good, number, share)
                    self._note(REQUEST, "Range", is_good, number, share)
                elif number and op in _NAMES:
                    self._note(APPLY, _NAMES[op], is_good, number, share)

    def journalled(self, entries: Sequence[bytes], seconds: float) -> None:
        """Record how long a batch of entries waited for the journal."""
        for tag, count in Counter(map(_first, entries)).items():
            if tag in _ENTRIES:
                self._note(REQUEST, _ENTRIES[tag], True, count, seconds)

    def waited(self, op: Op, counts: Sequence[int], seconds: float) -> None:
        """Record journal wait times that the transport measured itself. `counts` contains the histogram bucket counts."""
        if op in _CHANGES:
            self._durations(REQUEST, _CHANGES[op], True).add(counts, seconds)

    def histograms(self, name: str) -> Iterator[tuple[Mapping[str, str], Durations]]:
        """Yield the (labels, histogram) pairs of the metric `name`."""
        for (metric, kind, is_good), durations in sorted(self._found.items(), key=_first):
            if metric == name:
                labels = {"success": "true" if is_good else "false"}
                if name == APPLY:
                    labels = {"op": kind, **labels, "version": "v3"}
                elif name == REQUEST:
                    labels["type"] = kind
                yield labels, durations

    def _found_for(self, op: int) -> tuple[Durations, ...]:
        kinds = [(RANGE, ""), (REQUEST, "Range")] if op == Op.RANGE else [(APPLY, _NAMES[op])] if op in _NAMES else []
        found = self._usual[op] = tuple(self._durations(metric, kind, True) for metric, kind in kinds)
        return found

    def _note(self, metric: str, kind: str, is_good: bool, count: int, seconds: float) -> None:
        self._durations(metric, kind, is_good).observe(seconds, count)

    def _durations(self, metric: str, kind: str, is_good: bool) -> Durations:
        durations = self._found.get((metric, kind, is_good))
        if durations is None:
            durations = self._found[metric, kind, is_good] = Durations(_BOUNDS[metric])
        return durations
