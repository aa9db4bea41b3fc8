"""`backstay backup`: add a backup of a running etcd, a snapshot file or a data directory to a repository."""

from __future__ import annotations

from pathlib import Path

import click

from backstay import errors
from backstay.backups.companions.paths import LAYOUTS
from backstay.backups.create.create import BackupPlan, BackupReport, plan_backup
from backstay.backups.create.settings import BackupOptions
from backstay.cli.commands.restore.companions import companion_plain
from backstay.cli.options.backup_arguments import DestinationArgument
from backstay.cli.options.packed_snapshots import adopt_log_option
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import ask_password, connection_options
from backstay.cli.output.backups import point_plain, point_rows
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import pairs
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity
from backstay.history.holds import HISTORY_BREAK
from backstay.repository.notes.tags import require_tag
from backstay.repository.retention.holds import LONGEST_REASON
from backstay.resolve.breaks import warn_of, warn_of_breaks
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.manual_backup import BackupRequest, ManualBackup
from backstay.runtime.malloc import keep_small_blocks
from backstay.sources import LIVE
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay backup /mnt/backups
    backstay backup s3://bucket/etcd --from backup.db --cluster prod-1
    backstay backup /mnt/backups --tag before-upgrade --hold --reason "until 3.7 runs"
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
    help="What to back up: a snapshot file, a data directory, or `live` (the default) for the running etcd.",
)
@click.option(
    "--cluster",
    default="",
    metavar="NAME",
    help="The name of the cluster; default: `etcd`. If REPO is a name from backstay.toml, the default comes from that file.",
)
@click.option(
    "--tag", multiple=True, metavar="TEXT", help="A name by which you can find the backup later; may be repeated."
)
@click.option("--hold", is_flag=True, help="Protect the backup from deletion until you run `backstay hold remove`.")
@click.option(
    "--reason", default="", metavar="TEXT", help="Why --hold protects the backup. Default: the text of --tag."
)
@click.option(
    "--with-companions",
    "companions",
    multiple=True,
    metavar="LAYOUT|PATH",
    help=f"Also store the certificates and settings of this kind of installation ({', '.join(LAYOUTS)}), or the files at PATH; "
    "may be repeated.",
)
@click.option(
    "--companion-recipient",
    "companion_recipients",
    multiple=True,
    metavar="AGE1...",
    help="Only the owners of these age keys can decrypt the files of --with-companions; may be repeated.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for the temporary snapshot.",
)
@adopt_log_option
@click.argument("repository", cls=DestinationArgument, metavar="[REPO]")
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
    """Add a backup of an etcd to REPO. Most backups store only what is new since the last one, but each backup restores
    everything.

    The source is verified first, and refused if it is damaged. This host remembers its last backup in --state-dir; if that record
    is lost, the next backup stores everything again. No identity (secret key) is needed. The exit status is 3 if the backup was
    made with a warning, for example because etcd has lost data since the last backup, or because Vault did not answer.

    --with-companions also stores the files that a restore of the control plane needs: certificates, static manifests, the
    EncryptionConfiguration, kubeconfigs and tokens. --companion-recipient encrypts these files for another public key. Then a
    person can restore etcd's data without getting the cluster's private keys.

    If backstay.toml has the cluster and REPO, the command uses the settings of that file, also its `companions`. If it has
    only one repository, you can leave REPO out.

    For backups on a schedule, use `backstay run`; for a plain file, `backstay snapshot save`.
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
    backup = ManualBackup(request, call.access, call.reporting)
    keep_small_blocks()
    if call.dry_run:
        _show_plan(call, backup)
        return ExitStatus.OK
    with call.progress() as progress, call.opened() as repository:
        report = backup.create(repository, BackupOptions(tags=tag), progress)
        is_held = bool(why) and backup.hold(repository, report.point.manifest, why)
        if report.broken is not None:
            call.reporting.warn(f"since the last backup, {report.broken}", code=HISTORY_BREAK.code)
            warn_of_breaks(repository, call.access, backup.settings.cluster, call.reporting)
        warnings = [found for found in (*backup.gaps(repository), *report.findings) if found.severity > Severity.NOTE]
    warn_of(warnings, call.reporting)
    call.show({**as_data(report), "held": is_held}, lambda: as_text(report) + (f"\n\nHeld: {why}" if is_held else ""))
    return ExitStatus.WARNINGS if warnings or report.broken or is_held != bool(why) else ExitStatus.OK


def _show_plan(call: RepositoryCall, backup: ManualBackup) -> None:
    with call.progress() as progress, call.opened() as repository, backup.open_source(progress) as source:
        plan = plan_backup(source, backup.settings.cluster, call.state(repository), call.now(), progress)
    companions, left_out = backup.settings.read_companions()
    warn_of(left_out, call.reporting)
    files = [] if companions is None else [companion_plain(file.listed) for file in companions.files]
    call.show({**_plan_data(plan), "companions": files}, lambda: _plan_text(plan, len(files)))


def _reason(hold: bool, reason: str, tags: tuple[str, ...]) -> str:
    """The reason to protect the backup; empty without --hold. Raises `USAGE`."""
    if reason and not hold:
        raise errors.USAGE.error(
            "--reason works only together with --hold",
            where="--reason",
            next_step="add --hold to protect the backup from deletion, or leave out --reason",
        )
    if len(reason) > LONGEST_REASON:
        raise errors.USAGE.error(
            f"the text of --reason must have at most {LONGEST_REASON} characters", where="--reason"
        )
    return (reason.strip() or ", ".join(tags)[:LONGEST_REASON] or "protected from the beginning") if hold else ""


def as_data(report: BackupReport) -> dict[str, Plain]:
    """The new backup for JSON and YAML; keys are stable."""
    return {
        **point_plain(report.point.manifest, report.point.facts),
        "new_bytes": report.point.new_bytes,
        "base": bool(report.point.base_reason),
        "base_reason": report.point.base_reason,
        "seconds": round(report.seconds, 3),
    }


def as_text(report: BackupReport) -> str:
    """The new backup for people."""
    base = report.point.base_reason
    what = f"a full backup, because {base}" if base else "what is new since the last backup"
    return pairs(
        [
            *point_rows(report.point.manifest, report.point.facts),
            ("Stored", f"{size_text(report.point.new_bytes)}: {what}"),
            ("Seconds", f"{report.seconds:.1f}"),
        ]
    )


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


def _plan_text(plan: BackupPlan, companions: int) -> str:
    what = f"a full backup, because {plan.base_reason}" if plan.base_reason else f"{plan.new_revisions} new revisions"
    return pairs(
        [
            ("Would back up", f"{plan.cluster} at revision {plan.revision}"),
            ("Keys", f"{plan.keys} in {plan.records} records"),
            ("Would store", what),
            *((("Other files", f"{companions} files"),) if companions else ()),
        ]
    )
