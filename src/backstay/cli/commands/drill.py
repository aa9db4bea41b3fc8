"""The `backstay drill` command, which test-restores a backup into a real etcd and reports the duration of each phase."""

import functools
import os
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import click

from backstay.backups.assessment.findings import findings_of
from backstay.backups.assessment.last_report import read_reports, warnings_about
from backstay.backups.plain.destination import assessment_beside
from backstay.backups.restore.drill import DrillOptions, DrillReport, drill
from backstay.backups.restore.drill_backup import drill_point
from backstay.backups.restore.server_check import ServerAnswer
from backstay.backups.restore.verify import Drill, store_fact, verify
from backstay.cli.commands.verify import MEMBERS
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import SourceArgument
from backstay.cli.options.packed_snapshots import log_options
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import switch_option
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import columns, pairs, printable
from backstay.cli.output.times import moment
from backstay.cluster.etcd_binary import EMBEDDED_SERVER
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus, KeyUnavailable, RepositoryMissing
from backstay.errors.findings import Finding
from backstay.findings.repositories import POINT_SEALED
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.verification_results import DRILLED
from backstay.repository.points.reader import VerifyingReader
from backstay.repository.points.selection import choose_point
from backstay.resolve.breaks import warn_of
from backstay.resolve.buckets import explain_address, local_snapshot
from backstay.resolve.etcd_program import etcd_for_drills, unused_images
from backstay.resolve.folders import chosen_point, chosen_snapshot, needs_choice
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.sources import find_repository, refuse_point
from backstay.runtime.clock import SystemClock
from backstay.snapshot.verification_level import Level
from backstay.telemetry import Progress
from backstay.text.plural import counted
from backstay.text.values import took_text

_STORED = "the result was signed by this host and stored in the repository"


@own_command(
    examples="""
    backstay drill backup.db
    backstay drill backup.db -o json | jq .passed
    backstay drill backup.db --etcd /opt/etcd-3.6/etcd --scratch /mnt/large
    # restore a three-member cluster on the loopback interface
    backstay drill backup.db --members 3
    # test a repository's latest backup; `backstay status` shows the result
    backstay drill /mnt/backups --members 3 --identity operator.key
    """
)
@repository_options
@click.option(
    "--at",
    default="",
    metavar="BACKUP",
    help="Which backup to test, for example `yesterday`, if the source is a repository or directory. Default: the latest.",
)
@click.option("--cluster", default="", metavar="NAME", help="Use only backups of this cluster.")
@click.option(
    "--members",
    type=MEMBERS,
    default=1,
    show_default=True,
    help="The number of etcd members to start for the restore test. Multiple members are started as a cluster.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd binary to start. By default, backstay looks for one in this host's etcd systemd unit, container "
    "image or running process, and on the PATH.",
)
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for temporary files, which needs enough free space for the restored data.",
)
@switch_option("--skip-hash-check", help="Skip the SHA-256 check; required for a raw `member/snap/db` file.")
@click.option(
    "--user",
    default="",
    metavar="NAME[:PASSWORD]",
    help="An etcd user with the root role; required if the backup has authentication enabled.",
)
@log_options
@click.argument("file", cls=SourceArgument, metavar="[FILE|DIR|REPO[@BACKUP]|ID]")
def command(
    call: Call,
    *,
    file: str,
    at: str,
    cluster: str,
    members: int,
    etcd: Path | None,
    scratch: Path | None,
    skip_hash_check: bool,
    user: str,
    adopt_log: bool,
    source_wal_dir: Path | None,
    access: Access,
) -> int:
    """Test a backup by restoring it to a temporary directory, starting a real etcd on it, and comparing etcd's data with the
    backup.

    With --members, the data is restored to the first member and the others join it, as in a real disaster recovery; all members are
    then compared. The report lists every failed check. If the backup is in a repository, the result is signed by this host and
    stored there.

    The exit status is 0 if the data matches, 3 if no etcd could be queried, and 4 if the data differs.

    To check a backup without etcd, use `backstay snapshot verify` for a file or `backstay verify` for a repository.
    """
    program = etcd_for_drills(etcd, access.environment)
    name, _, password = user.partition(":")
    progress = call.reporting.watch()
    repository = find_repository(file, access)
    scratch = access.scratch(scratch)
    try:
        if repository is not None:
            report, what, warnings = _drill_repository(
                repository[0], chosen_point(repository[1], at), cluster, repository[2], call.reporting,
                functools.partial(
                    drill_point, program=program, scratch=scratch, user=name,
                    password=password, members=members, disk=LocalDisk(), clock=call.clock, entropy=os.urandom,
                    progress=progress, state_directory=repository[2].state_directory,
                ),
                scratch, progress,
            )  # fmt: skip
            if (named := repository[2].named) is not None:
                what += f" in {named.entry.name}"
        else:
            unpacking = access.unpacking(progress, scratch, adopt_log=adopt_log, source_wal_dir=source_wal_dir)
            if needs_choice(file):
                file = chosen_snapshot(file, unpacking, call.reporting, at=at, cluster=cluster)
            else:
                refuse_point(file, at, cluster)
            with local_snapshot(file, access, progress, scratch) as path:
                options = DrillOptions(
                    path, program, scratch, skip_hash_check, name, password, unpacking, members, access.state_directory
                )
                report = drill(options, disk=LocalDisk(), clock=call.clock, progress=progress)
            what, warnings = report.source, findings_of(assessment_beside(Path(file)), report.source)
    except RepositoryMissing as problem:
        explain_address(problem, file, access)
        raise
    finally:
        progress.finish()
    if program is None:
        report = replace(report, notes=(*report.notes, *unused_images(access.environment)))
    call.show(report, lambda: as_text(report, what, in_full=call.reporting.verbose))
    warn_of(warnings, call.reporting)
    if report.passed is False:
        return ExitStatus.VERIFICATION_FAILED
    return ExitStatus.OK if report.level == DRILLED and not warnings else ExitStatus.WARNINGS


def _drill_repository(
    location: str,
    point: str,
    cluster: str,
    access: Access,
    reporting: Reporting,
    run: Drill,
    scratch: Path,
    progress: Progress,
) -> tuple[DrillReport, str, tuple[Finding, ...]]:
    """Verify a backup, run a restore test on it and store the signed result. Return the report, a description of the
    backup and any warnings about its health.

    If verification fails, the report records the failure. A missing private key is not reported as a failure, because
    the backup may be valid. `KeyUnavailable` is raised instead.
    """
    reports: list[DrillReport] = []

    def drilled(reader: VerifyingReader) -> DrillReport:
        reports.append(run(reader))
        return reports[0]

    clock = SystemClock()
    began, begun = clock.now(), clock.monotonic()
    with opened_repository(location, access, reporting) as repository:
        catalogue = read_catalogue(repository)
        if not catalogue.is_named(point):  # A corrupt manifest can hide newer backups, so fail here as `restore` does.
            catalogue.require_intact()
        chosen = choose_point(repository, catalogue.of_cluster(cluster), point or "latest")
        verified = verify(
            repository, catalogue, [chosen], Level.REBUILT,
            spill=scratch, entropy=os.urandom, progress=progress, drill=drilled, clock=clock,
        )  # fmt: skip
        if any(finding.code == POINT_SEALED.code for finding in verified.all_findings):
            raise KeyUnavailable(
                "none of the given private keys can decrypt this backup", where=f"{location}@{chosen.id}"
            )
        unstored = store_fact(repository, state_of(access, repository), verified, DRILLED)
    if reports:
        report = replace(reports[0], source=f"{location}@{chosen.id}")
    else:
        failed = tuple(ServerAnswer(finding.code, "no errors", finding.evidence) for finding in verified.all_findings)
        seconds = round(clock.monotonic() - begun, 3)
        report = DrillReport(f"{location}@{chosen.id}", began, False, "listed", 0, 0, {}, "", (), seconds, failed, ())
    note = f"the result was not stored in the repository: {unstored}" if unstored else _STORED
    details = read_reports(access.state_directory, chosen.cluster).get(chosen.id)
    warnings = warnings_about(chosen.cluster, chosen.assessment, details)
    return replace(report, notes=(*report.notes, note)), f"the backup from {moment(chosen.time)}", warnings


def as_text(report: DrillReport, what: str, *, in_full: bool) -> str:
    """Format the drill report for the backup described by `what`, ending with the overall result. `in_full` adds the
    phases, comparisons, resource counts and server details.
    """
    what = report.source if in_full else what
    differing = ", ".join(comparison.what for comparison in report.comparisons if not comparison.agrees)
    why = "etcd was not queried for the data" if report.server else "etcd was not started"
    took = took_text(timedelta(seconds=report.seconds))
    figures = f" ({counted(report.keys, 'key')}, {took})"
    verdict = f"INCOMPLETE: {what} was restored and verified, but {why}"
    if report.passed is False:
        verdict = f"FAILED: the data restored from {what} differs from what was saved: {differing}"
    elif report.level == DRILLED and report.encrypted_with:
        verdict = f"passed: {what} contains all data, encrypted with {' and '.join(report.encrypted_with)}"
    elif report.level == DRILLED and report.members > 1:
        verdict = (
            f"passed: {what} was restored to a {report.members}-member cluster, and every member returned all data"
        )
    elif report.level == DRILLED:
        server = EMBEDDED_SERVER if report.server.startswith(EMBEDDED_SERVER) else "a temporary etcd"
        keys = f"all {report.keys} keys" if report.keys > 1 else "its data"
        verdict, figures = f"passed: restored {what} to {server} and verified {keys}", f" in {took}"
    raised = " (restoring Kubernetes data bumps the revision by 1,000,000,000)" if report.resources else ""
    result = pairs(
        [
            ("Server", report.server or "none"),
            ("Revision", f"{report.revision}{raised}"),
            ("Keys", report.keys),
            ("Seconds", f"{report.seconds:.1f}"),
            ("Drill", verdict),
        ]
    )
    phases = columns(("PHASE", "SECONDS"), [(phase.name, f"{phase.seconds:.2f}") for phase in report.phases])
    compared = columns(
        ("CHECK", "EXPECTED", "ACTUAL", ""),
        [
            (
                comparison.what,
                comparison.predicted,
                comparison.answered or "not queried",
                "" if comparison.agrees else "DIFFERS",
            )
            for comparison in report.comparisons
        ],
    )
    parts = [phases] if in_full else []
    if in_full and report.resources:
        parts.append(columns(("RESOURCE", "KEYS"), list(report.resources.items())))
    if report.comparisons and (in_full or differing):
        parts.append(compared)
    parts += [paragraph(f"Note: {printable(note)}") for note in report.notes if in_full or note != _STORED]
    if report.passed is not False and report.level == DRILLED:
        verdict = f"Drill {verdict}{figures}"
    return "\n\n".join([*parts, result if in_full else paragraph(printable(f"{verdict}."))])
