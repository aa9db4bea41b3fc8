"""What the journals of this host say about the past of its cluster: which data was given up, and which revisions were served.

Both functions raise `FORMAT_INVALID` for a journal that cannot be read.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from backstay.host import Host
from backstay.recover import journal_lines

_PRECISION = timedelta(seconds=1)
"""A plan has the time of its source in whole seconds."""


class Period(NamedTuple):
    """Somebody has given up the data that the cluster had between two times."""

    begin: datetime
    end: datetime
    why: str


class _Exchange(NamedTuple):
    """A recovery that has put its data in place `at` a time, and has perhaps `undone` that."""

    plan: Mapping[str, Any]
    at: datetime
    undone: datetime | None


def given_up_periods(host: Host) -> list[Period]:
    """A rollback gives up the data of its recovery. A recovery gives up everything that is newer than its source."""
    periods = list[Period]()
    for plan, at, undone in _exchanges(host):
        if undone is not None:
            periods.append(Period(at, undone, "it was saved from a recovery that was rolled back"))
        elif time := next((row["time"] for row in plan.get("sources", ())), ""):
            source = datetime.fromisoformat(time) + _PRECISION
            periods = [
                period for period in periods if not period.begin < source < period.end + _PRECISION
            ]  # taken up again
            why = f"the recovery of {at:%Y-%m-%d %H:%M} UTC went back to an earlier state"
            periods.append(Period(source, at, why))
    return periods


def highest_revision(host: Host) -> int:
    """The highest revision with which a recovery has started a cluster, unless it was rolled back; 0 if there is none."""
    return max((plan.get("revision_after", 0) for plan, _, undone in _exchanges(host) if undone is None), default=0)


def _exchanges(host: Host) -> Iterator[_Exchange]:
    for path in journal_lines.paths(host.path(journal_lines.DIRECTORY)):
        lines = journal_lines.read(path)
        times = {(line["kind"], line.get("step")): datetime.fromisoformat(line["at"]) for line in lines}
        if at := times.get(("done", "exchange")):
            yield _Exchange(lines[0]["plan"], at, times.get(("old-data-back", None)))
