"""`backstay backup`: back up the running etcd to all configured destinations, or back up any source to one repository."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

import click

from backstay import errors
from backstay.backups.agent.destination import Stored
from backstay.backups.all_copies.backups import Backup, BackupCopy
from backstay.backups.companions.paths import LAYOUTS
from backstay.backups.create.create import BackupPlan, plan_backup
from backstay.backups.create.settings import BackupOptions
from backstay.cli import invocation
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.packed_snapshots import adopt_log_option
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import ask_password, connection_options
from backstay.cli.output.backups import point_rows
from backstay.cli.output.copies import copy_plain, warn_of_failures
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import pairs, printable
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, arguments, suggest
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.jobs.backup.manual_backup import BackupRequest, ManualBackup, scheduled_cluster
from backstay.repository.notes.tags import require_tag
from backstay.repository.retention.holds import LONGEST_REASON
from backstay.resolve.breaks import warn_of, warn_of_breaks
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repository_names import look_up
from backstay.runtime.malloc import keep_small_blocks
from backstay.sources import LIVE
from backstay.text.plural import counted, enumerated
from backstay.text.values import size_text
lazy from backstay.cli.commands.restore.companions import companion_plain
lazy from backstay.config.model import Cluster
lazy from backstay.daemon.options import RunOptions
lazy from backstay.daemon.single_run import back_up_now
lazy from backstay.resolve.default_repository import configured_repositories


@dataclass(frozen=True, slots=True, kw_only=True)
class _NewBackup:
    """A newly taken backup, with the result for each destination that stored it and the error for each that failed."""

    cluster: str
    time: datetime
    seconds: float
    tags: tuple[str, ...]
    stored: Mapping[str, Stored]
    failures: Mapping[str, errors.BackstayError] = field(default_factory=dict)

    @property
    def backup(self) -> Backup:
        """The backup with all of its stored copies, listing repositories before plain destinations."""
        copies = (
            BackupCopy(
                place=name,
                id=stored.point,
                cluster=self.cluster,
                time=self.time,
                size=stored.bytes,
                tags=self.tags,
                manifest=stored.manifest,
                facts=stored.facts,
            )
            for name, stored in self.stored.items()
        )
        return Backup(tuple(sorted(copies, key=lambda copy: copy.manifest is None)))

    @property
    def warnings(self) -> list[Finding]:
        """The warnings to report. Warnings about data loss (history breaks) are included only if this backup detected a
        new loss, because earlier ones have already been reported.
        """
        return [
            finding
            for stored in self.stored.values()
            for finding in stored.findings
            if finding.severity > Severity.NOTE and (stored.is_break or finding.code != HISTORY_BREAK.code)
        ]


@repository_command(
    examples="""
    backstay backup
    backstay backup --tag before-upgrade --hold --reason "until 3.7 runs"
    backstay backup s3://bucket/etcd --from backup.db --cluster prod-1
    backstay backup /mnt/backups --with-companions kubeadm --companion-recipient age1...
    backstay backup /mnt/backups --dry-run
    """,
    changes=True,
)
@connection_options
@click.option(
    "--from",
    "source",
    default=LIVE,
    metavar="FILE|DIR|live",
    help="The source to back up: a snapshot file, a data directory, or `live` (the default) for the running etcd.",
)
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster. Default: taken from backstay.toml, otherwise `etcd`.",
)
@click.option(
    "--tag", multiple=True, metavar="TEXT", help="A tag that you can use to select the backup later; may be repeated."
)
@click.option("--hold", is_flag=True, help="Protect the backup from deletion until you run `backstay hold remove`.")
@click.option(
    "--reason", default="", metavar="TEXT", help="The reason to record for --hold. Default: the value of --tag."
)
@click.option(
    "--with-companions",
    "companions",
    multiple=True,
    metavar="LAYOUT|PATH",
    help="Also back up the control-plane files; may be repeated. Specify the type of installation "
    f"({', '.join(LAYOUTS)}) or the path of the files.",
)
@click.option(
    "--companion-recipient",
    "companion_recipients",
    multiple=True,
    metavar="AGE1...",
    help="An age public key for encrypting the control-plane files (--with-companions); may be repeated. Only the "
    "matching private keys can then decrypt these files.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for the temporary snapshot.",
)
@adopt_log_option
@copies_argument()
def command(
    call: RepositoryCall,
    *,
    source: str,
    cluster: str,
    tag: tuple[str, ...],
    hold: bool,
    reason: str,
    companions: tuple[str, ...],
    companion_recipients: tuple[str, ...],
    scratch: Path | None,
    adopt_log: bool,
    connection: ConnectionSettings,
) -> int:
    """Take a backup now and store it in every repository in backstay.toml, or only in REPO. Most backups are incremental, but each
    one can restore the complete database.

    The source is verified first and rejected if it is corrupt. This host records its last backup in --state-dir; if that record is
    lost, the next backup is a full one. No identity (private key) is required. The exit status is 3 if the backup succeeded with a
    warning, for example because etcd has lost data since the last backup or because one repository was unreachable.

    --with-companions also stores the control-plane files needed for a restore: certificates, static pod manifests, the
    EncryptionConfiguration, kubeconfigs and tokens. --companion-recipient encrypts these files to a different public key, so that
    an operator can restore etcd's data without gaining access to the cluster's private keys.

    If the cluster and REPO are defined in backstay.toml, the command uses the settings from that file, including
    `companions`. If you omit REPO, the command works like `backstay run --now` but skips the restore test and stores
    tags unencrypted. To back up a different source or different control-plane files, you must specify REPO.

    For scheduled backups, use `backstay run`; to save a plain file, use `backstay snapshot save`.
    """
    for word in tag:
        require_tag(word)
    why = _reason(hold, reason, tag)
    request = BackupRequest(
        location=call.location,
        cluster=cluster,
        connection=connection,
        ask_password=ask_password,
        source=source,
        companions=companions,
        companion_recipients=companion_recipients,
        scratch=scratch,
        adopt_log=adopt_log,
        is_dry_run=call.dry_run,
    )
    keep_small_blocks()
    scheduled = None if call.location else scheduled_cluster(request, call.access)
    if scheduled is None:
        return _back_up_to_one(_with_repository(call), request, tag, why)
    if call.dry_run:
        _show_plan_for_all(call, request, scheduled)
        return ExitStatus.OK
    return _back_up_to_all(call, replace(request, cluster=scheduled.name), tag, why)


def _back_up_to_all(call: RepositoryCall, request: BackupRequest, tags: tuple[str, ...], why: str) -> int:
    """Back up to all destinations using the same code as `run --now`, so that the schedule, alerts, metrics and other
    hosts take the backup into account.
    """
    options = RunOptions(
        cluster=request.cluster,
        connection=request.connection,
        access=call.access,
        scratch=request.scratch,
        is_requested=True,
        is_backup=True,
        is_dry_run=False,
        ask_password=ask_password,
        keep_log=invocation.current().log.keep,
    )
    report = back_up_now(options, call.reporting)
    failures = {outcome.name: outcome.failure for outcome in report.outcomes if outcome.failure is not None}
    if not report.has_saved:
        raise report.source_failure or next(iter(failures.values()))
    new = _NewBackup(
        cluster=report.cluster,
        time=report.started,
        seconds=report.seconds,
        tags=tags,
        stored={outcome.name: outcome.stored for outcome in report.outcomes if outcome.stored is not None},
        failures=failures,
    )
    return _finish(call, new, why, public_tags=tags)


def _back_up_to_one(call: RepositoryCall, request: BackupRequest, tags: tuple[str, ...], why: str) -> int:
    backup = ManualBackup(replace(request, location=call.location), call.access, call.reporting)
    if call.dry_run:
        _show_plan(call, backup, [call.name])
        return ExitStatus.OK
    with call.progress() as progress, call.opened() as repository:
        report = backup.create(repository, BackupOptions(tags=tags), progress)
        if report.broken is not None:
            call.reporting.warn(f"since the last backup, {report.broken}", code=HISTORY_BREAK.code)
            warn_of_breaks(repository, call.access, backup.settings.cluster, call.reporting)
        stored = Stored.of(report, (*backup.gaps(repository), *report.findings))
    point = report.point.manifest
    new = _NewBackup(
        cluster=point.cluster, time=point.time, seconds=report.seconds, tags=tags, stored={call.name: stored}
    )
    return _finish(call, new, why)


def _with_repository(call: RepositoryCall) -> RepositoryCall:
    """Return the command context for the repository to back up to. This is the repository that the user specified, or
    else the only one in backstay.toml.

    Raise `Usage` if no single repository can be selected, or if the destination stores plain files.
    """
    if call.location:
        return _call_for(call, call.name)
    names = [named.entry.name for named in configured_repositories(call.access.config, call.environment)]
    if len(names) != 1:
        raise errors.Usage(
            "you must specify a repository or a cluster defined in backstay.toml",
            why="backstay can back up to all repositories at once only if the cluster is defined in backstay.toml "
            "and you do not override its endpoints or control-plane files",
            next_step=f"add --cluster NAME, or specify one of these repositories: {', '.join(names) or 'none'}",
        )
    return _call_for(call, names[0])


def _call_for(call: RepositoryCall, name: str) -> RepositoryCall:
    named = look_up(name, call.access.config, call.environment, Path())
    if named is None:
        return call
    access = replace(call.access.of(named.configuration), named=named)
    return RepositoryCall(named.entry.location, access, call.reporting, call.output, call.dry_run)


def _finish(call: RepositoryCall, new: _NewBackup, why: str, public_tags: Sequence[str] = ()) -> int:
    """Apply the requested hold and tags, print the result and return the exit status. Failures are only warnings,
    because the backup already exists and must not be taken again.
    """
    is_held, unlocked = _hold(call, new, why) if why else (False, [])
    are_tagged = [_tag(call, new, tag) for tag in public_tags]
    warnings = [*new.warnings, *unlocked]
    warn_of(dict.fromkeys(warnings), call.reporting)
    for name, problem in new.failures.items():
        call.reporting.warn(
            f"the backup was not saved to {name}: {problem}; {problem.next_step}", code=problem.kind.code
        )
    call.show(
        {**_as_data(new), "held": is_held},
        lambda: _as_text(new, why if is_held else "", in_full=call.reporting.verbose),
    )
    is_break = any(stored.is_break for stored in new.stored.values())
    is_complete = not new.failures and all(are_tagged) and is_held == bool(why)
    return ExitStatus.OK if is_complete and not (warnings or is_break) else ExitStatus.WARNINGS


def _hold(call: RepositoryCall, new: _NewBackup, why: str) -> tuple[bool, list[Finding]]:
    """Place the new backup on hold. Return whether this succeeded at every destination, and any object lock findings."""
    copies = call.all_copies(new.cluster)
    unlocked: list[Finding] = []
    with suppress(errors.BackstayError):  # The error is recorded in `copies.failures`.
        _, unlocked = copies.add_hold(new.backup, why, None)
    named = arguments(filter(None, (call.name, new.backup.first.id)))
    again = suggest(OWN, "backstay hold add {} --reason {}", named, why)
    warn_of_failures(copies, call.reporting, "contains the backup, but it is NOT protected from deletion", again=again)
    return not copies.failures, unlocked


def _tag(call: RepositoryCall, new: _NewBackup, tag: str) -> bool:
    """Tag the new backup and return whether this succeeded at every destination."""
    copies = call.all_copies(new.cluster)
    with suppress(errors.BackstayError):  # The error is recorded in `copies.failures`.
        copies.add_tag(new.backup, tag)
    again = suggest(OWN, "backstay tag {} {}", new.backup.first.id, tag)
    warn_of_failures(copies, call.reporting, "contains the backup, but the tag was not added", again=again)
    return not copies.failures


def _show_plan_for_all(call: RepositoryCall, request: BackupRequest, cluster: Cluster) -> None:
    """Show the dry-run plan for all destinations, with details from the first repository."""
    places = list(cluster.places)
    first = next((name for name in places if name not in cluster.plain_copies), None)
    if first is None:
        data = {"cluster": cluster.name, "repositories": places}
        call.show(data, lambda: f"Would back up {cluster.name} to {enumerated(places)}.")
        return
    call = _call_for(call, first)
    request = replace(request, location=call.location, cluster=cluster.name)
    _show_plan(call, ManualBackup(request, call.access, call.reporting), places)


def _show_plan(call: RepositoryCall, backup: ManualBackup, places: Sequence[str]) -> None:
    with call.progress() as progress, call.opened() as repository, backup.open_source(progress) as source:
        plan = plan_backup(source, backup.settings.cluster, call.state(repository), call.now(), progress)
    companions, left_out = backup.settings.read_companions()
    warn_of(left_out, call.reporting)
    files = [] if companions is None else [companion_plain(file.listed) for file in companions.files]
    call.show(
        {**_plan_data(plan), "companions": files, "repositories": places}, lambda: _plan_text(plan, len(files), places)
    )


def _reason(hold: bool, reason: str, tags: tuple[str, ...]) -> str:
    """Return the reason to record for the hold, or an empty string if `--hold` was not given. Raise `Usage` if
    `--reason` is invalid.
    """
    if reason and not hold:
        raise errors.Usage(
            "--reason can only be used with --hold",
            where="--reason",
            next_step="add --hold to protect the backup from deletion, or omit --reason",
        )
    if len(reason) > LONGEST_REASON:
        raise errors.Usage(f"--reason must not be longer than {LONGEST_REASON} characters", where="--reason")
    return (reason.strip() or ", ".join(tags)[:LONGEST_REASON] or "protected from the beginning") if hold else ""


def _as_data(new: _NewBackup) -> dict[str, Plain]:
    """Describe the new backup for JSON and YAML output, using stable field names. All fields except `seconds`, `copies`
    and `failed` refer to a single destination.
    """
    first = new.backup.first
    stored = new.stored[first.place]
    return {
        **copy_plain(first),
        "new_bytes": stored.bytes,
        "base": bool(stored.base_reason),
        "base_reason": stored.base_reason,
        "seconds": round(new.seconds, 3),
        "copies": [{"name": name, "id": one.point, "new_bytes": one.bytes} for name, one in new.stored.items()],
        "failed": [*new.failures],
    }


def _as_text(new: _NewBackup, why_held: str, *, in_full: bool) -> str:
    first = new.backup.first
    stored = new.stored[first.place]
    parts = [] if first.facts is None else [counted(first.facts.keys, "key")]
    parts.append(f"{size_text(stored.bytes)} of new data")
    parts += [f"tag {tag}" for tag in new.tags]
    text = paragraph(printable(f"Saved to {enumerated(new.stored)}: {', '.join(parts)}."))
    if why_held:
        text += "\n" + paragraph(printable(f"Hold reason: {why_held}"))
    if not in_full:
        return text
    rows = [] if first.manifest is None else point_rows(first.manifest, first.facts, new.tags)
    for name, one in new.stored.items():
        rows.append(
            ("Stored", f"{one.point} in {name}, {size_text(one.bytes)}" + (f": {one.note}" if one.note else ""))
        )
    rows.append(("Seconds", f"{new.seconds:.1f}"))
    return f"{text}\n\n{pairs(rows)}"


def _plan_data(plan: BackupPlan) -> dict[str, Plain]:
    return {
        "cluster": plan.cluster,
        "revision": plan.revision,
        "compact_revision": plan.compact_revision,
        "keys": plan.keys,
        "records": plan.records,
        "new_revisions": plan.new_revisions,
        "base_reason": plan.base_reason,
    }


def _plan_text(plan: BackupPlan, companions: int, places: Sequence[str]) -> str:
    what = f"a full backup, because {plan.base_reason}" if plan.base_reason else f"{plan.new_revisions} new revisions"
    return pairs(
        [
            ("Would back up", f"{plan.cluster} at revision {plan.revision}"),
            ("To", enumerated(places)),
            ("Keys", f"{plan.keys} in {plan.records} records"),
            ("Would store", what),
            *((("Control-plane files", f"{companions} files"),) if companions else ()),
        ]
    )
