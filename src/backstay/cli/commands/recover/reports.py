"""Formats the plans and reports of `backstay recover` so that they fit an 80x24 terminal.

Most plans consist of a sentence that describes the problem, any warnings, and a summary. Their summaries share the same
main rows. `in_full` (-v) adds the steps, IDs, routine notices and alternative sources. They are printed above the
summary so that the summary stays visible.
"""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta

from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import Cell, bullets, columns, pairs, printable
from backstay.cli.output.times import moment, time_cell
from backstay.errors.suggest import OWN, options, suggest
from backstay.host.control_plane import API_SERVER, CONTROLLERS, ETCD, Supervisor
from backstay.jobs.recovery.executor import pki_reminders
from backstay.jobs.recovery.later_pki import PkiPlan, PkiReport
from backstay.recover import (
    JoinPlan,
    JoinReport,
    LeavePlan,
    LeaveReport,
    PlannedStep,
    RecoverPlan,
    RecoverReport,
    RollbackReport,
    StandByPlan,
    StandByReport,
)
from backstay.recover.bootstrap.lost_changes import Keys
from backstay.recover.first_member import VALID_SECONDS
from backstay.recover.host.plan import ID_FORMAT, PkiAction
from backstay.recover.sources.choice import SourceChoice
from backstay.recover.sources.rows import SourceRow
from backstay.text.notices import Routine, WithNotices, warnings_of
from backstay.text.plural import counted, enumerated, plural
from backstay.text.values import span_text

_LONGEST_QUESTION = 72
_PKI = {
    PkiAction.RESTORE: "the saved CAs, service account key and flags are restored so that the nodes can reconnect (use --pki keep "
    "to keep the current ones)",
    PkiAction.KEEP: "the current CA and service account key are kept, so the original nodes and users cannot connect (use --pki "
    "restore to restore the saved keys)",
    PkiAction.KEEP_ROTATED: "the current keys are kept because the CA or service account key was rotated after this backup "
    "(use --pki restore to restore the saved keys)",
    PkiAction.ASK: "the current keys differ from the keys in the backup, so you must choose --pki restore or --pki keep",
}
_PKI_RESTORED = "the saved CAs, service account key and flags are restored"


def plan_text(plan: RecoverPlan, *, in_full: bool) -> str:
    """Format the plan for creating a new cluster on this host."""
    owner, row = plan.owner, plan.sources[0]
    basis = ", based on the last restore test" if plan.is_timed_by_drill else ""
    exact: list[tuple[str, object]] = [
        ("Cluster", f"{plan.cluster_name} at {plan.client_url}"),
        ("Reads", plan.source),
        ("Revision", f"{plan.revision_before}, bumped to {plan.revision_after}"),
        ("Data", f"{plan.data_directory}, owner {owner.uid}:{owner.gid}, mode {owner.mode:04o}"),
        ("Takes", f"{plan.seconds:.1f} s{basis}"),
    ]
    details = [
        _steps(plan.steps),
        f"Changes to the data:\n{bullets(plan.changes)}",
        pairs(exact),
        *runners_up(plan.sources),
    ]
    rows = [
        restores_row(row, plan.missing_keys, own=str(plan.data_directory)),
        loses_row(row, plan.why_incomplete, adopts_log=plan.adopts_log, is_reinstalled=plan.is_reinstalled),
        *pki_rows(plan.pki),
        *_effects(plan),
    ]
    if plan.expected:
        rows.append(
            ("Then", f"{', '.join(host.name for host in plan.expected)} must join; the report shows the command")
        )
    return plan_screen(plan, plan.situation, details, [pairs(rows)], in_full=in_full)


def plan_screen(
    plan: WithNotices, situation: str, details: Sequence[str], summary: Sequence[str], *, in_full: bool
) -> str:
    """Assemble the paragraphs of a plan. `situation` is empty in plans created by earlier releases."""
    heading = [paragraph(printable(f"{_capitalized(situation)}."), indent="")] if situation else []
    middle = [*details, *notes(plan.notices)] if in_full else notes(warnings_of(plan))
    return "\n\n".join([*heading, *middle, *summary])


def _capitalized(sentence: str) -> str:
    """Capitalise a sentence unless it starts with "etcd", which is the only name that can begin a plan's `situation`."""
    return sentence if sentence.startswith(f"{ETCD} ") else sentence[0].upper() + sentence[1:]


def question(verb: str, other_sources: int = 0, *, in_full: bool) -> str:
    """Return the confirmation prompt for a plan. Unless `in_full` is set, it includes a hint about what -v would show."""
    others = f" and {counted(other_sources, 'other restore source')}" if other_sources else ""
    return f"{verb}?" if in_full else f"{verb}? (-v shows the steps{others})"


def name_question(verb: str, name: str, *, in_full: bool) -> str:
    """Return the prompt that asks the user to confirm by typing a member name."""
    text = f"To {verb[0].lower()}{verb[1:]}, type the member name {name}"
    with_hint = f"{text} (-v shows the steps)"
    return text if in_full or len(with_hint) > _LONGEST_QUESTION else with_hint


def restores_row(row: SourceRow, missing: int | None, *, own: str = "", host: str = "") -> tuple[str, object]:
    """Return the "Restores" row, which shows the source and its key count. `missing` is the number of keys in the
    latest backup that the source does not contain.
    """
    text = source_title(row, own)
    if host:
        text += f", restored on {host}" if row.repository and not row.added_log else f" on {host}"
    if row.keys is not None:
        text += f" ({_keys_text(row.keys, row)})"
    lacks = f"; missing {counted(missing, 'key')} from the latest backup" if missing else ""
    return "Restores", text + lacks


def _keys_text(keys: int, row: SourceRow | None) -> str:
    """Format a restore source's key count. If a WAL was added to a backup, add "in total" so that the count is not
    mistaken for the number of keys in the WAL.
    """
    return counted(keys, "key") + (" in total" if row is not None and row.added_log else "")


def loses_row(row: SourceRow, why_incomplete: str, *, adopts_log: bool, is_reinstalled: bool) -> tuple[str, object]:
    """Return the "Data loss" row. `why_incomplete` is empty if no acknowledged writes will be lost."""
    if not why_incomplete:
        return "Data loss", "none"
    lost = loss_text(row, why_incomplete if adopts_log else "")
    return "Data loss", f"{lost}, plus the new cluster's data" if is_reinstalled else lost


def pki_rows(pki: PkiAction) -> list[tuple[str, object]]:
    """Return the "Keys" row if the host's CA or service account signing key differs from the backup."""
    return [("Keys", _PKI[pki])] if pki else []


def _effects(plan: RecoverPlan | JoinPlan) -> list[tuple[str, object]]:
    names = [component.name for component in plan.components]
    is_k0s = any(component.supervisor is Supervisor.K0S for component in plan.components)
    is_whole = is_k0s or set(names) == {ETCD, API_SERVER, *CONTROLLERS}
    what = "etcd and the control plane" if is_whole else ", ".join(names)
    kept = ", ".join(str(exchange.kept) for exchange in plan.exchanges)
    restart = f"{what} (about {max(1, round(plan.seconds))} s of downtime)"
    return [
        *unreadable_rows(plan.unreadable),
        ("Restarts", "nothing; start etcd manually afterwards" if plan.start_command else restart),
        (
            "Old data",
            f"kept as {kept}"
            if plan.has_database
            else "there is no database to keep; any other etcd files are moved aside",
        ),
    ]


def unreadable_rows(unreadable: Sequence[str]) -> list[tuple[str, object]]:
    """Return the "Unreadable" rows, which describe values that cannot be decrypted with any available key."""
    return [("Unreadable", line) for line in unreadable]


def notes(lines: Sequence[str]) -> list[str]:
    """Return a "Note:" paragraph that lists `lines`, or an empty list if there are none."""
    return [f"Note:\n{bullets(lines)}"] if lines else []


def source_title(row: SourceRow, own: str = "") -> str:
    """Return a human-readable description of a restore source. `own` is the data directory of this host's member."""
    if not row.repository:
        return row.title or row.name
    time = moment(datetime.fromisoformat(row.backup_time), seconds=row.needs_seconds)
    backup = f"the backup of {time} in repository {row.repository}"
    if not row.added_log:
        return backup
    log = "etcd's WAL" if row.added_log == own else f"the WAL in {row.added_log}"
    return f"{backup}, plus later writes from {log}"


def runners_up(rows: Sequence[SourceRow]) -> list[str]:
    """Return the paragraphs that list the alternative restore sources and the sources that were rejected."""
    usable = [
        (row.options, _time_cell(row), _known(row.revision), _known(row.keys), _lost(row, "later writes"))
        for row in rows[1:]
        if not row.problem
    ]
    left_out = [f"{row.name}: {row.problem}" for row in rows[1:] if row.problem]
    table = columns(
        ("OPTIONS", Cell("TIME", "TIME (UTC)"), "REVISION", "KEYS", "LOSES"), usable, optional=("REVISION", "KEYS")
    )
    return [
        *([f"Other sources:\n{table}"] if usable else []),
        *([f"Not used:\n{bullets(left_out)}"] if left_out else []),
    ]


def source_text(choice: SourceChoice, *, in_full: bool) -> str:
    """Describe the chosen restore source, for a Kubernetes distribution that restores the data itself."""
    row = choice.rows[0]
    lost = "none (all writes acknowledged by this member are preserved)"
    if choice.why_incomplete:
        lost = loss_text(row, choice.why_incomplete if choice.local.files is not None else "")
    warnings = [notice for notice in choice.notices if not isinstance(notice, Routine)]
    before = [*runners_up(choice.rows), *notes(choice.notices)] if in_full else notes(warnings)
    return "\n\n".join([*before, pairs([restores_row(row, None), ("Data loss", lost)])])


def loss_text(row: SourceRow, why_incomplete: str) -> str:
    """Describe the data that is lost by restoring from an incomplete source. Pass `why_incomplete` only if the source
    includes a member's WAL.
    """
    when = moment(datetime.fromisoformat(row.time), seconds=True) if row.time else ""
    if row.lost_revisions is not None:
        return f"{_lost(row)}, written after {when}" if row.lost_seconds is None and when else _lost(row)
    if why_incomplete:
        return f"{_lost(row)}, because {why_incomplete}" + (f"; the source contains data as of {when}" if when else "")
    return f"all writes after {when or 'this restore point'}"


def _lost(row: SourceRow, otherwise: str = "unknown") -> str:
    return _amounts(row.lost_seconds, row.lost_revisions) or otherwise


def _amounts(seconds: int | None, revisions: int | None) -> str:
    """Format a data loss as a duration and a number of revisions, omitting whichever is unknown."""
    time = "" if seconds is None else span_text(timedelta(seconds=seconds))
    count = "" if revisions is None else counted(revisions, "revision")
    return ", ".join(filter(None, (time, count)))


def _time_cell(row: SourceRow) -> object:
    return time_cell(datetime.fromisoformat(row.time)) if row.time else "unknown"


def _known(number: int | None) -> object:
    return "unknown" if number is None else number


def join_plan_text(plan: JoinPlan, *, in_full: bool) -> str:
    """Format the plan for joining a cluster."""
    exact = [
        ("Joins as", f"{plan.cluster_name} at {', '.join(plan.peer_urls)}"),
        ("Through", f"{plan.url} (cluster {plan.cluster})"),
        *([("In place of", f"{plan.replaced_name} (member {plan.replaced})")] if plan.replaced else []),
    ]
    rows = [*join_rows(plan.voters, [plan.cluster_name] if plan.may_lose_writes else []), *_effects(plan)]
    if plan.replaced_name not in ("", plan.cluster_name):
        rows.append(("Removes", f"member {plan.replaced_name}"))
    return plan_screen(plan, plan.situation, [_steps(plan.steps), pairs(exact)], [pairs(rows)], in_full=in_full)


def join_rows(kept: Sequence[str], losing: Sequence[str]) -> list[tuple[str, object]]:
    """Return the first rows of a join plan. `kept` lists the members that keep running. `losing` lists the members
    whose unreplicated writes may be lost.
    """
    lost = "none (all acknowledged writes are preserved)"
    if losing:
        lost = f"any writes that exist only on {', '.join(losing)}"
    return [
        ("Restores", f"all keys, copied from the running {plural(len(kept), 'member')} {enumerated(kept)}"),
        ("Data loss", lost),
    ]


def leave_plan_text(plan: LeavePlan) -> str:
    """Format the plan for removing a member."""
    summary = pairs([("Removes", plan.name), ("Remaining", ", ".join(plan.remaining))])
    return "\n\n".join([*notes(plan.notices), summary])


def leave_text(report: LeaveReport) -> str:
    """Format the report shown after a member has been removed."""
    return pairs([("Removed", report.name), ("Remaining", ", ".join(report.remaining))])


def stand_by_plan_text(plan: StandByPlan) -> str:
    """Format the plan for `recover --stand-by`."""
    return f"{_steps(plan.steps)}\n\nNote:\n{bullets(plan.notices)}"


def report_text(report: RecoverReport, *, in_full: bool) -> str:
    """Format the report shown after a new cluster has been created on this host."""
    rows = [*recovered_rows(report), *backup_rows(report.backups, in_full=in_full), *_kept_rows(report.kept)]
    parts = [
        *([*report_details(report), *lost_keys(report)] if in_full else ()),
        *notes(shown_notes(report, in_full=in_full)),
        f"{pairs(rows)}\n{lost_text(report, in_full=in_full)}",
        *_start_by_hand(report.start_command),
        *reminders([*report.omissions, *report.reminders]),
    ]
    if report.next_hosts:
        parts.append(_next(report.next_hosts, report.next_command))
    return "\n\n".join(parts)


def shown_notes(report: RecoverReport | JoinReport, *, in_full: bool) -> list[str]:
    """Return the notes to display. Notes that do not require any action are shown only with -v."""
    return [note for note in report.notes if in_full or note not in report.routine_notes]


def report_details(report: RecoverReport) -> list[str]:
    """Return the paragraphs that -v adds to the report: step durations, key counts per resource and how the data was verified."""
    who = "a real etcd" if report.proven_by.startswith("etcd") or not report.proven_by else report.proven_by
    proof = f"a restore test with {who}" if report.proof == "quarantine" else "file checksums only (no restore test)"
    rows = [
        ("Read", report.snapshot),
        ("Revision", f"{report.revision_before} in the restored data, {report.revision_after} now"),
        ("Verified by", proof),
        ("Ready after", f"{report.seconds_to_ready:.1f} s"),
        ("Journal", report.journal),
    ]
    return [
        columns(("STEP", "SECONDS"), [(name, f"{seconds:.1f}") for name, seconds in report.seconds.items()]),
        *([columns(("RESOURCE", "KEYS"), list(report.resources.items()))] if report.resources else []),
        pairs(rows),
    ]


def recovered_rows(report: RecoverReport) -> list[tuple[str, object]]:
    """Return the first rows of a recovery report, which show what was recovered and from which source."""
    keys = _keys_text(report.keys, report.source)
    recovered = ("Recovered", f"{report.cluster_name} from {_title_in(report)} ({keys})")
    return [recovered, ("Keys", _PKI_RESTORED)] if report.pki is PkiAction.RESTORE else [recovered]


def _title_in(report: RecoverReport) -> str:
    return source_title(report.source, report.data_directory) if report.source is not None else report.snapshot


def backup_rows(backups: Sequence[str], *, in_full: bool) -> list[tuple[str, object]]:
    """Return the "Backed up" row if any new backups were taken. Each backup is given as REPO@BACKUP."""
    repositories = dict.fromkeys(backup.partition("@")[0] for backup in backups)
    destinations = f"a new backup was saved to {plural(len(repositories), 'repository', 'repositories')} {enumerated(repositories)}"
    return [("Backed up", ", ".join(backups) if in_full else destinations)] if backups else []


def _kept_rows(kept: Sequence[str]) -> list[tuple[str, object]]:
    return [("Old data", f"kept as {', '.join(kept)}; delete it when you no longer need it")] if kept else []


def reminders(lines: Sequence[str]) -> list[str]:
    """Return a paragraph that lists the remaining manual steps, or an empty list if there are none."""
    return [f"Now:\n{bullets(dict.fromkeys(lines))}"] if lines else []


def join_text(report: JoinReport, *, in_full: bool) -> str:
    """Format the report of a join, ending with the command to run on the next host, if there is one."""
    rows = [
        ("Joined", f"{report.joined}, through {report.url}"),
        members_row(report),
        *backup_rows(report.backups, in_full=in_full),
        *_kept_rows(report.kept),
    ]
    parts = [*(join_details(report) if in_full else ()), pairs(rows), *notes(shown_notes(report, in_full=in_full))]
    if report.next_hosts:
        parts.append(_next(report.next_hosts, report.next_command))
    return "\n\n".join(parts)


def members_row(report: JoinReport) -> tuple[str, object]:
    """Return the row that lists the members after a join and states whether their data was compared."""
    names = ", ".join(sorted(member["name"] or member["id"] for member in report.members))
    compared = (
        "all with the same data" if report.hash is not None else "not compared because etcd requires authentication"
    )
    return "Members", f"{names}, {compared}"


def join_details(report: JoinReport) -> list[str]:
    """Return the paragraphs that -v adds to a join report: member IDs, timings and the checksum."""
    members = [(member["name"], member["role"], member["id"], member["url"]) for member in report.members]
    rows = [
        ("Promoted after", f"{report.seconds_to_voter:.1f} s"),
        ("Ready after", f"{report.seconds_to_ready:.1f} s"),
        *([("Checksum", f"{report.hash} at revision {report.revision}")] if report.hash is not None else []),
        ("Journal", report.journal),
    ]
    return [columns(("MEMBER", "ROLE", "ID", "ENDPOINT"), members), pairs(rows)]


def stand_by_text(report: StandByReport, *, in_full: bool) -> str:
    """Format the report of `recover --stand-by`. The report includes a --seen option, which the user normally passes to
    `recover` on the host that creates the cluster.
    """
    rows = [("On standby", report.host)]
    if in_full:
        rows += [("Manifests", f"moved to {report.aside}"), ("Journal", report.journal)]
    seen = options("--seen", [report.survivor])
    if report.founder == report.host:
        return (
            f"{pairs(rows)}\n\nNext, create the new cluster on this host: run `sudo backstay recover` with the --seen "
            "option that each of the other hosts printed. If you run `backstay doctor` on another host, pass it this "
            f"option:\n {seen}"
        )
    where = "On the host that will recover the cluster,"
    if report.founder:
        where = f"On {report.founder}, within {VALID_SECONDS // 60} minutes,"
    return f"{pairs(rows)}\n\n{where} run `sudo backstay recover` with this option:\n {seen}"


def lost_text(report: RecoverReport, *, in_full: bool) -> str:
    """Describe how much data was lost in a recovery."""
    loss = report.loss
    if report.lost_nothing:
        lost = "nothing. All acknowledged writes were recovered."
    elif not loss.why_unknown:
        lost = f"{counted(loss.revisions, 'revision')}, according to the old data"
    elif report.lost_revisions is not None:
        lost = f"{_amounts(report.lost_seconds, report.lost_revisions)}, according to the member's WAL"
    elif report.why_incomplete:
        lost = f"unknown because {report.why_incomplete}"
    else:
        lost = loss_text(report.source, "") if report.source is not None else "all writes made after this source"
        lost += f". The old data could not be compared: {loss.why_unknown}" if in_full else ""
    lines = [paragraph(f"Lost: {printable(lost)}")]
    if not in_full:
        changed = ((what, keys) for what, keys in _changed_keys(report) if keys.count)
        lines += [bullets([f"keys {what}: {keys.count}, such as {keys.listed[0]}"]) for what, keys in changed]
    return "\n".join(lines)


def _changed_keys(report: RecoverReport) -> list[tuple[str, Keys]]:
    """Return the keys whose creation, change or deletion was undone by the recovery. The list is empty if nothing was
    lost or the loss is unknown.
    """
    loss = report.loss
    if report.lost_nothing or loss.why_unknown:
        return []
    return [
        ("created (now removed)", loss.created),
        ("changed (now reverted)", loss.changed),
        ("deleted (now restored)", loss.deleted),
    ]


def lost_keys(report: RecoverReport) -> list[str]:
    """Return the paragraph that lists the keys whose changes were lost, if they are known."""
    if not (kinds := _changed_keys(report)):
        return []
    lines = [paragraph(f"Since {printable(_title_in(report))}:")]
    for what, keys in kinds:
        lines.append(f"  keys {what}: {keys.count}")
        lines += [f"    {printable(key)}" for key in keys.listed]
        if keys.count > len(keys.listed):
            lines.append(f"    and {keys.count - len(keys.listed)} more")
    return ["\n".join(lines)]


def recovery_title(identifier: str) -> str:
    """Return a human-readable description of a recovery from its ID, which is its start time."""
    began = datetime.strptime(identifier, ID_FORMAT).replace(tzinfo=UTC)
    return f"the recovery started at {moment(began, seconds=True)}"


def pki_plan_text(plan: PkiPlan) -> str:
    """Format the plan for restoring only the saved CAs and keys."""
    rows = [
        ("Keys", f"{_PKI_RESTORED} so that the nodes can reconnect"),
        ("Locks out", "clients with a certificate or token issued since the reinstallation"),
        ("Restarts", f"etcd, the control plane and the kubelet on {', '.join(plan.hosts)}"),
        ("Data", "unchanged; --rollback would undo the entire recovery, not just the change of keys"),
    ]
    return "\n\n".join([*notes(plan.omissions), pairs(rows)])


def pki_question_text(doubt: str) -> str:
    """Return the explanation shown before the user is asked whether to restore the saved keys."""
    heading = paragraph(
        printable(f"The CA or the service account signing key differs from the backup, and {doubt}."), indent=""
    )
    rows = [
        (
            "restore",
            "restore the saved keys and flags so that the nodes and users of the backed-up cluster can connect",
        ),
        ("keep", "keep the current keys, for example if you replaced the saved keys because they were compromised"),
    ]
    return f"{heading}\n\n{pairs(rows)}\n"


def pki_text(report: PkiReport, *, in_full: bool) -> str:
    """Format the report shown after the saved CAs and keys have been restored."""
    rows = [
        ("Keys", f"{_PKI_RESTORED} on {', '.join(report.hosts)}"),
        *backup_rows(report.backups, in_full=in_full),
    ]
    return "\n\n".join([pairs(rows), *reminders([*report.omissions, *pki_reminders(PkiAction.RESTORE), *report.notes])])


def rollback_text(report: RollbackReport, *, in_full: bool) -> str:
    """Format the report of a rollback."""
    rows: list[tuple[str, object]] = [
        ("Rolled back", recovery_title(report.id)),
        ("Old data", ", ".join(report.restored) or "none"),
    ]
    if report.kept:
        rows.append(("Kept", f"the recovered data, in {', '.join(report.kept)}"))
    started = ", ".join(report.started)
    if report.answers or not started:
        rows.append(("Started", started or "nothing"))
    else:
        rows.append(("Starting", f"{started}; check their health with `{suggest(OWN, 'sudo backstay doctor')}`"))
    if in_full:
        rows.append(("Journal", report.journal))
    return "\n\n".join([pairs(rows), *reminders(report.notes), *_start_by_hand(report.start_command)])


def _start_by_hand(command: str) -> list[str]:
    return [f"The data has been restored. Start etcd as before:\n  {command}"] if command else []


def _steps(steps: Iterable[PlannedStep]) -> str:
    rows = [(number, f"~{step.seconds:.0f}", step.title) for number, step in enumerate(steps, start=1)]
    return columns(("", "SECONDS", "STEP"), rows)


def _next(hosts: tuple[str, ...], command: str) -> str:
    """Format the command to run on the next host, on its own line so that it can be copied."""
    others = f", then on {', '.join(hosts[1:])}" if hosts[1:] else ""
    return f"Next, on {hosts[0]}{others}:\n  {command}"
