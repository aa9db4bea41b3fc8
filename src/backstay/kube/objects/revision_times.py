"""Estimates when a revision was written if the object has no time itself: a deletion stores only its revision.

Every few seconds, Kubernetes writes the current time into etcd: nodes and the control plane renew their Leases, and Events have a
time. So a revision was written between the last such record before the revision and the first such record after it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import NamedTuple

from backstay.formats.mvcc import Record
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.columns import text
from backstay.kube.values import JsonObject
from backstay.text.values import Revision

_CLOCKS = ("leases.coordination.k8s.io", "events")


class Moments(NamedTuple):
    """The times between which a revision was written, in Kubernetes' format; empty if unknown."""

    after: str
    before: str

    def __str__(self) -> str:
        if self.after and self.before:
            return self.after if self.after == self.before else f"between {self.after} and {self.before}"
        return f"after {self.after}" if self.after else f"before {self.before}" if self.before else ""


def moments_around(objects: Objects, revisions: Iterable[Revision]) -> dict[Revision, Moments]:
    """The times between which each of `revisions` was written.

    Walks all stored revisions of Leases and Events once, but decodes only a few.
    """
    wanted = sorted(set(revisions))
    before: dict[Revision, list[Record]] = {revision: [] for revision in wanted}
    after: dict[Revision, list[Record]] = {revision: [] for revision in wanted}
    for name in _CLOCKS if wanted else ():
        resource = objects.layout.resources.find(name)
        for selection in objects.selections(Choice(resource)) if resource is not None else ():
            _find_neighbours(objects.source.records(selection), wanted, before, after)
    return {
        revision: Moments(
            max((_time(objects, record) for record in before[revision]), default=""),
            min((time for record in after[revision] if (time := _time(objects, record))), default=""),
        )
        for revision in wanted
    }


def revision_at(objects: Objects, time: datetime) -> Revision | None:
    """The newest revision that was written before or at `time`; None if the history begins later.

    The result is exact to a few seconds, the time between two writes of Leases. A binary search decodes only some twenty records.
    """
    wanted, limit = f"{time:%Y-%m-%dT%H:%M:%S}Z", objects.revision
    for name in _CLOCKS:
        resource = objects.layout.resources.find(name)
        selections = objects.selections(Choice(resource)) if resource is not None else ()
        found = [
            record
            for selection in selections
            for record in objects.source.records(selection)
            if not record.revision.tombstone and record.revision.main <= limit
        ]
        index = bisect_right(found, wanted, key=lambda record: _time(objects, record))
        if index:
            return Revision(found[index].revision.main - 1 if index < len(found) else limit)
        if found:  # all Leases are newer than `time`, but an Event may be older
            limit = Revision(found[0].revision.main - 1)
    return None


def _find_neighbours(
    records: Iterator[Record],
    wanted: list[Revision],
    before: dict[Revision, list[Record]],
    after: dict[Revision, list[Record]],
) -> None:
    """For each wanted revision, add the last record up to this revision to `before`, and the first later record to `after`."""
    left = iter(wanted)
    revision = next(left, None)
    last: Record | None = None
    for record in records:
        if record.revision.tombstone:
            continue
        while revision is not None and record.revision.main > revision:
            before[revision] += [last] if last is not None else []
            after[revision].append(record)
            revision = next(left, None)
        if revision is None:
            return
        last = record
    while revision is not None:
        before[revision] += [last] if last is not None else []
        revision = next(left, None)


def _time(objects: Objects, record: Record) -> str:
    json = objects.decode(record.item).json
    return _seconds(json, ("spec", "renewTime"), ("lastTimestamp",), ("eventTime",), ("metadata", "creationTimestamp"))


def _seconds(json: JsonObject | None, *paths: tuple[str, ...]) -> str:
    """The first time in one of `paths`, without fractions of a second."""
    found = next((said for path in paths if (said := text(json, *path))), "")
    return f"{found.partition('.')[0]}Z" if "." in found else found
