"""`backstay backup`: add a backup of a running etcd, a snapshot file or a data directory to a repository."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.backups.companions.paths import LAYOUTS
from backstay.backups.create import create as create_backup
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.comparison import BACKUP_NOT_REMEMBERED
from backstay.backups.create.create import BackupOptions, BackupPlan, BackupReport
from backstay.cli import invocation
from backstay.cli.commands.restore.companions import companion_plain
from backstay.cli.options.packed_snapshots import adopt_log_option, tell_what_opening_found
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import ask_password, connection_options
from backstay.cli.output.backups import point_plain, point_rows
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import pairs
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk, scratch_directory
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, suggest
from backstay.formats.hashkv import HashKV
from backstay.history.last_backups import LastBackup
from backstay.history.retained import gap_findings
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import require_cluster
from backstay.repository.notes.tags import require_tag
from backstay.repository.points.companions import CompanionSet, companion_recipients
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.events import record
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import HISTORY_BREAK
from backstay.repository.retention.holds import LONGEST_REASON, put_hold
from backstay.resolve.breaks import name_of, warn_of, warn_of_breaks
from backstay.resolve.buckets import local_snapshot
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import configured_cluster, connection_to
from backstay.runtime.clock import Clock, SystemClock
from backstay.runtime.malloc import keep_small_blocks
from backstay.snapshot.opened import OpenedStore, Unpacking, open_file, open_store
from backstay.sources import LIVE
from backstay.telemetry import Progress
from backstay.telemetry.details import tell_detail
from backstay.text.values import size_text

if TYPE_CHECKING:
    from backstay.config.model import Cluster
    from backstay.snapshot.save.member_choice import ChosenMember


USUAL_CLUSTER = "etcd"
_NEW_STATE = 3
"""The state of a host is new for so many backups."""
_WARNING_CODES = (create_backup.SLOT_MISSING.code, BACKUP_NOT_REMEMBERED.code, HISTORY_BREAK.code)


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

    If REPO is a name from backstay.toml, the command uses the settings of that file, also its `companions`.

    For backups on a schedule, use `backstay run`; for a plain file, `backstay snapshot save`.
    """
    for word in tag:
        require_tag(word)
    if cluster:
        require_cluster(cluster)
    why = _reason(hold, reason, tag)
    configured = configured_cluster(call.access.named, cluster)
    # A file or another etcd does not belong to the certificates of this host.
    is_same = configured is not None and source == LIVE and _is_same_etcd(connection, configured)
    is_own = is_same and _is_its_repository(call.access, configured)
    companion_set, left_out = _companions(companions, companion_recipients, call.access, configured, is_own=is_own)
    if configured is not None and configured.companions and not is_own and not companions:
        foreign = (
            "the repository is not one of its `repositories`" if is_same else "the source is not one of its `endpoints`"
        )
        call.reporting.note(
            f"the `companions` of {configured.name} are not stored, because {foreign}; --with-companions stores them"
        )
    for finding in left_out:
        call.reporting.warn(finding.sentence, code=finding.code)
    clock = call.clock
    if configured is not None:
        cluster, connection = configured.name, connection_to(configured, connection)
    parent = call.access.scratch(scratch)
    keep_small_blocks()
    with (
        call.progress() as progress,
        call.opened() as opened,
        scratch_directory(parent) as scratch_dir,
        Computing() as computing,
        _recording_failure(call, opened, cluster or USUAL_CLUSTER),
    ):
        state = call.state(opened)
        state.pin(opened.description.root)
        if not call.dry_run:
            create_backup.trusted_key(opened, state)  # fail now, and not after minutes of reading
        unpacking = call.access.unpacking(progress, scratch_dir, adopt_log=adopt_log)
        began = clock.now()
        with opened_source(
            source, connection, scratch_dir, progress, call.reporting, None if call.dry_run else computing, unpacking,
            call.access,
        ) as (store, described, proven):  # fmt: skip
            options = BackupOptions(
                cluster or USUAL_CLUSTER,
                described,
                tag,
                companions=companion_set,
                max_key_loss=configured.max_key_loss if configured is not None else MAX_KEY_LOSS,
                began=began,
            )
            if call.dry_run:
                planned = create_backup.plan(store, options, state, clock=clock, progress=progress)
                progress.finish()
                files = [] if companion_set is None else [file.listed for file in companion_set.files]
                data = {**_plan_data(planned), "companions": [companion_plain(file) for file in files]}
                call.show(data, lambda: _plan_text(planned, len(files)))
                return ExitStatus.OK
            report = create_backup.run(
                opened, store, options, state,
                clock=clock, entropy=os.urandom, spill=scratch_dir, progress=progress, proven=proven, computing=computing,
            )  # fmt: skip
            is_held = bool(why) and _held(opened, report, why, state.signing_key(), clock, call.reporting)
            locked: tuple[Finding, ...] = ()
            if configured is not None and call.access.named is not None and call.access.named.entry.lock:
                from backstay.backups.retention.object_lock import lock

                policy = call.access.named.entry.retention(configured.tier)
                locked = lock(opened, report.point.manifest, report.point.new_runs, policy)
            if report.broken is not None:
                call.reporting.warn(f"since the last backup, {report.broken}", code=HISTORY_BREAK.code)
                warn_of_breaks(opened, call.access, options.cluster, call.reporting)
            gaps = _gaps(opened, state.last_backups(options.cluster).read(), call.access, options.cluster)
            warn_of(gaps, call.reporting)
    missing = [*locked, *(reported for reported in report.findings if reported.code in _WARNING_CODES)]
    for warning in missing:
        call.reporting.warn(warning.sentence, code=warning.code)
    call.show({**as_data(report), "held": is_held}, lambda: as_text(report) + (f"\n\nHeld: {why}" if is_held else ""))
    return (
        ExitStatus.WARNINGS if missing or gaps or report.broken or left_out or is_held != bool(why) else ExitStatus.OK
    )


def _gaps(
    repository: Repository, remembered: Sequence[LastBackup], access: Access, cluster: str
) -> tuple[Finding, ...]:
    """The backups that nothing was compared with. That takes all manifests, so it is left to `status` once the state is not new."""
    if remembered and remembered[-1].number > _NEW_STATE:
        return ()
    try:
        return gap_findings(repository, read_catalogue(repository), name_of(repository, access), cluster, remembered)
    except errors.BackstayError:
        return ()  # the backup exists, and `status` reports the error


@contextmanager
def _recording_failure(call: RepositoryCall, repository: Repository, cluster: str) -> Iterator[None]:
    """Add a failed backup to the record. A mistake on the command line is no attempt, and a failing storage would fail again."""
    began = call.now()
    try:
        yield
    except errors.BackstayError as problem:
        if not call.dry_run and problem.kind is not errors.USAGE and problem.kind.side is not errors.Side.STORAGE:
            entry = Entry(kind=Kind.BACKUP, time=began, result=problem.kind.code)
            with suppress(errors.BackstayError):  # this host has no key
                record(repository, cluster, [entry], call.state(repository).signing_key())
        raise


def _held(
    repository: Repository, report: BackupReport, why: str, key: SigningKey, clock: Clock, reporting: Reporting
) -> bool:
    """Protect the new backup. A failure is only a warning, because the backup exists and must not be repeated."""
    point = report.point.manifest
    try:
        put_hold(repository, [point], why, None, key, now=clock.now(), entropy=os.urandom)
    except errors.BackstayError as problem:
        hold = suggest(OWN, "backstay hold add REPO --at {} --reason TEXT", point.id)
        reporting.warn(
            f"the backup was made but is NOT protected from deletion: {problem}; to protect the backup, run `{hold}`"
        )
        return False
    return True


def _is_same_etcd(connection: ConnectionSettings, cluster: Cluster) -> bool:
    """Whether the options and variables name no other etcd than that of `cluster`."""
    return connection.discovery_srv is None and set(connection.endpoints or ()) <= set(cluster.endpoints)


def _is_its_repository(access: Access, cluster: Cluster | None) -> bool:
    """Whether `cluster` uses the named repository. The readers of any other one must not get its private keys."""
    return cluster is not None and access.named is not None and access.named.entry in cluster.repositories


def _companions(
    wanted: tuple[str, ...], recipients: tuple[str, ...], access: Access, configured: Cluster | None, *, is_own: bool
) -> tuple[CompanionSet | None, tuple[Finding, ...]]:
    """The files to store with the backup, and findings about unreadable files. Raises `USAGE`, `COMPANION_UNREADABLE`.

    Options replace the settings of the `configured` cluster. Its files are stored only if the backup `is_own`, as by `run`.
    """
    root, usual = host_root(access.environment), configured.companions if configured is not None and is_own else ()
    if not wanted and not usual:
        if recipients:
            raise errors.USAGE.error(
                "--companion-recipient works only together with --with-companions",
                where="--companion-recipient",
                next_step="add --with-companions with the files to encrypt, or leave out --companion-recipient",
            )
        return None, ()
    from backstay.backups.companions.collect import collect, collect_available

    recipients = recipients or (configured.companion_recipients if configured is not None else ())
    companion_recipients(recipients)  # refuse bad recipients before reading anything
    return collect(root, wanted, recipients) if wanted else collect_available(root, usual, recipients)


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


@contextmanager
def opened_source(
    source: str,
    connection: ConnectionSettings,
    scratch_dir: Path,
    progress: Progress,
    reporting: Reporting,
    computing: Computing | None,
    unpacking: Unpacking,
    access: Access,
) -> Iterator[tuple[OpenedStore, Mapping[str, str], HashKV | None]]:
    """Yields the store to back up, its description, and its verified HashKV, which is None unless `source` is a running etcd."""
    if source != LIVE:
        with (
            local_snapshot(source, access, progress, scratch_dir) as path,
            open_store(path, unpacking=unpacking) as store,
        ):
            tell_what_opening_found(store, reporting)
            yield store, {"kind": "directory" if store.path.is_dir() else "file", "name": store.path.name}, None
        return
    from backstay.backups.create.live_snapshot import saved_cluster

    def chosen(member: ChosenMember) -> None:
        tell_detail(member.why)

    reached = reach(ask_password(connection), root=host_root(invocation.current().environment))
    reached.report(reporting)
    with (
        saved_cluster(
            reached.options, scratch_dir,
            disk=LocalDisk(), clock=SystemClock(), progress=progress, computing=computing, chosen=chosen,
        ) as (saved, described),
        open_file(saved.path) as store,
    ):  # fmt: skip
        yield store, described, saved.hash_kv
