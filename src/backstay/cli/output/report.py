"""Formats the text output of `backstay report`: a summary, the backup objectives and any incidents."""

from collections.abc import Iterator, Sequence

from backstay.backups.agent.audit import HOST, RECIPIENT, Reader
from backstay.backups.agent.report import Event, Report
from backstay.backups.agent.report_summary import (
    action_text,
    audit_limits,
    caveats,
    event_text,
    incidents_text,
    objectives,
    opening_sentences,
    overall_text,
    period_text,
    present_text,
)
from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.status import details_hint
from backstay.cli.output.tables import Cell, columns, pairs, printable
from backstay.cli.output.times import time_cell


def report_text(reports: Sequence[Report], *, verbose: bool) -> str:
    """Format a full report for a single cluster, or one line per cluster if there are several. With `verbose`, every
    cluster is shown in full with all of its records.
    """
    if len(reports) > 1 and not verbose:
        rows = [(report.status.label, present_text(report), incidents_text(report)) for report in reports]
        period = period_text(reports[0]).removeprefix("in ").upper()
        table = columns(("CLUSTER", Cell("NOW", "STATUS"), Cell(period, period.removeprefix("THE "))), rows)
        hint = details_hint([report.status for report in reports])
        return f"{paragraph(f'{overall_text(reports)}.')}\n\n{table}\n\n{hint}"
    return "\n\n".join(_cluster_text(report, verbose=verbose) for report in reports) or "No backups yet."


def _cluster_text(report: Report, *, verbose: bool) -> str:
    codes = "".join(f" [{code}]" for code in dict.fromkeys(problem.code for problem in report.status.problems))
    sentences = (
        *opening_sentences(report),
        f"Current status: {present_text(report)}{codes}.",
        *caveats(report),
    )
    parts = ["\n".join(paragraph(printable(sentence)) for sentence in sentences), _objectives_text(report)]
    if report.events:
        header = (Cell("FROM", "FROM (UTC)"), "TO", "EVENT")
        parts.append(columns(header, [_event_row(event, report) for event in report.events]))
    parts += _audit_parts(report)
    if verbose and report.entries:
        rows = [
            (time_cell(entry.time), entry.kind.value, entry.host, entry.repository, entry.subject, entry.result)
            for entry in report.entries
        ]
        parts.append(columns((Cell("TIME", "TIME (UTC)"), "ENTRY", "HOST", "REPOSITORY", "ID", "RESULT"), rows))
    return "\n\n".join(parts)


def _objectives_text(report: Report) -> str:
    rows = objectives(report)
    if report.promise is None:
        return pairs([(row.name, row.happened) for row in rows])
    if is_screen():
        cells = [(row.name, row.promised, row.outcome.text, row.happened) for row in rows]
        return columns(("OBJECTIVE", "TARGET", "RESULT", "DETAILS"), cells)
    return pairs([(row.name, f"{row.outcome.text}; {row.happened} (objective: {row.promised})") for row in rows])


def _audit_parts(report: Report) -> Iterator[str]:
    if report.readers:
        header = (
            Cell("READER", "NAME"),
            Cell("ROLE", "TYPE"),
            Cell("FROM", "FROM (UTC)"),
            "UNTIL",
            Cell("IN", "REPOSITORIES"),
            Cell("KEY", "KEY ID"),
        )
        rows = list(map(_reader_row, report.readers))
        title = "Keys with access to the backups:\n" if is_screen() else ""
        yield title + columns(header, rows, optional=("KEY ID",))
    if report.actions:
        done = [(time_cell(action.time), action.actor, action_text(action)) for action in report.actions]
        yield columns((Cell("TIME", "TIME (UTC)"), "BY", "ACTION"), done)
    none = () if report.actions else ("No key changes or operator actions were recorded.",)
    yield paragraph(printable(" ".join((*none, *audit_limits(report)))))


def _reader_row(reader: Reader) -> Sequence[object]:
    until = "now" if reader.until is None else time_cell(reader.until)
    role = Cell(reader.role, f"{reader.role} key") if reader.role in (RECIPIENT, HOST) else reader.role
    return reader.name, role, time_cell(reader.since), until, ", ".join(reader.repositories), reader.key


def _event_row(event: Event, report: Report) -> Sequence[object]:
    return time_cell(event.begin), time_cell(event.end) if event.end > event.begin else "", event_text(event, report)
