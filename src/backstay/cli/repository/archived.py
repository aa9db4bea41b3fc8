"""Shows the times that the archive covers, and the gaps between them, for `backstay list`."""

from __future__ import annotations

from collections.abc import Sequence

from backstay.cli.render.plain import Plain
from backstay.cli.render.tables import columns
from backstay.cli.reporting import Reporting
from backstay.cli.repository.rendering import time_plain
from backstay.jobs.points.archive import ARCHIVE_DAMAGED
from backstay.repository.archive.spans import ArchivedSpan, archived_spans, gap_ends
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository


def spans_of(
    repository: Repository, points: Sequence[Manifest], reporting: Reporting, *, needs_key: bool = False
) -> Sequence[ArchivedSpan]:
    """The times that the archive covers. Warns of damage. With `needs_key`, raises `KEY_UNAVAILABLE` if nothing is readable."""
    timeline = Timeline(repository, points)
    found = archived_spans(timeline)
    for problem in timeline.problems:
        reporting.warn(f"{problem}, so later changes cannot be restored; {ARCHIVE_DAMAGED.remedy}")
    if timeline.missing_key is not None and found:
        reporting.warn(f"a part of the archive is not listed: {timeline.missing_key}")
    elif timeline.missing_key is not None and needs_key:
        raise timeline.missing_key
    return found


def spans_plain(spans: Sequence[ArchivedSpan]) -> list[dict[str, Plain]]:
    """The covered times for JSON and YAML; keys are stable. `hole_until` is the end of the gap after a span, or null."""
    return [
        {
            "cluster": span.cluster,
            "lineage": span.lineage,
            "from": time_plain(span.begin),
            "to": time_plain(span.end),
            "first_revision": span.start,
            "last_revision": span.last,
            "hole_until": None if until is None else time_plain(until),
        }
        for span, until in zip(spans, gap_ends(spans), strict=True)
    ]


def spans_table(spans: Sequence[ArchivedSpan]) -> str:
    """The covered times as a table for people."""
    if not spans:
        return "There is no archive."
    rows = spans_plain(spans)
    headings = ("ANY SECOND FROM", "TO", "CLUSTER", "REVISIONS", "THEN A GAP UNTIL")
    return columns(
        headings,
        [
            (
                row["from"],
                row["to"],
                row["cluster"],
                f"{row['first_revision']}-{row['last_revision']}",
                row["hole_until"] or "-",
            )
            for row in rows
        ],
    )
