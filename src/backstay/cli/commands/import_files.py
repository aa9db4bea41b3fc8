"""The `backstay import` command, which imports a directory of timestamped backup files into a repository."""

import os
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta, tzinfo
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create import importer
from backstay.backups.create.importer import Fate, ImportFile, ImportOptions, ImportReport
from backstay.backups.create.settings import USUAL_CLUSTER
from backstay.backups.folder.clusters import foreign_files
from backstay.backups.folder.scan import BucketFolder
from backstay.backups.folder.timestamps import DateOrder, TimeSource
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import is_screen
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import Cell, bullets, columns, printable
from backstay.cli.output.times import time_cell
from backstay.durable import scratch_directory
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.policy.retention.decide import decide
from backstay.policy.retention.points import Point
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import require_cluster
from backstay.repository.repository import Repository
from backstay.resolve.buckets import files_at, is_address
from backstay.resolve.repository_names import configured_cluster
from backstay.resolve.retention_policy import configured_policy, with_entry_of
from backstay.snapshot.opened.downloads import shown
from backstay.text.time_zones import read_zone
from backstay.text.values import size_text

_MOST_NAMED = 5


@repository_command(
    examples="""
    backstay import /backup/etcd /mnt/backups --dry-run
    backstay import /backup/etcd s3://bucket/etcd --cluster prod-1
    backstay import 's3://bucket/rke2?endpoint=https://minio.example' /mnt/backups
    backstay import snapshot-2024-12-10.db.zst.age snapshot-2024-12-11.db.zst.age /mnt/backups --identity old.key
    """,
    changes=True,
)
@click.option(
    "--cluster",
    default=None,
    metavar="NAME",
    help="The name of the cluster that these backups belong to. Default: taken from backstay.toml if REPO is defined "
    "there, otherwise `etcd`.",
)
@click.option(
    "--zone",
    default="",
    metavar="ZONE",
    help="The time zone for file name timestamps that do not specify a zone. Default: UTC. Required if the files' "
    "modification times suggest that the names use local time.",
)
@click.option(
    "--date-order",
    type=click.Choice([order.value for order in DateOrder]),
    help="Whether the day, the month or the year comes first in file names that contain an ambiguous date, such as 03-04-24.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for temporarily extracted files.",
)
@click.argument("sources", metavar="DIR|FILE...", nargs=-1, type=click.Path())
@click.argument("repository", metavar="REPO")
def command(
    call: RepositoryCall,
    *,
    sources: tuple[str, ...],
    cluster: str | None,
    zone: str,
    date_order: str | None,
    scratch: Path | None,
) -> int:
    """Import the backup files in DIR into REPO, oldest first, preserving the time at which each backup was taken.

    DIR can also be the URL of a directory in a bucket, and is searched recursively. Timestamps are taken from file and
    directory names, or otherwise from the file itself. Files can be compressed or packed with gzip, zstd, xz, bzip2,
    zip or tar, and encrypted with age (--identity) or gpg.

    Every file is verified, even with --dry-run. Corrupt files are reported and skipped. It is safe to rerun the
    command, because each file is imported only once.

    The exit status is 3 if a file is corrupt, if DIR does not contain any backups, or if the files belong to several
    clusters. All valid files are still imported.

    To inspect the files without a repository, use `backstay list DIR`.
    """
    if not sources:
        raise errors.Usage(
            "`import` requires the files to import, followed by the repository",
            next_step="add the missing argument; to check which files in a directory are valid without importing "
            f"them, run `{suggest(OWN, 'backstay verify {}', call.location)}`",
        )
    clock, progress = call.clock, call.reporting.watch()
    options = ImportOptions(
        require_cluster(USUAL_CLUSTER if cluster is None else cluster),
        (),
        zone_of(zone) if zone else None,
        DateOrder(date_order) if date_order else None,
    )
    try:
        with (
            call.opened() as opened,
            scratch_directory(call.access.scratch(scratch), in_clear=any(map(is_address, sources))) as scratch_dir,
            ExitStack() as buckets,
        ):
            places = (
                BucketFolder(buckets.enter_context(files_at(text, call.access)), scratch_dir)
                if is_address(text)
                else Path(text)
                for text in sources
            )
            options = replace(options, sources=tuple(places), cluster=cluster or _usual_cluster(call, opened))
            unpacking = call.access.unpacking(progress, scratch_dir)
            if call.dry_run:
                report = importer.make_plan(opened, options, unpacking=unpacking, now=clock.now())
            else:
                state = call.state(opened)
                report = importer.run(
                    opened, options, state.signing_key(),
                    unpacking=unpacking, clock=clock, entropy=os.urandom, progress=progress,
                )  # fmt: skip
                for file in report.files:
                    if file.point is not None:
                        state.see(file.point)
    finally:
        progress.finish()
    call.show(_plain(report), lambda: _text(report))
    _report_other_files(report, call.reporting)
    _report_expiring(report, options.cluster, call)
    for sentence in foreign_files(report.clusters):
        call.reporting.warn(
            f"{sentence}, but all of them {'would be' if call.dry_run else 'were'} imported as backups of "
            f"`{options.cluster}`; to keep the clusters separate, import each cluster's files with a different "
            "--cluster"
        )
    is_whole = report.files and not report.count(Fate.REFUSED) and len(report.clusters) <= 1
    return ExitStatus.OK if is_whole or not (report.files or report.beside) else ExitStatus.WARNINGS


def _usual_cluster(call: RepositoryCall, repository: Repository) -> str:
    """Return the default cluster name for an import, which is normally the name in backstay.toml.

    Earlier releases imported backups under the name `etcd`. If the repository contains such backups, use that name so
    that a repeated import recognises them.
    """
    configured = configured_cluster(call.access.named, "")
    if configured is None or any(point.cluster == USUAL_CLUSTER for point in read_catalogue(repository).points):
        return USUAL_CLUSTER
    return configured.name


def _report_other_files(report: ImportReport, reporting: Reporting) -> None:
    """Report the files that were skipped because they are not backups. Files that commonly accompany a backup are
    reported only if no backups were found.
    """
    others = [candidate for candidate in report.beside if candidate.why or not report.files]
    if others:
        named = ", ".join(
            shown(candidate.path) + (f" ({candidate.why})" if candidate.why else "")
            for candidate in others[:_MOST_NAMED]
        )
        more = f" and {len(others) - _MOST_NAMED} more" if len(others) > _MOST_NAMED else ""
        reporting.note(
            printable(f"these files were skipped because they are not backups: {named}{more}"), count=len(others)
        )


def _report_expiring(report: ImportReport, cluster: str, call: RepositoryCall) -> None:
    """Report approximately how many imported backups the retention policy will delete within a week. This matters
    because users often delete the original files after an import.
    """
    if (configured := configured_policy(with_entry_of(call.location, call.access), cluster)) is None:
        return
    times = [file.time for file in report.files if file.fate is not Fate.REFUSED]
    week = [call.now() + timedelta(days=days) for days in range(8)]
    points = (Point("", number, cluster, time) for number, time in enumerate((*times, *week)))
    if expired := sum(point.sequence < len(times) for point in decide(points, week[-1], configured.policy).drop):
        call.reporting.note(
            f"the retention policy in {configured.policy_source} will delete about {expired} of these {len(times)} "
            "backups within a week. If you need them, keep the original files or increase `keep` in that policy"
        )


def zone_of(name: str) -> tzinfo:
    """Return the time zone with the given name. Raise `Usage` if the name is invalid."""
    try:
        return read_zone(name)
    except ValueError as problem:
        raise errors.Usage(
            f"`{name}` is not a valid time zone", where="--zone", next_step="specify a time zone such as Europe/Berlin"
        ) from problem


def _plain(report: ImportReport) -> list[Plain]:
    return [
        {
            "file": shown(file.path),
            "time": time_plain(file.time),
            "time_from": file.time_source.value,
            "size": file.size,
            "packed": file.packing or None,
            "result": file.fate.value,
            "why": file.why or None,
            "point": file.point.id if file.point is not None else None,
            "revision": file.revision or None,
            "new_bytes": file.new_bytes if file.point is not None else None,
            "base_reason": file.base_reason or None,
            "other_cluster": any(file.path in cluster.files for cluster in report.clusters[1:]),
        }
        for file in report.files
    ]


def _text(report: ImportReport) -> str:
    if not report.files:
        return "No backups were found."
    rows = [
        (
            _name(file),
            time_cell(file.time),
            file.time_source.value,
            size_text(file.size),
            file.packing or "-",
            file.fate.value,
            Cell(_note(file), ""),
        )
        for file in report.files
    ]
    counts = ", ".join(f"{report.count(fate)} {fate.value}" for fate in Fate if report.count(fate))
    header = ("FILE", Cell("TIME", "TIME (UTC)"), "TIME FROM", "SIZE", "PACKED", "RESULT", "NOTE")
    table = columns(header, rows, optional=("NOTE", "PACKED", "SIZE", "TIME FROM"))
    reasons = [f"{_name(file)}: {file.reason or file.why}" for file in report.files if file.why and is_screen()]
    return "\n\n".join(filter(None, (table, bullets(reasons), counts)))


def _name(file: ImportFile) -> str:
    """Return the file name, prefixed with its directory if the backup's timestamp was taken from the directory name."""
    return f"{file.path.parent.name}/{file.path.name}" if file.time_source is TimeSource.FOLDER else file.path.name


def _note(file: ImportFile) -> str:
    if file.point is None:
        return file.why
    note = f"{file.point.id} at revision {file.revision}, {size_text(file.new_bytes)} new"
    return f"{note} ({file.base_reason})" if file.base_reason and file.point.sequence > 1 else note
