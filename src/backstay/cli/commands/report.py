"""The `backstay report` command, which compares the backup objectives with the history recorded in the repositories."""

import re
from datetime import datetime
from pathlib import Path

import click

from backstay import errors
from backstay.backups.agent.audit import Action, Reader
from backstay.backups.agent.report import Event, Report
from backstay.backups.agent.report_summary import audit_limits, caveats, event_text, objectives
from backstay.backups.agent.status import worst_status
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import chosen_files, given_time
from backstay.cli.output.findings import findings_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.report import report_text
from backstay.cli.output.times import time_plain
from backstay.durable import LocalDisk, write_durable
from backstay.jobs.status.reports import ReportPeriod, configured_reports, repository_reports
from backstay.policy.retention.periods import Period
from backstay.repository.record.entries import Entry, Promise
lazy from backstay.console.report_page import report_page


@repository_command(
    examples="""
    backstay report --since 90d
    backstay report --since 2026-07-01 --until 2026-09-30 --html backups-q3.html
    backstay report --config clusters/    # every configuration in a directory
    backstay report -o json | jq '.[0].events'
    """
)
@click.option(
    "--since",
    default="90d",
    show_default=True,
    metavar="PERIOD|DATE",
    help="The start of the reporting period: a UTC date, or the length of the period, such as 90d or 1y.",
)
@click.option(
    "--until",
    default="",
    metavar="PERIOD|DATE",
    help="The end of the reporting period: a UTC date (inclusive), or a duration before now, such as 30d. Default: now.",
)
@click.option("--cluster", default="", metavar="NAME", help="Report only on this cluster.")
@click.option(
    "--html",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Also write the report to FILE as an HTML page, for printing or archiving.",
)
@click.argument("repository", required=False, default="", metavar="[REPO]")
def command(call: RepositoryCall, *, since: str, until: str, cluster: str, html: Path | None) -> int:
    """Compare the objectives in backstay.toml (RPO, RTO, repositories, retention) with the actual backup history, and list every
    gap, failed restore test, data loss and recovery. The report also shows who had access to the backups and when, and every key
    change, repository move, object restore, silence and defragmentation.

    The report is built from the signed records in the repositories, which are kept after the backups expire, and does not require a
    private key. Periods without records are reported as unknown. Use -v to list every record. --config also accepts a directory of
    configuration files. If REPO is given, the report covers the clusters in that repository.

    The exit status is the same as for `backstay status`: it reflects the current state, not the reporting period.
    """
    now = call.now()
    for text in (since, until):
        if re.fullmatch(r"\d+m", text):
            call.reporting.note(f"`{text}` means minutes; for months, use `{text}o`")
    end = _time_before(until, "--until", now) if until else None
    last, limit = (now, "in the past") if end is None or end > now else (end, "before --until")
    period = ReportPeriod(_time_before(since, "--since", last, limit), end)
    if call.location:
        reports = repository_reports(call.location, cluster, period, call.access, call.reporting)
    else:
        reports = configured_reports(chosen_files(call.access.config), cluster, period, call.access, call.reporting)
    reports.sort(key=lambda report: report.sort_key)
    if html is not None:
        write_durable(LocalDisk(), html, report_page(reports, period.since, last, now), mode=0o644)
    call.show([as_plain(report) for report in reports], lambda: report_text(reports, verbose=call.reporting.verbose))
    return worst_status(report.status for report in reports)


def _time_before(text: str, option: str, end: datetime, limit: str = "in the past") -> datetime:
    """Parse the value of `option` as a date or as a duration before `end`. For --until, a date means the end of that
    day. Raise `Usage` if the value is invalid or is a date that is not before `end`.
    """
    next_step = "specify a duration such as 90d, 6mo or 1y, or a date such as 2026-01-01"
    try:
        return end - Period.parse(text).length
    except ValueError, OverflowError:
        try:
            time = given_time(text, option)
        except errors.Usage as problem:
            raise errors.Usage(
                f"`{text}` is not a valid duration or date", where=option, next_step=next_step
            ) from problem
    if time >= end:
        raise errors.Usage(f"`{text}` is not {limit}", where=option, next_step=next_step)
    return given_time(text, option, is_end=option == "--until")


def as_plain(report: Report) -> dict[str, Plain]:
    """Convert a report to plain data for JSON and YAML output. The field names are stable."""
    return {
        "cluster": report.status.cluster,
        **({"config": report.status.config} if report.status.config else {}),
        "since": time_plain(report.since),
        "until": time_plain(report.until),
        "promise": _promise_plain(report.promise),
        "objectives": [
            {"name": name.lower(), "promised": promised, "outcome": outcome.value, "happened": happened}
            for name, promised, outcome, happened in objectives(report)
        ],
        "events": [_event_plain(event, report) for event in report.events],
        "readers": [_reader_plain(reader) for reader in report.readers],
        "actions": [_action_plain(action) for action in report.actions],
        "audit_limits": list(audit_limits(report)),
        "unknown_seconds": round(report.unknown.total_seconds()),
        "caveats": list(caveats(report)),
        "findings": findings_plain(report.status.findings),
        "exit_status": int(report.status.exit_status),
        "entries": [_entry_plain(entry) for entry in report.entries],
    }


def _promise_plain(promise: Promise | None) -> dict[str, Plain] | None:
    if promise is None:
        return None
    return {
        "rpo_seconds": promise.rpo.total_seconds(),
        "rto_seconds": promise.rto.total_seconds(),
        "repositories": [name for name, _ in promise.repositories],
        "retention": promise.retention,
    }


def _event_plain(event: Event, report: Report) -> dict[str, Plain]:
    return {
        "kind": event.kind.value,
        "begin": time_plain(event.begin),
        "end": time_plain(event.end),
        "repositories": list(event.repositories),
        "hosts": list(event.hosts),
        "results": list(event.results),
        "count": event.count,
        "seconds": event.seconds,
        "restored_time": None if event.restored_time is None else time_plain(event.restored_time),
        "last_discarded": None if event.last_discarded is None else time_plain(event.last_discarded),
        "text": event_text(event, report),
    }


def _reader_plain(reader: Reader) -> dict[str, Plain]:
    return {
        "name": reader.name,
        "role": reader.role,
        "key": reader.key or None,
        "since": time_plain(reader.since),
        "until": None if reader.until is None else time_plain(reader.until),
        "repositories": list(reader.repositories),
    }


def _action_plain(action: Action) -> dict[str, Plain]:
    return {
        "kind": action.kind,
        "time": time_plain(action.time),
        "host": action.host or None,
        "user": action.user or None,
        "count": action.number,
        "result": action.result,
        "repositories": list(action.repositories),
        "text": action.text,
    }


def _entry_plain(entry: Entry) -> dict[str, Plain]:
    return {
        "kind": entry.kind.value,
        "time": time_plain(entry.time),
        "host": entry.host,
        "result": entry.result,
        "repository": entry.repository or None,
        "subject": entry.subject or None,
        "seconds": None if entry.milliseconds is None else entry.milliseconds / 1000,
    }
