"""The times that the archive covers, or that a plan loses, as data and as a table."""

from __future__ import annotations

from collections.abc import Sequence

from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.repository.archive.spans import ArchivedSpan, gap_ends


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
