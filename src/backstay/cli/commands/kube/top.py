"""The `backstay kube top` command, which shows etcd's space usage by kind, namespace and object."""

from typing import Any

import click
from click.core import ParameterSource

from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Format
from backstay.cli.output.line_wrap import paragraph, width
from backstay.errors.suggest import advice
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.cli.output.tables import Cell, columns
lazy from backstay.kube.objects.usage import Usage, usage_of
lazy from backstay.resolve.point_in_time import state_of_opened
lazy from backstay.resolve.quota import quota_of
lazy from backstay.text.plural import counted
lazy from backstay.text.values import size_text

_ROWS_ON_TERMINAL = 3
_REMEDY = (
    "To reduce the size, delete objects that are no longer needed (LIVE). Run `backstay defragment --compact` to "
    "reclaim the space used by old revisions (HISTORY) and free pages."
)


@own_command(
    examples="""
    backstay kube top backup.db
    backstay kube top /var/lib/etcd --limit 20
    backstay kube top live -o json
    """
)
@kube_options
@click.option(
    "--limit",
    type=click.IntRange(min=1),
    default=10,
    help="The number of rows in each table. Default: 10, or 3 if the output is a terminal.",
)
@source_argument()
def top(call: Call, *, source: str, limit: int, kube: KubeSettings) -> None:
    """Show what is using space in SOURCE: kinds, namespaces, the largest and most frequently written objects, leases and
    events.

    SOURCE is a backup, a data directory or `live` (the running etcd).

    The LIVE column counts existing objects; to reduce it, delete objects that are no longer needed. The HISTORY column counts
    older revisions and deleted objects, which compaction removes. etcd's database file also contains free pages, which you
    can reclaim with `backstay defragment`.
    """
    is_default = click.get_current_context().get_parameter_source("limit") is ParameterSource.DEFAULT
    if is_default and call.output is Format.TABLE and not call.reporting.shows_rows:
        limit = _ROWS_ON_TERMINAL
    with kube.open(source, call.reporting) as objects, call.reporting.waiting("reading"):
        usage, quota = usage_of(objects, limit), quota_of(objects, source, call.environment)
        file_bytes = objects.source.file_size
        state = state_of_opened(objects)
    if state is not None and state.is_archived:
        call.reporting.note(
            "the HISTORY column includes every change since the backup, even changes that etcd has compacted. The "
            "database file size was measured when the backup was taken"
        )
    plain = {**_top_plain(usage), "file_bytes": file_bytes, "quota_bytes": quota}
    call.show(
        plain, lambda: f"{_top_text(usage)}\n{_file_text(file_bytes, quota)}\n\n{paragraph(advice(_REMEDY), indent='')}"
    )


def _file_text(file_bytes: int, quota: int | None) -> str:
    limit = "" if quota is None else f" (quota: {size_text(quota)})" if quota else " (no quota)"
    return f"Database file: {size_text(file_bytes)}{limit}"


def _top_text(usage: Usage) -> str:
    size_heading = Cell("BYTES", "SIZE")

    def name_cell(name: str, other_columns: int) -> Cell:
        """Return a table cell for `name`. On a terminal, the middle of the name is elided if the row would otherwise wrap."""
        room = max(20, (width() or 1000) - other_columns)
        return Cell(name, name if len(name) <= room else f"{name[: room // 2]}…{name[room // 2 + 1 - room :]}")

    def shares(title: str, rows: Any) -> str:
        header = (title, "LIVE", size_heading, "HISTORY", size_heading, "SHARE")
        return columns(
            header,
            [
                (
                    name_cell(name, 42) if name else Cell("(none)", f"(no {title.lower()})"),
                    row.live,
                    size_text(row.live_bytes),
                    row.history,
                    size_text(row.history_bytes),
                    f"{(row.live_bytes + row.history_bytes) / max(1, usage.total_bytes):.1%}",
                )
                for name, row in rows
            ],
        )

    total = usage.total
    compacted = "never compacted" if usage.compact_revision is None else f"compacted at {usage.compact_revision}"
    events = usage.events
    parts = [
        f"At revision {usage.revision} ({compacted}), the database contains {total.live} live keys "
        f"({size_text(total.live_bytes)}) and {total.history} superseded or deleted revisions "
        f"({size_text(total.history_bytes)}).",
        shares("KIND", usage.kinds),
        shares("NAMESPACE", usage.namespaces),
        columns(
            (Cell("LARGEST", "LARGEST KEYS"), size_heading),
            [(name_cell(name, 9), size_text(size)) for name, size in usage.largest],
        ),
        columns(
            (Cell("MOST WRITTEN", "MOST WRITTEN KEYS"), Cell("TIMES", "WRITES"), Cell("STORED", "STORED REVISIONS")),
            [(name_cell(name, 27), *counts) for name, *counts in usage.most_written],
        ),
    ]
    event_share = (events.live + events.history) / max(1, total.live + total.history)
    totals = (
        f"Leases: {usage.leases} ({counted(usage.leased_keys, 'key')} attached)",
        f"Events: {events.live} live and {events.history} superseded or expired ({event_share:.1%} of all stored revisions)",
    )
    first, *tables = parts
    return "\n\n".join([paragraph(first, indent=""), *tables, "\n".join(map(paragraph, totals))])


def _top_plain(usage: Usage) -> dict[str, Any]:
    def shares(rows: Any) -> list[dict[str, Any]]:
        return [{"name": name, **row._asdict()} for name, row in rows]

    return {
        "revision": usage.revision,
        "compact_revision": usage.compact_revision,
        "total": usage.total._asdict(),
        "kinds": shares(usage.kinds),
        "namespaces": shares(usage.namespaces),
        "largest": [{"name": name, "bytes": size} for name, size in usage.largest],
        "most_written": [
            {"name": name, "times": times, "stored": stored} for name, times, stored in usage.most_written
        ],
        "leases": {"leases": usage.leases, "keys": usage.leased_keys},
        "events": usage.events._asdict(),
    }
