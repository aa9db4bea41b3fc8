"""Estimate the time of a revision that has no timestamp of its own, such as a deletion.

Kubernetes writes the current time to etcd every few seconds, through Events and the Lease renewals of nodes and the
control plane. A revision's time is estimated from the timestamps in the revisions before and after it.

Any timestamp in an earlier revision is a valid lower bound. For the upper bound, only the creation of an object or the
renewal of a Lease is used. Other writes can contain old timestamps: an Event repeats the start time of its series, and
an edited Lease keeps its last renewal time.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from functools import partial
from itertools import chain
from typing import NamedTuple

from backstay import errors
from backstay.formats.mvcc import KeyValue, Record
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.columns import text
from backstay.kube.values import JsonObject
from backstay.sources.selection import Selection
from backstay.sources.source import FIRST
from backstay.text.values import Revision

_LEASES = "leases.coordination.k8s.io"
_CLOCKS = (_LEASES, "events")
_TIMES = (
    ("spec", "renewTime"), ("series", "lastObservedTime"), ("lastTimestamp",), ("eventTime",),
    ("metadata", "creationTimestamp"),
)  # fmt: skip
_NEVER = "9999"
_NEARBY_REVISIONS = 5000
"""How many revisions to search back for a timestamp. A running cluster almost always writes a Lease and an Event within
this many revisions.
"""


class Moments(NamedTuple):
    """The earliest and latest times at which a revision can have been written, as Kubernetes timestamps. An unknown
    bound is an empty string.
    """

    after: str
    before: str

    def __str__(self) -> str:
        if self.after and self.before:
            return self.after if self.after == self.before else f"between {self.after} and {self.before}"
        return f"after {self.after}" if self.after else f"before {self.before}" if self.before else ""


def moments_around(objects: Objects, revisions: Iterable[Revision]) -> dict[Revision, Moments]:
    """Return the time range in which each of `revisions` was written.

    Leases and Events are usually read from shortly before the earliest revision, and only a few are decoded.
    """
    wanted = sorted(set(revisions))
    after = dict.fromkeys(wanted, "")
    before: dict[Revision, list[str]] = {revision: [] for revision in wanted}
    for name in _CLOCKS if wanted else ():
        for selection in _selections(objects, name):
            clock = _ticks(_records_around(objects, selection, wanted[0]), remembers=name == _LEASES)
            for revision, moments in _moments_by(objects, clock, wanted):
                after[revision] = max(after[revision], moments.after)
                before[revision].append(moments.before)
    # Ignore upper bounds that precede the lower bound, because they are caused by clock skew.
    proven = {revision: [time for time in before[revision] if time and time >= after[revision]] for revision in wanted}
    return {revision: Moments(after[revision], min(proven[revision], default="")) for revision in wanted}


def _records_around(objects: Objects, selection: Selection, revision: Revision) -> Iterator[Record]:
    """Return the records of the selected keys, skipping old ones where possible. The last write at or before `revision`
    is always included, as are all later records.
    """
    source = objects.source
    first = Revision(max(revision - _NEARBY_REVISIONS, source.compact_revision + 1))
    if FIRST < first <= revision:
        recent = source.records(selection, first)
        oldest = next((record for record in recent if not record.revision.tombstone), None)
        if oldest is not None and oldest.revision.main <= revision:
            return chain([oldest], recent)
    return source.records(selection)


def _previous_lease(objects: Objects, record: Record) -> KeyValue | None:
    """Return the previous version of the Lease in `record`. Return None if that version is not stored, or if the record
    is an Event rather than a Lease.
    """
    identity = objects.layout.identify(record.item.key)
    if record.item.version == 1 or identity is None or identity.group_resource != _LEASES:
        return None
    try:
        return objects.source.get(record.item.key, Revision(record.revision.main - 1))
    except errors.RevisionCompacted:
        return None


def _moments_by(
    objects: Objects, clock: Iterator[_Tick], wanted: Sequence[Revision]
) -> Iterator[tuple[Revision, Moments]]:
    """Estimate when each wanted revision was written, using the timestamps in a stream of Lease or Event writes. Yield
    each revision with its earliest and latest possible time.

    The earliest time comes from the last write at or before the revision. The latest time comes from the first later
    write that has a reliable timestamp.
    """
    waiting = deque(wanted)
    passed: dict[Revision, str] = {}
    last: Record | None = None
    for record, previous in clock:
        while waiting and record.revision.main > waiting[0]:
            passed[waiting.popleft()] = _passed_time(objects, last)
        if passed and (time := _write_time(objects, record, previous or _previous_lease(objects, record))):
            yield from ((revision, Moments(after, time)) for revision, after in passed.items())
            passed.clear()
        if not waiting and not passed:
            return
        last = record
    passed |= dict.fromkeys(waiting, _passed_time(objects, last))
    yield from ((revision, Moments(after, "")) for revision, after in passed.items())


def revision_at(objects: Objects, time: datetime) -> Revision | None:
    """Return the newest revision written at or before `time`, or None if no Lease or Event is that old.

    The result is accurate to the interval between Lease renewals, which is a few seconds. The binary search usually
    decodes few records.
    """
    wanted, limit = f"{time:%Y-%m-%dT%H:%M:%S}Z", objects.revision
    for name in _CLOCKS:
        found = [tick for clock in _clocks(objects, name) for tick in clock if tick.record.revision.main <= limit]
        index = bisect_right(range(len(found)), wanted, key=partial(_next_write_time, objects, found))
        if index:
            return Revision(found[index].record.revision.main - 1 if index < len(found) else limit)
        if found:  # All Lease records are newer than `time`. Try the Events before them, which may be old enough.
            limit = Revision(found[0].record.revision.main - 1)
    return None


class _Tick(NamedTuple):
    """A write to a Lease or Event, with the previous version of the Lease if it was read in the same scan."""

    record: Record
    previous: KeyValue | None


def _selections(objects: Objects, name: str) -> Iterable[Selection]:
    resource = objects.layout.resources.find(name)
    return () if resource is None else objects.selections(Choice(resource))


def _clocks(objects: Objects, name: str) -> Iterator[Iterator[_Tick]]:
    for selection in _selections(objects, name):
        yield _ticks(objects.source.records(selection), remembers=name == _LEASES)


def _ticks(records: Iterator[Record], *, remembers: bool) -> Iterator[_Tick]:
    last: dict[bytes, KeyValue] = {}
    for record in records:
        if record.revision.tombstone:
            last.pop(record.item.key, None)
            continue
        yield _Tick(record, last.get(record.item.key))
        if remembers:
            last[record.item.key] = record.item


def _next_write_time(objects: Objects, ticks: Sequence[_Tick], index: int) -> str:
    """Return an upper bound for the time at which `ticks[index]` was written: the first reliable timestamp in that
    record or a later one.
    """
    times = (_write_time(objects, *ticks[later]) for later in range(index, len(ticks)))
    return next(filter(None, times), _NEVER)


def _write_time(objects: Objects, record: Record, previous: KeyValue | None) -> str:
    """Return the time at which `record` was written, or an empty string if it is unknown. Only the creation of an
    object and the renewal of a Lease have reliable timestamps.
    """
    json = objects.decode(record.item).json
    renewed = text(json, "spec", "renewTime")
    if record.item.version == 1:
        return max(_seconds(json, ("metadata", "creationTimestamp")), _seconds(json, ("spec", "renewTime")))
    if previous is not None and renewed <= text(objects.decode(previous).json, "spec", "renewTime"):
        return ""
    return _seconds(json, ("spec", "renewTime"))


def _passed_time(objects: Objects, record: Record | None) -> str:
    """Return the latest timestamp in `record`, which is a lower bound for the time at which it was written."""
    json = None if record is None else objects.decode(record.item).json
    return max(_seconds(json, path) for path in _TIMES)


def _seconds(json: JsonObject | None, path: tuple[str, ...]) -> str:
    """Return the timestamp at `path`, truncated to whole seconds."""
    found = text(json, *path)
    return f"{found.partition('.')[0]}Z" if "." in found else found
