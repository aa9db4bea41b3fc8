"""The `backstay restore` command, which restores a backup to a snapshot file or data directory and verifies the result."""

import os
from collections.abc import Callable, Iterator
from dataclasses import asdict
from functools import partial
from pathlib import Path

import click

from backstay import errors
from backstay.backups.restore.restore import (
    DataDirOptions,
    PointPlan,
    RestoredPoint,
    plan_restore,
    refuse_existing_file,
)
from backstay.cli.commands.restore.data_dir import DirectoryOptions, directory_options
from backstay.cli.options.backup_arguments import implied_repository
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.output.backups import (
    state_name,
    state_plain,
    state_rows,
    state_summary,
)
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.restore import next_steps, report_text, restored_text
from backstay.cli.output.tables import pairs
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.jobs.restore.repository import (
    copy_snapshot,
    restore_state,
    state_to_restore,
    with_bump,
    without_skip_hash_check,
)
from backstay.repository.archive.timeline import State
from backstay.repository.points.reader import PointReader
from backstay.repository.points.store_keys import store_keys
from backstay.repository.repository import Repository
from backstay.resolve.chosen_state import report_unread
from backstay.resolve.folders import chosen_snapshot, is_folder
from backstay.runtime import file_status
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore.plan import encryption_notice
from backstay.telemetry import Progress
from backstay.telemetry.details import log_detail
from backstay.text.values import size_text
lazy from backstay.cli.commands.restore.companions import CompanionsRestore
lazy from backstay.cli.commands.restore.plan import RestorePreview
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.jobs.restore.snapshot import restore_directories
lazy from backstay.resolve.decryption_keys import decryption_of


@repository_command(
    examples="\n    backstay restore /mnt/backups --to restored.db --identity operator.key\n    backstay restore "
    "s3://bucket/etcd --to /var/lib/etcd-new/ --at 2026-11-25T00:10 --identity operator.key\n    # restore to an "
    "exact second, using the changes stored by `backstay archive`\n    backstay restore /mnt/backups --to restored.db "
    "--at 2026-11-25T14:07:11 --identity operator.key\n    # restore the revision just before a key was deleted, if a "
    "backup contains it\n    backstay restore /mnt/backups --to restored.db --at "
    "before-delete:/registry/namespaces/shop -i operator.key\n    # preview the objects, the restore time and what an "
    "etcd backup does not include\n    backstay restore /mnt/backups --plan --identity operator.key\n    # restore the "
    "certificates, manifests and tokens stored with the backup\n    backstay restore /mnt/backups --companions "
    "brought-back/ --identity operator.key\n    # create a data directory for each member of a new cluster\n    "
    "backstay restore /mnt/backups -i key --to new --all-members --initial-cluster a=http://a:2380,b=http://b:2380\n  "
    "  ",
    changes=True,
    reads_backup=True,
)
@click.option(
    "--to",
    "target",
    default="",
    metavar="FILE|DIR/",
    help="The snapshot file or data directory to create. To create a data directory, end the path with / or use the "
    "name default.etcd.",
)
@click.option(
    "--plan",
    "only_plan",
    is_flag=True,
    help="Show a plan without restoring anything. The plan lists the estimated restore time, the objects in the "
    "backup, and data that is not backed up, such as volumes.",
)
@click.option(
    "--encryption-config",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="The API server's EncryptionConfiguration, which --plan uses to read encrypted objects.",
)
@click.option(
    "--companions",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Restore the control-plane files stored by `backup --with-companions` to the new directory DIR. With this "
    "option, you can omit --to.",
)
@click.option(
    "--at",
    metavar="BACKUP",
    help="The restore point: `latest` (the last backup), a tag, a backup ID, a revision, before-delete:KEY, or a "
    "time such as `yesterday` or `2h` (two hours ago). Default: the most recent data, including archived changes.",
)
@cluster_option
@directory_options
def command(
    call: RepositoryCall,
    *,
    target: str,
    companions: Path | None,
    at: str | None,
    cluster: str,
    directory: DirectoryOptions,
    only_plan: bool,
    encryption_config: Path | None,
) -> int:
    """Restore a backup from REPO to a snapshot file or an etcd data directory. REPO can also be a snapshot file or a directory of
    snapshots.

    Without --at, the command restores the most recent data: the last backup, plus any later changes in the repository's
    change archive. The exit status is 3 if a gap in the archive prevents newer changes from being restored.

    If the repository's backup index is corrupt (exit status 6), --at still accepts an ID exactly as printed by
    `backstay list`. If older files have been deleted from REPO, pass the recovery kit as --identity. The command then
    restores a complete backup, reports which checks it could not perform and exits with status 3.

    --at selects a different restore point: `yesterday`, a time, an ID from `backstay list`, a revision between two backups or
    `before-delete:KEY`. `2h` selects the last restore point at or before two hours ago. If the time falls in a gap in the archive
    or there is no match, the command lists the nearest restore points instead of restoring. A restore never overwrites existing
    files, and the output is renamed to its final name only after it has been verified.

    `before-delete:KEY` selects the last restore point before the deletion of KEY began, so a Kubernetes object is restored as
    it was before it entered the Terminating state. The command warns if the object's namespace was already Terminating. If the
    value is encrypted, the command either prints a warning or refuses to restore.

    When restoring Kubernetes data to a directory, the command bumps the revision and compacts older revisions so that controllers
    discard their caches and relist all objects.

    --companions DIR also restores the control-plane files stored by `backup --with-companions`, at their original paths under DIR.

    --plan does not write any files. It shows the estimated restore time, the objects in the backup, each PersistentVolume with its
    disk ID, and what an etcd backup cannot restore.

    This command never modifies a running etcd.

    To replace a cluster's data, use `backstay recover`. To restore deleted objects, use `backstay kube restore`.
    """
    if not target and not only_plan and companions is None:
        raise errors.Usage(
            "--to is required",
            why="--to specifies the file or directory to restore to",
            next_step="add `--to restored.db` for a snapshot file, or `--to restored/` for a data directory",
        )
    if encryption_config is not None and not only_plan:
        raise errors.Usage(
            "--encryption-config can only be used with --plan",
            where="--encryption-config",
            next_step="omit --encryption-config: a restore copies encrypted objects unchanged",
        )
    if os.path.isfile(call.location) or is_folder(call.location):
        _refuse_repository_options(
            call.location, of_folder=bool(at or cluster), of_repository=bool(companions or only_plan)
        )
        _from_file(call, target, directory.directory_options(target), at or "", cluster)
        return ExitStatus.OK
    options = directory.directory_options(target) if target else None
    copies = call.turn_to_best_copy(at or "", cluster)
    with call.progress() as progress, call.opened(accepts_remains=True) as opened:
        cluster = cluster if copies is None else copies.best.cluster
        choice = state_to_restore(opened, at or "", cluster, call.access, call.reporting, copies)
        options = options and with_bump(options, choice)
        point = choice.point
        state = choice.state
        beside = None
        if companions is not None and not only_plan:
            beside = CompanionsRestore(PointReader(opened, choice.backup), companions, call.access)
        plan = plan_restore(point, Path(target), directory=options, revision=state.revision) if target else None
        text: Callable[[], str]
        if only_plan:
            data, text = _forecast(opened, point, state, target, encryption_config, progress, call.reporting)
        elif plan is None:
            assert beside is not None
            if not call.dry_run:
                beside.run()
            data, text = _data(beside), str
        elif call.dry_run:
            data = {**_plan_data(plan, state), **_data(beside)}
            text = partial(_plan_text, plan, state, in_full=call.reporting.verbose)
        else:
            _announce(plan.target, plan.directory, call.reporting)
            then = None if beside is None else beside.run
            restored = restore_state(opened, choice, plan, clock=call.clock, progress=progress, then=then)
            data = {**as_data(restored, state), **_data(beside)}
            text = partial(as_text, restored, state, in_full=call.reporting.verbose)
    if opened.unchecked:
        data = {**data, "unchecked": list(opened.unchecked)}
    call.show(data, lambda: _with_companions(text(), beside, call.reporting))
    chosen = choice.chosen
    is_doubtful = bool(opened.unchecked or chosen.elsewhere) or (copies is not None and copies.is_doubtful)
    # Do not warn about unreadable parts of the change archive if only control-plane files are restored, because the
    # archive does not contain those files.
    if chosen.unread and (target or only_plan or state.doubt):
        report_unread(chosen, call.reporting)
        is_doubtful = True
    return ExitStatus.WARNINGS if is_doubtful else ExitStatus.OK


def _refuse_repository_options(location: str, *, of_folder: bool, of_repository: bool) -> None:
    """Raise `Usage` if an option is not supported for a snapshot file or a directory of snapshots."""
    is_directory = os.path.isdir(location)
    if of_repository or (of_folder and not is_directory):
        kind, options = ("a directory of snapshots", "") if is_directory else ("a file", "--at, --cluster, ")
        raise errors.Usage(
            f"`{location}` is {kind}, but {options}--companions and --plan require a repository",
            next_step="omit these options; to see the plan for a file, use --dry-run",
        )


def _from_file(call: RepositoryCall, target: str, options: DataDirOptions | None, at: str, cluster: str) -> None:
    """Restore a snapshot file. If the source is a directory of snapshots, `at` and `cluster` select the file."""
    unpacking = call.access.unpacking()
    source = Path(call.location)
    if file_status.is_dir(source):
        source = Path(chosen_snapshot(call.location, unpacking, call.reporting, at=at, cluster=cluster))
    with without_skip_hash_check(source):
        if options is None:
            _file_to_file(call, source, Path(target), unpacking)
        else:
            _file_to_directories(call, source, Path(target), with_bump(options, None), unpacking)


def _file_to_file(call: RepositoryCall, source: Path, target: Path, unpacking: Unpacking) -> None:
    if call.dry_run:
        refuse_existing_file(target)
        call.show({"file": str(target), "source": str(source)}, partial(_file_plan_text, source, target, None))
        return
    _announce(target, None, call.reporting)
    with call.progress() as progress:
        report = copy_snapshot(source, target, unpacking, progress)
    rows = [("Size", size_text(report.size)), ("Revision", report.revision), ("SHA-256", report.sha256)]

    def text() -> str:
        details = pairs(rows) if call.reporting.verbose else ""
        return restored_text(f"the snapshot {source}", str(target), report.keys, details=details, notes=report.notes)

    call.show(asdict(report) | {"source": str(source), "notes": list(report.notes)}, text)


def _file_to_directories(
    call: RepositoryCall, source: Path, target: Path, options: DataDirOptions, unpacking: Unpacking
) -> None:
    with call.progress() as progress:
        output = restore_directories(
            source,
            options.cluster,
            options.targets,
            options.changes,
            parent=options.parent,
            unpacking=unpacking,
            dry_run=call.dry_run,
            progress=progress,
        )

    def text() -> str:
        plan = output.plan
        result = output.result
        if call.reporting.verbose:
            return report_text(output)
        if result is None:
            return _file_plan_text(source, target, options)
        what = f"the snapshot {source}"
        keys = result.live_key_count
        return restored_text(what, f"{target}/", keys, notes=plan.notices, following=next_steps(plan))

    call.show(output, text)


def _file_plan_text(source: Path, target: Path, options: DataDirOptions | None) -> str:
    kind = "a snapshot file" if options is None else _directories(options)
    return pairs(
        [("Would read", f"{source}, {size_text(source.stat().st_size)}"), ("Would write", f"{target}, {kind}")]
    )


def _forecast(
    repository: Repository,
    point: PointReader,
    state: State,
    target: str,
    encryption_config: Path | None,
    progress: Progress,
    reporting: Reporting,
) -> tuple[dict[str, Plain], Callable[[], str]]:
    progress.begin("reading keys", None)
    outlook = RestorePreview(repository, point, state, decryption_of(encryption_config))
    return outlook.as_data(target), partial(outlook.as_text, target, in_full=reporting.verbose)


def _data(beside: CompanionsRestore | None) -> dict[str, Plain]:
    return {} if beside is None else {"companions": beside.as_data()}


def _with_companions(text: str, beside: CompanionsRestore | None, reporting: Reporting) -> str:
    return text if beside is None else f"{text}\n\n{beside.as_text(with_files=reporting.shows_rows)}".lstrip()


def as_data(restored: RestoredPoint, state: State) -> dict[str, Plain]:
    """Return the restore result as plain data for JSON and YAML output. The field names are stable."""
    plan, directory = restored.plan, restored.directory
    return {
        **state_plain(state, plan.facts, restored.rebuilt.keys),
        "target": str(plan.target),
        "sha256": restored.sha256,
        "records": restored.rebuilt.records,
        "hash": restored.rebuilt.file.hash,
        "hash_kv": restored.rebuilt.hash_kv,
        "compact_revision": restored.compact_revision,
        "seconds": round(restored.seconds, 3),
        "data_directory": None
        if directory is None
        else {
            "revision": directory.hash_revision,
            "compact_revision": directory.compact_revision,
            "hash_kv": directory.hash,
            "keys": directory.live_key_count,
        },
    }


def as_text(restored: RestoredPoint, state: State, *, in_full: bool) -> str:
    """Format the restore result as a one-sentence summary, followed by notes on using the restored data. `in_full` adds
    the verification details and all changes made to the data.
    """
    plan, directory_plan = restored.plan, restored.directory_plan
    origin = f" in {name}" if (name := implied_repository()) else ""
    following = _next_with_file(plan) if in_full else ""
    return restored_text(
        f"{state_name(state)}{origin}",
        str(plan.target) if directory_plan is None else f"{plan.target}/",
        restored.rebuilt.keys,
        details=pairs(_details(restored, state)) if in_full else "",
        notes=list(_notes(restored, in_full=in_full)),
        following=following if directory_plan is None else next_steps(directory_plan),
    )


def _details(restored: RestoredPoint, state: State) -> list[tuple[str, object]]:
    plan = restored.plan
    proven = "SHA-256 of all database pages, and etcd's HASH and HashKV values; the result was read back from disk"
    if plan.manifest.is_state_only:
        proven = "digests of the current keys and of the other database buckets; the result was read back from disk"
    elif plan.is_archived:
        proven = (
            "SHA-256 of each object and the signed records of the change archive; the result was read back from disk"
        )
    elif plan.is_of_history:
        proven = (
            f"digests of all records; the records up to revision {plan.revision} were restored, and the result was "
            "read back from disk"
        )
    rows: list[tuple[str, object]] = [
        *state_rows(state, plan.facts, restored.rebuilt.keys),
        ("Output", f"{plan.target} ({_kind(plan.directory)})"),
        ("SHA-256", restored.sha256),
        ("Verified", proven),
        *((("HashKV", restored.rebuilt.hash_kv),) if plan.is_of_history or restored.closed_gaps else ()),
    ]
    if restored.directory is not None:
        made = restored.directory
        rows.append(("Server", f"must report HashKV {made.hash} at revision {made.hash_revision}"))
    return [*rows, ("Duration", f"{restored.seconds:.1f} s" if restored.seconds >= 0.1 else "less than 0.1 s")]


def _notes(restored: RestoredPoint, *, in_full: bool) -> Iterator[str]:
    plan, directory_plan = restored.plan, restored.directory_plan
    if plan.is_of_history:
        yield (
            "users, roles, alarms and leases are restored as they were when the backup was taken, because etcd keeps "
            "a revision history only for keys"
        )
    if restored.closed_gaps:
        yield restored.closed_gaps
    elif in_full and restored.compact_revision > plan.facts.compact_revision:
        yield (
            f"the revision history before revision {restored.compact_revision} was not restored, because etcd may "
            "have compacted it"
        )
    if directory_plan is not None:
        yield from directory_plan.changes if in_full else ()
        yield from directory_plan.notices
        return
    if keys := store_keys(plan.facts.source):
        yield encryption_notice(keys)


_BUMP = (
    "If the restored revision is lower than the current one, running clients will miss changes, so restart them or "
    "use --bump-revision"
)


def _next_with_file(plan: PointPlan) -> str:
    recover = suggest(OWN, "sudo backstay recover --from {}", plan.target)
    unpack = suggest(OWN, "backstay snapshot restore {} --data-dir NEW", plan.target)
    if store_keys(plan.facts.source):
        return f"Next: run `{unpack}` to create a data directory for `backstay serve`"
    return f"Next: on a control-plane host, run `{recover}`; elsewhere, run `{unpack}` to create an etcd data directory. {_BUMP}"


def _announce(target: Path, options: DataDirOptions | None, reporting: Reporting) -> None:
    """Log the restore target. If the target is a file whose name has no extension or ends in `.etcd`, print a hint
    instead, because the user may have meant a data directory.
    """
    sentence = f"restoring to {target}, {_kind(options)}"
    if options is None and target.suffix in ("", ".etcd"):
        reporting.note(f"{sentence} (add a trailing slash to restore to a data directory)")
    else:
        log_detail(sentence)


def _kind(options: DataDirOptions | None) -> str:
    return "a snapshot file" if options is None else f"{_directories(options)} for etcd"


def _plan_data(plan: PointPlan, state: State) -> dict[str, Plain]:
    return {
        **state_plain(state, plan.facts),
        "target": str(plan.target),
        "read_objects": plan.read_objects,
        "read_bytes": plan.read_bytes,
        "written_bytes": plan.written_bytes,
    }


def _plan_text(plan: PointPlan, state: State, *, in_full: bool) -> str:
    kind = "a snapshot file" if plan.directory is None else _directories(plan.directory)
    return pairs(
        [
            *(state_rows if in_full else state_summary)(state, plan.facts),
            ("Would read", f"{plan.read_objects} objects, {size_text(plan.read_bytes)}"),
            ("Would write", f"{plan.target}, {kind}, {size_text(plan.written_bytes)}"),
        ]
    )


def _directories(options: DataDirOptions) -> str:
    return "a data directory" if options.parent is None else f"{len(options.targets)} data directories"
