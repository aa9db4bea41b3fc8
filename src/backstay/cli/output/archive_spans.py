"""Formats time ranges of the change archive as a table or structured data. These are either the ranges that the archive
covers or the ranges that are about to be removed.
"""

from collections.abc import Sequence

from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import Cell, columns
from backstay.cli.output.times import time_cell, time_plain
from backstay.errors.suggest import fragment
from backstay.repository.archive.spans import ArchivedSpan, gap_ends


def spans_plain(spans: Sequence[ArchivedSpan]) -> list[dict[str, Plain]]:
    """Return the archived periods as plain data for JSON and YAML output, with stable field names. `hole_until` is the
    end of the gap that follows a period, or None.
    """
    return [
        {
            "cluster": span.cluster,
            "lineage": span.lineage,
            "from": time_plain(span.begin),
            "to": time_plain(span.end),
            "first_revision": span.start,
            "last_revision": span.last,
            "any_second": not span.is_sampled,
            "hole_until": None if until is None else time_plain(until),
            "branch_end": span.branch_end or None,
        }
        for span, until in zip(spans, gap_ends(spans), strict=True)
    ]


def spans_table(spans: Sequence[ArchivedSpan]) -> str:
    """Format the archived periods as a table."""
    if not spans:
        return "No changes have been archived."
    rows = [
        (
            time_cell(span.begin, seconds=True),
            time_cell(span.end, seconds=True),
            span.cluster,
            f"{span.start}-{span.last}",
            Cell("-", "") if until is None else time_cell(until, seconds=True),
        )
        for span, until in zip(spans, gap_ends(spans), strict=True)
    ]
    covered = "ALL CHANGES FROM" if any(span.is_sampled for span in spans) else "ANY SECOND FROM"
    headings = (covered, Cell("TO", "TO (UTC)"), "CLUSTER", "REVISIONS", "GAP UNTIL")
    table = columns(headings, rows, optional=("REVISIONS",))
    branches = [
        f"  revisions {span.start}-{span.last}, up to {span.end:%Y-%m-%d %H:%M:%S} UTC: "
        + fragment("--at {}", span.branch_end)
        for span in spans
        if span.branch_end
    ]
    if not branches:
        return table
    return "\n".join(
        [
            table,
            "",
            "The change archive contains diverging histories (branches). To restore the latest data from one of them:",
            *branches,
        ]
    )
