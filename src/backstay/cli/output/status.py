"""Formats the text output of `backstay status` to fit on one screen, with the overall status first and the details below."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta

from backstay import errors
from backstay.backups.agent.alert_receivers import NO_ALERT
from backstay.backups.agent.destination import Verified
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.agent.status_facts import CopyStatus
from backstay.backups.agent.status_summary import (
    has_outage,
    headline_of,
    is_ok,
    is_unconfirmed,
    needs_attention,
    overall_summary,
    retirement_text,
    worst_first,
)
from backstay.backups.agent.unsaved_changes import LONGEST_PAUSE, pauses
from backstay.cli.output.deletions import deletions_text, largest_deletions
from backstay.cli.output.findings import findings_table
from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.tables import Cell, columns, pairs, printable
from backstay.cli.output.times import day, moment, time_cell
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, suggest
from backstay.errors.timeouts import is_timeout
from backstay.findings.backups import ATTEMPT_FAILED, AUTH_UNSAVED, KEYS_ON_HOST, TIMER_REMOVED, TIMER_SLOW
from backstay.history.events import Event, joined, one_per_event
from backstay.repository.notes.verification_results import DRILLED
from backstay.text.plural import counted, enumerated, named_repositories
from backstay.text.times import age_text
from backstay.text.values import span_text, took_text
lazy from backstay.cli.output.backups import level_text
lazy from backstay.cli.output.events import event_text

_PROBLEMS_SHOWN = 3
_HEADER = ("REPOSITORY", Cell("NEWEST BACKUP", "NEWEST BACKUP (UTC)"), Cell("VERIFIED", "CHECKED"))


def status_text(clusters: Sequence[ClusterStatus], *, verbose: bool) -> str:
    """Format the full status of a single cluster, or an overview if there are several. With `verbose`, every cluster is
    shown in full with all of its findings.
    """
    ordered = worst_first(clusters)
    if len(ordered) > 1 and not verbose:
        of_etcd = (f"{cluster.label}: {line}" for cluster in ordered for line in list(_etcd_lines(cluster))[:1])
        silent = [cluster.label for cluster in ordered if cluster.has_alert is False and cluster.retired is None]
        of_alerts = [_no_alerting_text(len(silent))] if silent else []
        of_alerts += dict.fromkeys(line for cluster in ordered for line in _undelivered_lines(cluster))
        lines = (*of_etcd, *largest_deletions(ordered), *of_alerts)
        return "\n\n".join((_overview(ordered), *(paragraph(printable(line)) for line in lines)))
    return "\n\n".join(_cluster_text(cluster, verbose=verbose) for cluster in ordered) or "No backups yet."


def details_hint(clusters: Sequence[ClusterStatus]) -> str:
    """Return a hint on how to show the details of one of `clusters`."""
    choice = (
        "specify its configuration file with --config"
        if any(cluster.config for cluster in clusters)
        else "add --cluster NAME"
    )
    return f"For details about one cluster, {choice}."


def _no_alerting_text(clusters: int) -> str:
    return f"Alerting is not configured for {counted(clusters, 'cluster')}. Set `alert` in backstay.toml."


def _label(problem: Finding) -> str:
    return "FAILED" if problem.code == ATTEMPT_FAILED.code else str(problem.severity).upper()


def _overview(clusters: Sequence[ClusterStatus]) -> str:
    """Format an overview of several clusters. A terminal shows only the clusters with problems; piped output lists all of them."""
    failing = [cluster for cluster in clusters if not is_ok(cluster)]
    verdict = f"{headline_of(clusters)}."
    if not is_screen():
        return f"{verdict}\n\n{_whole_table(clusters)}\n\n{details_hint(clusters)}"
    if not failing:
        return verdict
    rows = [(cluster.label, _age(cluster), overall_summary(cluster)) for cluster in failing]
    others = len(clusters) - len(failing)
    rest = f"\n{counted(others, 'other cluster is', 'other clusters are')} OK." if others else ""
    return f"{verdict}\n\n{columns(('CLUSTER', 'LAST BACKUP', 'PROBLEM'), rows)}{rest}"


def _age(cluster: ClusterStatus) -> str:
    return "-" if cluster.newest is None else f"{age_text(max(cluster.now - cluster.newest, timedelta()))} ago"


def _whole_table(clusters: Sequence[ClusterStatus]) -> str:
    rows = [
        (
            cluster.label,
            "-" if cluster.lost_now is None or cluster.retired else age_text(cluster.lost_now),
            "-" if cluster.newest is None else time_cell(cluster.newest),
            next(
                map(str, joined(cluster.problems, cluster.now)),
                retirement_text(cluster.retired, cluster.now) if cluster.retired else overall_summary(cluster) or "OK",
            ),
        )
        for cluster in clusters
    ]
    return columns(("CLUSTER", "AT RISK", "LAST BACKUP", "STATE"), rows)


def _cluster_text(cluster: ClusterStatus, *, verbose: bool) -> str:
    problems = one_per_event(cluster.problems)
    ended = [event for event in cluster.events if event.is_over and event.is_news(cluster.now)]
    verdicts = "\n\n".join(filter(None, _verdicts(cluster, problems)))
    parts = [
        f"{verdicts}\n{deletions_text(cluster, verbose=verbose)}".rstrip(),
        *(event_text(event, cluster.now) for event in ended),
        pairs(list(_facts(cluster))),
        columns(_HEADER, [_row(copy, verbose=verbose) for copy in cluster.copies]),
    ]
    if verbose:
        parts.append(findings_table(_spelled_out(finding, cluster) for finding in cluster.findings))
    elif hidden := problems[_PROBLEMS_SHOWN:]:
        parts.append(f"Use -v to show {counted(len(hidden), 'more problem')} and the next step for each.")
    elif _has_further_steps(problems):
        parts.append("Use -v to show the next step for each problem.")
    elif notes := len(cluster.findings) - len(cluster.problems):
        parts.append(f"Use -v to show {counted(notes, 'recommendation')}.")
    return "\n\n".join(filter(None, parts))


def _spelled_out(finding: Finding, cluster: ClusterStatus) -> Finding:
    """Expand the finding about private keys left on the host into a full sentence for display on a terminal. The
    original finding contains only a location and file names.
    """
    if finding.code != KEYS_ON_HOST.code or finding.severity is not Severity.NOTE or not is_screen():
        return finding
    evidence = f"private keys are still stored {finding.subject} ({finding.evidence})"
    return replace(finding, subject=cluster.label, evidence=evidence)


def _verdicts(cluster: ClusterStatus, problems: Sequence[Finding | Event]) -> Sequence[str]:
    """Return the status paragraphs for the backups, etcd and alerting. Backup problems come first, unless etcd has an
    outage, which would also explain failed backups.
    """
    etcd = _paragraphs(_etcd_lines(cluster))
    alerts = _paragraphs(_undelivered_lines(cluster))
    if not problems:
        return etcd, alerts, _paragraphs(_verdict(cluster))
    backups = "\n".join(_problems(cluster, problems))
    return (etcd, backups, alerts) if has_outage(cluster) else (backups, etcd, alerts)


def _paragraphs(lines: Iterator[str]) -> str:
    return "\n".join(paragraph(printable(line)) for line in lines)


def _problems(cluster: ClusterStatus, problems: Sequence[Finding | Event]) -> Iterator[str]:
    for problem in problems[:_PROBLEMS_SHOWN]:
        if isinstance(problem, Event):
            yield event_text(problem, cluster.now)
            continue
        yield paragraph(printable(f"{_label(problem)}: {problem.subject}: {problem.evidence} [{problem.code}]"))
        if problem is problems[0] and problem.remedy:
            yield paragraph(printable(f"NEXT: {problem.remedy}"))


def _has_further_steps(problems: Sequence[Finding | Event]) -> bool:
    shown = {problem.remedy for problem in problems[:1] if isinstance(problem, Finding)}
    return any(isinstance(problem, Finding) and problem.remedy not in shown for problem in problems)


def _verdict(cluster: ClusterStatus) -> Iterator[str]:
    if cluster.retired is not None:
        yield f"No backups are expected because the cluster was {retirement_text(cluster.retired, cluster.now)}."
        return
    if cluster.newest is None:
        yield "No backups yet."
        return
    age = age_text(max(cluster.now - cluster.newest, timedelta()))
    unchecked = " The RPO is not checked without backstay.toml." if cluster.rpo is None else ""
    if is_unconfirmed(cluster) and cluster.changes_saved_until is not None:
        until = moment(cluster.changes_saved_until)
        yield (
            f"The last backup is {age} old. Run this command on the backup host to check whether etcd has changed "
            f"since {until}."
        )
        return
    verdict = "The backups are OK" if needs_attention(cluster) else "OK"
    yield f"{verdict}: the last backup is {age} old.{unchecked}{_saved_changes(cluster)}"


def _saved_changes(cluster: ClusterStatus) -> str:
    """Return a sentence stating when the scheduled job last archived changes, or an empty string if the archive is not
    up to date.
    """
    if cluster.archived is None or all(report.paused for report in cluster.kept_changes.values()):
        return ""
    age = max(cluster.now - cluster.archived, timedelta())
    return f" Changes were last archived {age_text(age)} ago." if age < LONGEST_PAUSE else ""


def _etcd_lines(cluster: ClusterStatus) -> Iterator[str]:
    if cluster.etcd is not None and cluster.etcd.seen:
        yield from (f"ETCD: {problem.evidence} [{problem.code}]" for problem in cluster.etcd.seen)
        yield f"NEXT: run `{suggest(OWN, 'sudo backstay doctor')}` on an etcd host"


def _undelivered_lines(cluster: ClusterStatus) -> Iterator[str]:
    if cluster.undelivered:
        yield from (
            f"ALERTS FAIL: {one.sentence(cluster.now)} [{errors.AlertUnsent.kind.code}]" for one in cluster.undelivered
        )
        test = suggest(OWN, "sudo backstay config check --test-alert")
        yield f"NEXT: fix the alert receiver or correct `alert` in backstay.toml, then run `{test}`"


def _facts(cluster: ClusterStatus) -> Iterator[tuple[str, object]]:
    yield "Cluster", cluster.label
    if cluster.retired is None:
        yield "Data at risk", _at_risk(cluster)
    if cluster.assessed:
        yield "Last backup", cluster.assessed
    yield "Last drill", _last_drill(cluster)
    if cluster.promised is not None and cluster.promised.changes_kept is not None:
        yield from _kept_changes(cluster, cluster.promised.changes_kept)
    elif cluster.archived is not None:
        yield "Archive", f"all changes up to {moment(cluster.archived, seconds=True)}"
    for note in (finding for finding in cluster.findings if finding.code == AUTH_UNSAVED.code):
        yield "Unsaved", f"{note.evidence}; a backup will be taken within an hour"
    if encrypted := [copy for copy in cluster.copies if copy.state and copy.state.is_encrypted]:
        yield "Private key", _key_use(encrypted)
    for note in (finding for finding in cluster.findings if finding.code == KEYS_ON_HOST.code):
        if note.severity is Severity.NOTE:
            keys = "these keys" if ", " in note.evidence else "this key"
            yield "Local keys", f"{note.evidence}; move {keys} off this host"
    if store_keys := sorted({name for copy in cluster.copies if copy.state for name in copy.state.store_keys}):
        yield "Encryption", f"values are encrypted by `backstay serve`; restoring requires {' and '.join(store_keys)}"
    if cluster.promised is not None:
        yield "Next backup", _next_backup(cluster)
    for note in (finding for finding in cluster.findings if finding.code == TIMER_SLOW.code):
        yield "Timer", f"{note.evidence}; {note.remedy}"
    if cluster.etcd is not None:
        yield "etcd", cluster.etcd.summary(cluster.now)
    if cluster.defragmentation:
        yield "Defragment", cluster.defragmentation
    if cluster.is_silenced and (silence := cluster.silence) is not None:
        yield "Silence", f"until {moment(silence.until)}, set by {silence.user} on {silence.host}: {silence.reason}"
    if cluster.has_alert is False and cluster.retired is None:
        yield "Alerts", NO_ALERT


def _next_backup(cluster: ClusterStatus) -> str:
    if cluster.is_running:
        return "in progress"
    if removed := next((note for note in cluster.findings if note.code == TIMER_REMOVED.code), None):
        return f"the timer on this host was removed; {removed.remedy}"
    return "as soon as `backstay run` starts" if cluster.next_start is None else moment(cluster.next_start)


def _kept_changes(cluster: ClusterStatus, kept: timedelta) -> Iterator[tuple[str, str]]:
    if cluster.archived is not None and _loss(cluster) is None:
        yield "Archive", f"covers changes up to {moment(cluster.archived)}; kept for at least {span_text(kept)}"
    for why, names in pauses(cluster.kept_changes).items():
        yield "Paused", f"changes are not being archived to {enumerated(names)}: {why}"


def _loss(cluster: ClusterStatus) -> Event | None:
    """Return the most recent event in which etcd's data was lost by being replaced, or None. After such an event, new
    backups and archived changes no longer protect the original data.
    """
    losses = [event for event in cluster.events if event.backup.kind is not None and not event.backup.is_deletion]
    return losses[-1] if losses else None


def _at_risk(cluster: ClusterStatus) -> str:
    if (loss := _loss(cluster)) is not None:
        return f"changes between {moment(loss.last_saved)} and the data loss"
    if cluster.has_corrupt_newest:
        if cluster.lost_now is None:
            return "all data, because no intact backup was found"
        return f"the last {span_text(cluster.lost_now)} of changes, because the latest backup is corrupt"
    if cluster.lost_now is None:
        is_undated = any(copy.state is not None and copy.state.future for copy in cluster.copies)
        return f"unknown because no backup {'has a valid timestamp' if is_undated else 'was found'}"
    limit = "" if cluster.rpo is None else f" (RPO: {span_text(cluster.rpo)})"
    if cluster.promised is not None and cluster.promised.changes_kept is not None:
        is_paused = bool(cluster.kept_changes) and all(report.paused for report in cluster.kept_changes.values())
        limit = f" (warning threshold: {span_text(LONGEST_PAUSE)}){'; archiving is paused' if is_paused else ''}"
    if cluster.auth_change is not None:
        limit = ", including a change to users or roles"
    return f"the last {span_text(cluster.lost_now)} of changes{limit}"


def _last_drill(cluster: ClusterStatus) -> str:
    if failures := [copy.state.failed_drill.time for copy in cluster.copies if copy.state and copy.state.failed_drill]:
        return f"failed on {day(max(failures))}"
    drill = cluster.rebuilt
    if drill is None or drill.seconds is None:
        return "none yet"
    result = "passed" if drill.level == DRILLED else "file restored without starting etcd"
    limit = "" if cluster.promised is None else f" (RTO: {span_text(cluster.promised.rto)})"
    return f"{result} on {day(drill.time)} in {took_text(timedelta(seconds=drill.seconds))}{limit}"


def _key_use(copies: Sequence[CopyStatus]) -> str:
    """Describe when a private key was last used or tested successfully. Scheduled restore tests do not count, because
    they decrypt with the host's own key and therefore cannot show that an operator still has the private key.
    """
    used = {copy.name: copy.state.key_used for copy in copies if copy.state and copy.state.key_used}
    if not used:
        return f"not yet tested; run `{suggest(OWN, 'backstay recipient test {} --identity -', copies[0].name)}`"
    text = f"last tested on {day(max(used.values()))}"
    untested = [copy.name for copy in copies if copy.name not in used]
    return f"{text}; not yet tested with {named_repositories(untested)}" if untested else text


def _row(copy: CopyStatus, *, verbose: bool) -> Sequence[object]:
    name = f"{copy.name} ({copy.place.site})" if copy.place.site else copy.name
    if copy.state is None:
        return (name, _why_unread(copy), "?")
    newest = "-" if copy.state.newest is None else time_cell(copy.state.newest)
    verified = copy.state.verified
    if verified is not None and verified.point != copy.state.point and not verbose:
        return (name, newest, f"an earlier backup, on {day(verified.time)}")
    return (name, newest, _verification(verified, verbose=verbose))


def _why_unread(copy: CopyStatus) -> str:
    if copy.is_elsewhere:
        return "not on this machine"
    if isinstance(copy.failure, errors.RepositoryMissing | errors.StorageAbsent):
        return "not found"
    return "timed out" if is_timeout(copy.failure) else "cannot be read"


def _verification(verified: Verified | None, *, verbose: bool) -> str | Cell:
    if verified is None:
        return "never"
    text = f"{verified.level} {verified.time:%Y-%m-%d}"
    whole = f"{verified.point}: {text} by {verified.engine}" if verbose else text
    return Cell(whole, f"{level_text(verified.level)} on {day(verified.time)}")
