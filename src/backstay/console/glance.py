"""The summary at the top of the overview page: backup health, etcd health and events that need the operator's
attention.

Each status has a colour and an icon in the style sheet. Anything that has not been checked is shown as unknown rather
than healthy.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

from backstay.backups.agent.status import ClusterStatus
from backstay.console.backup_list import Backup
from backstay.console.backup_summary import Headline
from backstay.console.member_summary import member_row, members_heading
from backstay.errors import BackstayError
from backstay.errors.findings import Severity, worst
from backstay.errors.suggest import OWN, suggest
from backstay.history.events import Event
from backstay.sources.live_members import MemberHealth


class Tone(StrEnum):
    """A health status for display. The values are CSS class names."""

    GOOD = "good"
    UNKNOWN = "unsure"
    WARNING = "warning"
    BAD = "bad"


class Verdict(NamedTuple):
    """A health assessment: a status, a one-sentence summary and optional detail lines."""

    tone: Tone
    sentence: str
    details: Sequence[str] = ()


class Notice(NamedTuple):
    """A notice about an event. `between` holds the URL parameters of the related comparison, or is empty if there is
    nothing to compare.
    """

    title: str
    details: str
    steps: Sequence[tuple[str, str]]
    between: dict[str, str]
    tone: Tone


def backups_tone(status: ClusterStatus | None, headline: Headline) -> Tone:
    """Return the display style (good, warning, bad or unknown) for the headline that summarises the backup status."""
    severity = worst(status.problems) if status is not None else None
    if severity is Severity.ERROR or (severity is None and headline.code):
        return Tone.BAD
    if severity is Severity.WARNING:
        return Tone.WARNING
    return Tone.GOOD if headline.is_verified else Tone.UNKNOWN


def etcd_verdict(members: Sequence[MemberHealth] | BackstayError | None, status: ClusterStatus | None) -> Verdict:
    """Assess etcd's health from the current member status and from the problems that `backstay run` observed between
    backups. `members` is None if the members were not queried.
    """
    found = _members_verdict(members)
    if status is None or status.etcd is None:
        return found
    summary = _capitalized(status.etcd.summary(status.now))
    problems = [": ".join(filter(None, (one.evidence, one.remedy))) for one in status.etcd.seen]
    if problems and found.tone in (Tone.GOOD, Tone.UNKNOWN):
        is_down = status.etcd.has_outage and found.tone is Tone.UNKNOWN
        return Verdict(Tone.BAD if is_down else Tone.WARNING, summary, problems)
    return found._replace(details=[summary] if found.tone in (Tone.GOOD, Tone.UNKNOWN) else problems)


def _members_verdict(members: Sequence[MemberHealth] | BackstayError | None) -> Verdict:
    if members is None:
        return Verdict(Tone.UNKNOWN, "Not checked from this host")
    if isinstance(members, BackstayError):
        return Verdict(Tone.BAD, _capitalized(members.what))
    rows = list(map(member_row, members))
    failing = sum(bool(row.problem) for row in rows)
    tone = Tone.BAD if 2 * failing >= len(rows) else Tone.WARNING
    return Verdict(tone if failing else Tone.GOOD, members_heading(rows))


def notice(event: Event, backups: Sequence[Backup], now: datetime) -> Notice:
    """Build the notice for `event`, linking to the relevant `backups` of the displayed repository."""
    held = {kept.name for kept in event.kept.values()}
    first = next((number for number, backup in enumerate(backups[:-1]) if backup.id in held), None)
    between = {} if first is None else {"from": backups[first].at, "to": backups[-1].at}
    last = event.backup.last_state
    if last is not None and any(last.at.startswith(f"{backup.id}@") for backup in backups):
        between = {"from": last.at, "to": backups[-1].at}
    if event.is_over:
        title, details, tone = event.sentence(now), event.protection(now), Tone.WARNING
    else:
        title, details, tone = event.what(), f"This occurred {event.when(now)}. {event.protection(now)}", Tone.BAD
    return Notice(title=_capitalized(title), details=details, steps=event.steps(), between=between, tone=tone)


def undelivered_notices(status: ClusterStatus | None) -> Iterator[Notice]:
    """Yield a notice for each alert receiver whose most recent alert could not be delivered."""
    if status is None:
        return
    steps = [("Send a test alert", suggest(OWN, "sudo backstay config check --test-alert"))]
    for alert in status.undelivered:
        details = f"{_capitalized(alert.sentence(status.now))}."
        yield Notice(
            title="Alerts are not being delivered", details=details, steps=steps, between={}, tone=Tone.WARNING
        )


def _capitalized(sentence: str) -> str:
    return sentence if sentence.startswith("etcd") else sentence[:1].upper() + sentence[1:]
