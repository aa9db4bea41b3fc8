"""The `backstay verify` command, which verifies the backups in a repository to a given level."""

import functools
import os
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click

from backstay import errors
from backstay.backups.restore.verify import NO_KEY, RepositoryVerification, store_fact, verify
from backstay.backups.restore.verify_archive import archive_findings
from backstay.cli.options.backup_arguments import implied_repository
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.backups import level_text, report_other_clusters
from backstay.cli.output.findings import findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import Cell, columns
from backstay.cli.output.times import moment, time_cell, time_plain
from backstay.cluster import MOST_MEMBERS
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity, worst
from backstay.errors.suggest import OWN, suggest
from backstay.findings.repositories import POINT_SEALED
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import DRILLED, Fact, rank, read_facts
from backstay.repository.points.selection import choose_point
from backstay.resolve.breaks import warn_of_shared_names
from backstay.resolve.folders import is_folder
from backstay.resolve.repositories import state_of
from backstay.resolve.repository_names import Named
from backstay.runtime import file_status
from backstay.snapshot.verification_level import Level
from backstay.text.plural import counted
lazy from backstay.backups.restore.drill_backup import drill_point
lazy from backstay.cli.commands.snapshot.verify import verify_file
lazy from backstay.cli.output.folder import show_verified
lazy from backstay.config.model import Form, RepositoryEntry
lazy from backstay.resolve.etcd_program import etcd_for_drills
lazy from backstay.snapshot.opened.data_directory import is_data_directory

MEMBERS = click.IntRange(1, MOST_MEMBERS)
_LEVELS = [*(str(level) for level in Level if level is not Level.NONE), DRILLED]
_PROVEN = {
    "listed": "all files exist, but their contents were not read",
    "intact": "all data was read and the checksums match",
    "authentic": "all data was read and decrypted",
    "coherent": "all data was read and verified",
    "rebuilt": "a test restore matched the saved data",
    DRILLED: "a real etcd started and returned all data",
}
_NEVER = datetime.min.replace(tzinfo=UTC)


class Subset(click.ParamType[str]):
    """A parameter type that selects a subset of the backups. For example, `2/7` is the second of seven parts."""

    name = "part"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, tuple):
            return value
        number, _, count = str(value).partition("/")
        if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
            self.fail(f"{value!r} is not a valid subset, such as 2/7", param, ctx)
        return int(number), int(count)


@repository_command(
    examples="""
    backstay verify /mnt/backups --identity operator.key
    backstay verify /mnt/backups --all --level rebuilt --identity operator.key
    backstay verify /backup/etcd    # every file in a directory of snapshots
    backstay verify s3://bucket/etcd --all --level intact
    backstay verify /mnt/backups --level drilled --etcd /opt/etcd/etcd --identity operator.key
    """
)
@click.option(
    "--level",
    type=click.Choice(_LEVELS),
    default=str(Level.COHERENT),
    show_default=True,
    help="How thoroughly to verify; each level includes all lower levels.",
)
@at_option
@click.option("--all", "every", is_flag=True, help="Verify all backups instead of one.")
@cluster_option
@click.option(
    "--subset",
    type=Subset(),
    metavar="N/T",
    help="Split the backups selected by --all into T equal parts and verify only part N. For example, 2/7 verifies "
    "the second of seven parts.",
)
@switch_option(
    "--record",
    default=True,
    help="Store the verification result in the repository, which requires a signing key on this host. Enabled by "
    "default; use --record=false to disable.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd binary to use for restore tests (--level drilled). Default: the etcd on this host, as for "
    "`backstay drill`.",
)
@click.option(
    "--user",
    default="",
    metavar="NAME[:PASSWORD]",
    help="The etcd user for restore tests (--level drilled). Required if the backup has authentication enabled. The "
    "user must have the root role.",
)
@click.option(
    "--members",
    type=MEMBERS,
    default=1,
    show_default=True,
    help="The number of etcd members to start for a restore test (--level drilled).",
)
def verify_backups(
    call: RepositoryCall,
    *,
    level: str,
    at: str,
    every: bool,
    cluster: str,
    subset: tuple[int, int] | None,
    record: bool,
    etcd: Path | None,
    user: str,
    members: int,
) -> int:
    """Verify the backups in REPO up to a given verification level. Each level includes all lower levels.

    The levels are `listed` (the backup's files exist), `intact` (they are not corrupt), `authentic` (they are signed and can be
    decrypted), `coherent` (no revisions are missing), `rebuilt` (a temporary restore matches the recorded hashes) and `drilled`
    (a real etcd starts on the restored data). The first two levels do not require --identity. With --all, the least recently
    verified backups are checked first.

    The exit status is 4 if a backup fails verification, and 3 if a check was skipped because a private key or the etcd binary was
    missing.

    REPO can also be a snapshot file or a directory of snapshots. In that case every file is verified; the exit status is 4 if a
    file is corrupt, and 3 if a file is incomplete, unreadable or from a different cluster.

    A data directory gets the same checks as with `backstay snapshot verify`. For a quick check without a key, use `backstay check`.
    """
    wanted = Level.REBUILT if level == DRILLED else Level[level.upper()]
    if _is_local_source(call.location):
        return _verify_files(call, level, at, cluster, subset)
    spill = call.access.scratch()
    drill = None
    progress = call.reporting.watch()
    if level == DRILLED:
        name, _, password = user.partition(":")
        drill = functools.partial(
            drill_point, program=etcd_for_drills(etcd, call.access.environment), scratch=spill, user=name,
            password=password, members=members, disk=LocalDisk(), clock=call.clock, entropy=os.urandom,
            progress=progress, state_directory=call.access.state_directory,
        )  # fmt: skip
    try:
        with call.opened(writes=True) as opened:
            call.warn_of_wrong_keys(opened)
            catalogue = read_catalogue(opened)
            points = [point for point in catalogue.points if cluster in ("", point.cluster)]
            report_other_clusters(catalogue, cluster, call.reporting)
            warn_of_shared_names(opened, points, call.reporting)
            facts = read_facts(opened)
            if every:
                chosen = due_first(points, facts, level)
                chosen = [
                    manifest for manifest in chosen if subset is None or manifest.sequence % subset[1] == subset[0] - 1
                ]
            else:
                chosen = [choose_point(opened, points, at)]
            verified = verify(
                opened, catalogue, chosen, wanted,
                spill=spill, entropy=os.urandom, progress=progress, drill=drill, clock=call.clock,
            )  # fmt: skip
            if every and subset is None and wanted >= Level.AUTHENTIC:
                found = archive_findings(opened, points)
                verified = replace(verified, findings=(*verified.findings, *found))
            unstored = store_fact(opened, state_of(call.access, opened), verified, level) if record else ""
    finally:
        progress.finish()
    _show(call, verified, level)
    failed = unstored not in ("", NO_KEY)
    if failed:
        call.reporting.warn(f"the verification result was not stored in the repository: {unstored}")
    severity = worst(verified.all_findings)
    if severity is Severity.ERROR:
        return ExitStatus.TAMPERED if catalogue.damage else ExitStatus.VERIFICATION_FAILED
    return ExitStatus.WARNINGS if failed or severity is Severity.WARNING else ExitStatus.OK


def _show(call: RepositoryCall, verified: RepositoryVerification, level: str) -> None:
    """Print the verification result. If the user did not specify a repository, also list the repositories that were not
    checked. Otherwise, the user might assume that the result covers all of them.
    """
    named = call.access.named
    unread = _other_copies(named, verified) if named is not None and implied_repository() else []

    def text() -> str:
        result = as_text(verified, level, call.reporting, implied_repository())
        return "\n".join([result, *(wrapped_lines(_unread_text(entry)) for entry in unread)])

    call.show({**as_data(verified), "repository": call.name, "not_read": [entry.name for entry in unread]}, text)


def _other_copies(named: Named, verified: RepositoryVerification) -> list[RepositoryEntry]:
    names = {point.manifest.cluster for point in verified.points}
    clusters = [cluster for cluster in named.configuration.clusters.values() if cluster.name in names]
    entries = {entry.name: entry for cluster in clusters for entry in cluster.repositories}
    return [entry for name, entry in entries.items() if name != named.entry.name]


def _unread_text(entry: RepositoryEntry) -> str:
    if entry.form is Form.PLAIN:
        return f"The plain files in {entry.name} were not verified."
    return f"Repository {entry.name} was not checked. To verify it, run `{suggest(OWN, 'backstay verify {}', entry.name)}`."


def _is_local_source(location: str) -> bool:
    """Check whether `location` is a snapshot file, a directory of snapshots or a data directory, rather than a repository."""
    if os.path.isfile(location) or is_folder(location):
        return True
    return os.path.isdir(location) and os.access(location, os.R_OK) and is_data_directory(Path(location))


def _verify_files(call: RepositoryCall, level: str, at: str, cluster: str, subset: tuple[int, int] | None) -> int:
    path = Path(call.location)
    kind = "a directory of snapshots"
    if not is_folder(path):
        kind = "a file" if file_status.is_file(path) else "a data directory"
    if level == DRILLED or at != "latest" or cluster or subset:
        raise errors.Usage(
            f"`{call.location}` is {kind}, but --at, --cluster, --subset and the `drilled` level require a repository",
            next_step="omit these options to verify every file. To test the latest valid file with a real etcd, run "
            f"`{suggest(OWN, 'backstay drill {}', call.location)}`",
        )
    if not is_folder(path):
        return verify_file(call, path, call.access.unpacking(), Level[level.upper()])
    return show_verified(call, [path], call.access.unpacking(), Level[level.upper()])


def due_first(points: Sequence[Manifest], facts: Sequence[Fact], level: str) -> list[Manifest]:
    """Sort backups by verification priority. Backups that have never been verified at `level` or higher come first,
    followed by the least recently verified.
    """
    last: dict[str, datetime] = {}
    for fact in facts:
        for point in fact.points:
            if rank(point.level) >= rank(level):
                last[point.point] = fact.time
    return sorted(points, key=lambda manifest: (last.get(manifest.id, _NEVER), manifest.time))


def as_data(verified: RepositoryVerification) -> dict[str, Plain]:
    """Return the verification result as plain data for JSON and YAML output. The field names are stable."""
    return {
        "points": [
            {
                "id": point.manifest.id,
                "time": time_plain(point.manifest.time),
                "cluster": point.manifest.cluster,
                "reached": point.level,
                "server": point.server,
                "findings": findings_plain(point.findings),
            }
            for point in verified.points
        ],
        "findings": findings_plain(verified.findings),
    }


def as_text(verified: RepositoryVerification, wanted: str, reporting: Reporting, place: str = "") -> str:
    """Format the verification result, ending with a summary. On a terminal without -v, backups and findings are listed
    only if they have warnings or errors.
    """
    points, found = verified.points, verified.all_findings
    if not reporting.shows_rows:
        found = tuple(filter(_adds_to_verdict, found))
        points = tuple(point for point in points if len(points) > 1 and any(map(_adds_to_verdict, point.findings)))
    rows = [
        (
            point.manifest.id,
            time_cell(point.manifest.time),
            point.manifest.cluster,
            _result(point.level, point.findings),
        )
        for point in points
    ]
    header = ("ID", Cell("TIME", "TIME (UTC)"), "CLUSTER", Cell("REACHED", "RESULT"))
    table = columns(header, rows, optional=("CLUSTER",)) if rows else ""
    return "\n\n".join(filter(None, (table, findings_table(found), wrapped_lines(_verdict(verified, wanted, place)))))


def _result(level: str, findings: Sequence[Finding]) -> Cell:
    if worst(findings) is Severity.ERROR:
        return Cell(level, "FAILED")
    return Cell(level, level_text(level) if level in _PROVEN else "not verified")


def _adds_to_verdict(finding: Finding) -> bool:
    return finding.severity > Severity.NOTE and finding.code != POINT_SEALED.code


def _verdict(verified: RepositoryVerification, wanted: str, place: str) -> str:
    points = verified.points
    which = f"the backup from {moment(points[0].manifest.time)}" if len(points) == 1 else counted(len(points), "backup")
    if place:
        which += f" in repository {place}"

    def part_of_them(count: int) -> str:
        return which if count == len(points) else f"{count} of {which}"

    if damaged := sum(worst(point.findings) is Severity.ERROR for point in points):
        return f"FAILED: errors were found in {part_of_them(damaged)}."
    if worst(verified.findings) is Severity.ERROR:
        return "FAILED: errors were found in the repository."
    if not points:
        return "No backups yet."
    reached = min((point.level for point in points), key=rank)
    proven = _PROVEN.get(reached, "no verification level was reached")
    if sealed := sum(any(finding.code == POINT_SEALED.code for finding in point.findings) for point in points):
        done = "The checksums of the encrypted data match" if reached == str(Level.INTACT) else proven.capitalize()
        return f"INCOMPLETE: no available private key can decrypt {part_of_them(sealed)}. {done}.\nNEXT: {POINT_SEALED.remedy}"
    if rank(reached) < rank(wanted):
        return f"INCOMPLETE: some checks could not be run on {which}; {proven}."
    return f"No errors in {which}: {proven}."
