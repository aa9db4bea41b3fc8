"""The output of `backstay report --html`: a single printable HTML file without scripts or links."""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from backstay import __version__
from backstay.backups.agent import report_summary as words
from backstay.backups.agent.report import EventKind, Report
from backstay.console.charts import Scale, marks, percent
from backstay.console.templates import filled
from backstay.repository.record.entries import OK, Kind

_SPANS = (EventKind.GAP, EventKind.REPOSITORY_GAP, EventKind.UNKNOWN)
_LANE = 22
"""The height of one row in the timeline chart."""


class Band(NamedTuple):
    """A shaded period in a row of the timeline chart, representing a gap in backups or a period without information."""

    x: str
    width: str
    is_unknown: bool


class Lane(NamedTuple):
    """A row of the timeline chart. `good` and `bad` are SVG paths that mark the successful and failed operations."""

    label: str
    top: int
    good: str
    bad: str
    bands: tuple[Band, ...]


class Month(NamedTuple):
    """The number of backups, drills and deletions in one month, across all repositories."""

    name: str
    backups: int
    failed_backups: int
    drills: int
    failed_drills: int
    deletions: int


def report_page(reports: Sequence[Report], since: datetime, until: datetime, now: datetime) -> bytes:
    """Render `reports` as an HTML page. The reports must be sorted with the most urgent first."""
    values = {
        "title": f"Backup report · {reports[0].status.label if len(reports) == 1 else f'{len(reports)} clusters'}",
        "overall": words.overall_text(reports) if len(reports) > 1 else "",
        "clusters": [_cluster_values(report) for report in reports],
        "since": since,
        "until": until,
        "now": now,
        "version": __version__,
    }
    return filled("report.html", values)


def _cluster_values(report: Report) -> dict[str, Any]:
    scale = Scale(report.since, report.until)
    lanes = list(_lanes(report, scale))
    return {
        "report": report,
        "name": report.status.label,
        "incidents": words.incidents_text(report),
        "present": words.present_text(report),
        "caveats": list(words.caveats(report)),
        "objectives": words.objectives(report),
        "events": [(event, words.event_text(event, report)) for event in report.events],
        "actions": [(action, words.action_text(action)) for action in report.actions],
        "audit_limits": " ".join(words.audit_limits(report)),
        "lanes": lanes,
        "height": len(lanes) * _LANE,
        "labels": tuple(scale.labels()),
        "months": _months(report),
        "hosts": sorted({entry.host for entry in report.entries}),
    }


def _lanes(report: Report, scale: Scale) -> Iterator[Lane]:
    """Yield a chart row for each repository's backups, followed by a row for drills."""
    rows = [(Kind.BACKUP, copy.name) for copy in report.status.copies]
    for number, (kind, name) in enumerate((*rows, (Kind.DRILL, ""))):
        entries = [entry for entry in report.entries if entry.kind is kind and name in ("", entry.repository)]
        bands = tuple(
            Band(
                x=scale.x(event.begin),
                width=percent(scale.share(event.end) - scale.share(event.begin)),
                is_unknown=event.kind is EventKind.UNKNOWN,
            )
            for event in report.of_kind(*_SPANS)
            if (name and name in (event.repositories or (name,))) or event.kind is EventKind.UNKNOWN
        )
        top = number * _LANE + 4
        yield Lane(
            label=name or "drills",
            top=top,
            good=marks((scale.share(entry.time) for entry in entries if entry.result == OK), top, 14),
            bad=marks((scale.share(entry.time) for entry in entries if entry.result != OK), top, 14),
            bands=bands,
        )


def _months(report: Report) -> list[Month]:
    # An attempt that fails in all repositories is counted once, as in the list of events.
    entries = {entry if entry.result == OK else (entry.kind, entry.time, entry.host): entry for entry in report.entries}
    counts = Counter((entry.time.year, entry.time.month, entry.kind, entry.result == OK) for entry in entries.values())
    return [
        Month(
            name=f"{report.now.replace(year=year, month=month, day=1):%B %Y}",
            backups=counts[year, month, Kind.BACKUP, True],
            failed_backups=counts[year, month, Kind.BACKUP, False],
            drills=counts[year, month, Kind.DRILL, True],
            failed_drills=counts[year, month, Kind.DRILL, False],
            deletions=counts[year, month, Kind.DELETION, True],
        )
        for year, month in sorted({key[:2] for key in counts})
    ]
