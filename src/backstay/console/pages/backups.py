"""The Backups page of a cluster, which shows the health of the latest backup, gaps in the backup history, and whether
the RPO and RTO are met.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from itertools import pairwise
from typing import Any, NamedTuple

from backstay import errors
from backstay.backups.agent.gaps import Span
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.agent.status_summary import headline_of, is_ok, overall_summary, worst_first
from backstay.console.backup_list import Backup
from backstay.console.backup_summary import Drop, failed_ids, is_only_newest_readable, largest_drop, proof, verdict
from backstay.console.charts import Label, Timeline, marks, percent, timeline
from backstay.console.deletion_notices import largest_deletions
from backstay.console.glance import backups_tone, etcd_verdict, notice, undelivered_notices
from backstay.console.request_context import Visit
from backstay.console.responses import Answer, Output, Page, Words
from backstay.console.site import Dataset, Site
from backstay.console.text_format import day, moment, span
from backstay.policy.schedule import Run
from backstay.repository.notes.verification_results import rank
from backstay.repository.record.entries import OK, Entry, Kind

ROWS = 20
_TOP, _BOTTOM, _DOTS, _BAR = 26.0, 158.0, 173.0, 11.0
_LINKS = 150
"""The maximum number of links on the timeline. If there are more backups, each link represents several backups."""


class Row(NamedTuple):
    """A row in the table of backups. `change` is the change in key count since the previous backup (`before`), or None
    if unknown.
    """

    backup: Backup
    change: int | None
    before: Backup | None = None
    gap: timedelta | None = None
    """The length of the gap that ends with this backup, if the operations record shows one."""


class Attempt(NamedTuple):
    """A backup attempt by this host for the repository `storage`. `meaning` explains the error if the attempt failed."""

    storage: str
    run: Run
    meaning: str


class Kept(NamedTuple):
    """A backup objective such as the RPO or RTO, with its current value and how close that value is to the limit."""

    label: str
    value: str
    share: float | None
    """The value as a fraction of its limit, capped at 1. For the row about repositories, this is the fraction that are
    accessible. None if there is no limit.
    """
    details: str


class Area(NamedTuple):
    """A clickable region of the timeline that links to a backup."""

    x: str
    width: str
    backup: Backup


class Picture(NamedTuple):
    """The timeline graphic, with a dot for each backup. Backups with similar verification levels share one SVG path."""

    line: Timeline
    drilled: str
    rebuilt: str
    verified: str
    unverified: str
    areas: tuple[Area, ...]
    deleted: str
    """The SVG path that marks backups which have been deleted but still appear in the operations record."""
    drop: str
    """The x position of the largest drop in key count; empty if no drop is marked."""
    labels: tuple[Label, ...]
    has_only_users_keys: bool


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER`."""
    words = visit.complete(("status", visit.dataset.source))
    if form := visit.given("as"):
        return Output(words, form)
    return visit.page(
        "backups.html", visit.dataset.name, words=words, **contents(visit.site, visit.dataset, visit.given("before"))
    )


def status_page(site: Site, statuses: Sequence[ClusterStatus], words: Words) -> Page:
    """Render the backups of all clusters as a standalone page without links, for saving to a file. If there are several
    clusters, the healthy ones are collapsed.
    """
    ordered = worst_first(statuses)
    names = [status.cluster for status in ordered]
    failing = [status.cluster for status in ordered if not is_ok(status)]
    datasets = sorted(site.datasets.values(), key=lambda own: names.index(own.cluster) if own.cluster in names else 0)
    values = {
        "title": headline_of(ordered) if len(names) > 1 else " · ".join(site.datasets),
        "lines": [(status, overall_summary(status)) for status in ordered],
        "clusters": [(own.name, contents(site, own, ""), len(names) < 2 or own.cluster in failing) for own in datasets],
        "words": words,
        "now": site.clock.now(),
    }
    return Page("status.html", values)


def contents(site: Site, dataset: Dataset, before: str) -> dict[str, Any]:
    """Return the template variables for the Backups page. The table lists the backups older than `before`, or the
    newest backups if `before` is empty.
    """
    (backups, status), now = site.overview(dataset), site.clock.now()
    events = [event for event in status.events if event.is_news(now)] if status is not None else []
    deletions = largest_deletions(site, dataset, status)
    if status is not None:  # Drop findings that duplicate an event, so that each event appears only once.
        status = replace(
            status, findings=tuple(one for one in status.findings if not any(one in event.kept for event in events))
        )
    summary, drop = verdict(backups, status, now), largest_drop(backups, now)
    end = next((number for number, backup in enumerate(backups) if backup.at == before), len(backups))
    spans = dataset.find_spans(status.rpo if status is not None else None)
    picture = _picture(backups, dataset.entries, spans, drop) if len(backups) > 1 else None
    gaps = {gap.end: gap.end - gap.begin for gap in spans if not gap.is_unknown}
    rows = _rows(backups[max(0, end - ROWS - 1) : end])[-ROWS:][::-1]
    rows = [row._replace(gap=gaps.get(row.backup.time)) for row in rows]
    return {
        "notices": [
            *(notice(event, backups, now) for event in events),
            *deletions,
            *undelivered_notices(status),
        ],
        "heading": summary.sentence,
        "tone": backups_tone(status, summary),
        "etcd": etcd_verdict(site.members_behind(dataset, status), status),
        "assessed": status.assessed if status is not None else "",
        "about": summary.backup,
        "proof": proof(summary.backup) if summary.backup is not None else "",
        "drop": drop,
        "count": len(backups),
        "first": backups[0] if backups else None,
        "newest": backups[-1] if backups else None,
        "picture": picture,
        "failed": failed_ids(status),
        "has_sealed": any(row.backup.keys is None for row in rows),
        "rows": rows,
        "older": rows[-1].backup.at if rows and end > ROWS else "",
        "chosen": (drop.before.at, backups[-1].at) if drop else (_second(backups), backups[-1].at if backups else ""),
        "is_previous_locked": not drop and is_only_newest_readable(backups),
        "promise": list(_promise(status)),
        "findings": sorted(status.findings, key=lambda finding: -finding.severity) if status is not None else [],
        "copies": status.copies if status is not None and status.promised is not None else (),
        "runs": _runs(status),
        "is_running": status is not None and status.is_running,
        "stored": sum(backup.added_bytes for backup in backups),
        "now": now,
    }


def _runs(status: ClusterStatus | None) -> list[Attempt]:
    """Return this host's recent backup attempts for all repositories, newest first."""
    kinds = errors.catalogue()
    found = [
        Attempt(copy.name, run, kinds[run.problem].meaning if run.problem in kinds else "")
        for copy in (status.copies if status is not None else ())
        for run in copy.runs
    ]
    return sorted(found, key=lambda attempt: attempt.run.started, reverse=True)


def _second(backups: Sequence[Backup]) -> str:
    return backups[-2].at if len(backups) > 1 else ""


def _rows(backups: Sequence[Backup]) -> list[Row]:
    first = [Row(backup, None) for backup in backups[:1]]
    return first + [
        Row(after, None if before.keys is None or after.keys is None else after.keys - before.keys, before)
        for before, after in pairwise(backups)
    ]


def _picture(backups: Sequence[Backup], entries: Sequence[Entry], spans: Sequence[Span], drop: Drop | None) -> Picture:
    times = [backup.time for backup in backups]
    counts = {backup.time: backup.keys for backup in backups}
    recorded = {one.time: one.keys for one in entries if one.keys is not None and times[0] <= one.time <= times[-1]}
    # If the key count of some backups is unavailable, use the counts from the audit log instead. The audit log can be
    # read without a private key, but its counts include only user keys.
    is_recorded = None in counts.values() and len(recorded) > 1
    if is_recorded:
        counts, drop = {time: recorded.get(time) for time in times}, None
    line = timeline(list(counts), list(counts.values()), spans, top=_TOP, bottom=_BOTTOM)
    made = {
        entry.time for entry in entries if entry.kind is Kind.BACKUP and entry.result == OK and not entry.repository
    }
    deleted = marks((line.scale.share(time) for time in sorted(made - {*times}) if time > times[0]), _DOTS - 3, 6)

    def dots(lowest: int, highest: int, height: float = 0) -> str:
        shares = (line.scale.share(backup.time) for backup in backups if lowest <= rank(backup.level) <= highest)
        return marks(shares, _DOTS - height / 2, height)

    step = -(-len(backups) // _LINKS)
    shown = [backups[min(first + step, len(backups)) - 1] for first in range(0, len(backups), step)]
    return Picture(
        line, dots(5, 5), dots(4, 4), dots(1, 3, _BAR), dots(-1, 0), tuple(_areas(shown, line)),
        deleted, line.scale.x(drop.after.time) if drop is not None else "", line.labels, is_recorded,
    )  # fmt: skip


def _areas(backups: Sequence[Backup], line: Timeline) -> Iterator[Area]:
    """Yield a clickable region for each backup, extending halfway to the previous and next backups."""
    positions = [line.scale.share(saved.time) for saved in backups]
    borders = [0.0, *((before + after) / 2 for before, after in pairwise(positions)), 1.0]
    for backup, (begin, end) in zip(backups, pairwise(borders), strict=True):
        yield Area(percent(begin), percent(end - begin), backup)


def _promise(status: ClusterStatus | None) -> Iterator[Kept]:
    if status is None:
        return
    promised, lost, rebuilt = status.promised, status.lost_now, status.rebuilt
    if lost is not None:
        allowed = status.rpo
        following = f"; next backup at {moment(status.next_start)}" if status.next_start is not None else ""
        yield Kept(
            "Data loss if etcd failed now",
            span(lost),
            _share(lost, allowed),
            f"{_of(allowed)}{following}".removeprefix("; "),
        )
    if status.archived is not None:
        yield Kept("Changes archived up to", moment(status.archived), None, "in the change archive")
    if rebuilt is not None and rebuilt.seconds is not None:
        took, allowed = timedelta(seconds=rebuilt.seconds), promised.rto if promised is not None else None
        measured = f"measured on {day(rebuilt.time)}; does not include the time needed to restart the control plane"
        yield Kept(
            "Duration of last restore test",
            span(took),
            _share(took, allowed),
            "; ".join(filter(None, (_of(allowed), measured))),
        )
    elif promised is not None:
        yield Kept("Last restore test", "none yet", 1.0, f"RTO: {span(promised.rto)}")
    answering = [copy for copy in status.copies if copy.state is not None]
    if promised is not None and status.copies:
        sites = sorted({copy_status.place.site for copy_status in answering if copy_status.place.site})
        where = f"in {', '.join(sites)}" if sites else "accessible"
        yield Kept(
            "Repositories", f"{len(answering)} of {len(status.copies)}", len(answering) / len(status.copies), where
        )


def _share(value: timedelta, allowed: timedelta | None) -> float | None:
    return min(1.0, value / allowed) if allowed else None


def _of(allowed: timedelta | None) -> str:
    return f"objective: {span(allowed)}" if allowed is not None else ""
