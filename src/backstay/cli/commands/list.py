"""The `backstay list` command, which lists backups, the repositories that contain them and the periods covered by the
change archive.
"""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from backstay import errors
from backstay.backups.all_copies.backups import Backup, BackupCopy, State, in_state
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.backups.retention.confirmed_marks import confirmed_marks
from backstay.backups.retention.policy_check import notice, read_marked_points
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.options.shared import Format, switch_option
from backstay.cli.output.backups import (
    SEALED,
    report_other_clusters,
    verified_cell,
)
from backstay.cli.output.copies import copy_plain, show_of_first
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import fitted, is_screen, paragraph
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import Align, Cell, columns, printable
from backstay.cli.output.times import ZONE_NOTE, time_cell
from backstay.errors import ExitStatus
from backstay.errors.suggest import advice, arguments
from backstay.history.retained import left_behind
from backstay.jobs.backup.all_copies import AllCopies
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import rank
from backstay.repository.repository import Repository
from backstay.resolve.breaks import warn_of_breaks, warn_of_shared_names
from backstay.text.plural import counted
from backstay.text.times import need_seconds
from backstay.text.values import size_text
lazy from backstay.backups.all_copies.place import Place
lazy from backstay.cli.output.archive_spans import spans_plain, spans_table
lazy from backstay.cli.output.folder import show_listed
lazy from backstay.findings.repositories import ARCHIVE_DAMAGED
lazy from backstay.repository.archive.spans import ArchivedSpan, archived_spans
lazy from backstay.repository.archive.timeline import Timeline
lazy from backstay.resolve.folders import is_folder


@dataclass(frozen=True, slots=True, kw_only=True)
class _Listing:
    """The data that `list` read from one backup destination. `size` is None if the output does not need it."""

    copies: Sequence[BackupCopy]
    size: int | None
    spans: Sequence[ArchivedSpan] = ()
    staying: Mapping[str, str] = field(default_factory=dict)
    """The reasons why backups cannot expire, keyed by backup ID."""
    odd_marks: str = ""
    damage: Sequence[errors.BackstayError] = ()
    is_unchecked: bool = False


@repository_command(
    examples="""
    backstay list
    backstay list s3://bucket/etcd --identity operator.key --cluster prod-1
    backstay list /mnt/backups -o json | jq '.[-1].id'
    """
)
@cluster_option
@switch_option(
    "--expired", help="List the backups that are marked for deletion, which `retention undelete` can still recover."
)
@switch_option("--archive", help="List the periods available for point-in-time recovery and the gaps between them.")
@copies_argument()
def list_backups(call: RepositoryCall, *, cluster: str, expired: bool, archive: bool) -> int:
    """List backups, oldest first, with the repositories that contain them and the storage used by each repository. Other commands
    accept an ID from this list as BACKUP.

    If REPO is given, only the backups in that repository are listed. Without REPO, the table covers all repositories, but JSON
    and YAML output, --archive and the exit status cover only the first one. REPO can also be a directory of snapshot files, in
    which case each file is read and verified.

    Some columns are omitted on narrow terminals. Piped output includes all columns and exact timestamps.

    Without an identity (private key), times and sizes are shown, but revisions and key counts are not. If the signed chain of
    backups is broken, the command lists the backups that can still be trusted and then exits with status 6.
    """
    if call.location and call.access.named is None and is_folder(call.location):
        if expired or archive:
            raise errors.Usage(
                f"`{call.location}` is a directory of snapshots, but --expired and --archive require a repository",
                next_step="omit these options",
            )
        show_listed(call, call.location, call.access.unpacking(), cluster)
        return ExitStatus.OK
    copies = call.all_copies(cluster)
    state = State.MARKED if expired else State.KEPT
    if archive:
        _show_archive(call, copies, cluster, state)
        return ExitStatus.OK
    listings = copies.read(partial(_read, call, copies, cluster, state), accepts_remains=True)
    backups = in_state(copies.match(listing.copies for listing in listings.values()), state)
    first = copies.names[0]
    # Skip building the structured output for tables, because it is slow with thousands of backups.
    rows = [] if call.output is Format.TABLE else _as_data(backups, listings, first)
    nothing = "No backups are marked for deletion." if expired else "No backups yet."
    show_of_first(call, copies, rows, lambda: _as_text(backups, listings, len(copies.names) > 1) or nothing)
    if backups and not call.location and call.output is Format.TABLE and not _is_terminal(call):
        call.reporting.note(" ".join(_summary(backups, listings)))
    _report_problems(call, backups, listings, first)
    for problem in listings[first].damage:
        raise problem
    return ExitStatus.TAMPERED if listings[first].is_unchecked else ExitStatus.OK


def _read(call: RepositoryCall, copies: AllCopies, cluster: str, state: State, place: Place) -> _Listing:
    shows_size = not call.location or (call.output is Format.TABLE and _is_terminal(call))
    listing = _Listing(copies=place.copies(), size=place.size() if shows_size else None)
    if not isinstance(place, RepositoryPlace):
        return listing
    repository = place.repository
    catalogue = place.catalogue
    # Check only the first repository, because the others would repeat the same warnings.
    if place.name == copies.names[0]:
        points = _points(place, cluster, state)
        warn_of_breaks(repository, copies.access_to(place.name), cluster, call.reporting)
        warn_of_shared_names(repository, points, call.reporting)
        report_other_clusters(catalogue, cluster, call.reporting)
        if call.output is Format.TABLE and not _keeps_changes(copies, place.name, points):
            listing = replace(listing, spans=spans_of(repository, points, call.reporting))
    return replace(
        listing,
        staying=left_behind(repository, catalogue),
        odd_marks=notice(repository, catalogue, place.state.own_marks(), confirmed_marks(place.state.host_directory)),
        damage=catalogue.damage,
        is_unchecked=bool(repository.unchecked),
    )


def _keeps_changes(copies: AllCopies, name: str, points: Sequence[Manifest]) -> bool:
    """Check whether the change archive is written by a scheduled timer. Such an archive is slow to read because each
    timer run adds a file, so `list` shows it only with --archive.
    """
    clusters = [copies.configured_cluster(name, cluster) for cluster in {point.cluster for point in points}]
    return all(cluster is not None and cluster.tier.changes is not None for cluster in clusters)


def _points(place: RepositoryPlace, cluster: str, state: State) -> list[Manifest]:
    points = place.catalogue.points if state is State.KEPT else read_marked_points(place.repository, place.catalogue)
    return [point for point in points if cluster in ("", point.cluster)]


def _is_terminal(call: RepositoryCall) -> bool:
    with fitted(sys.stdout, call.environment):
        return is_screen()


def _report_problems(
    call: RepositoryCall, backups: Sequence[Backup], listings: Mapping[str, _Listing], first: str
) -> None:
    for backup in backups:
        reasons = (listings[copy.place].staying.get(copy.id) for copy in backup.copies)
        if why := next(filter(None, reasons), ""):
            named = arguments(filter(None, (call.name, backup.first.id)))
            call.reporting.note(
                advice("{}; if it is no longer needed, run `backstay hold remove {} --reason TEXT`", why, named)
            )
    encrypted = [copy for backup in backups for copy in backup.copies if copy.manifest is not None]
    if encrypted and call.access.is_given and all(copy.facts is None for copy in encrypted):
        call.reporting.warn("none of the given keys can decrypt these backups; check the passphrase or the private key")
    for name, listing in listings.items():
        if listing.odd_marks:
            call.reporting.warn(
                advice(
                    "{}; to see these backups, run `backstay list {} --expired`; to keep them, run `backstay retention "
                    "undelete {} --all --reason TEXT`",
                    listing.odd_marks,
                    name,
                    name,
                )
            )
        if listing.damage and name != first:
            problem = listing.damage[0]
            call.reporting.warn(f"{name} may contain backups that are not listed: {problem}", code=problem.kind.code)


def _as_data(backups: Sequence[Backup], listings: Mapping[str, _Listing], first: str) -> list[Plain]:
    """Return the backups for JSON and YAML output. Only backups in the `first` destination are included, because
    scripts assume that every listed ID exists there.
    """
    return [
        {
            **copy_plain(backup.first),
            "stays_because": listings[first].staying.get(backup.first.id),
            "copies": [
                {"name": copy.place, "id": copy.id, "total_bytes": listings[copy.place].size} for copy in backup.copies
            ],
        }
        for backup in backups
        if backup.first.place == first
    ]


def _as_text(backups: Sequence[Backup], listings: Mapping[str, _Listing], with_copies: bool) -> str:
    if not backups:
        return ""
    seconds = need_seconds(backup.first.time for backup in backups)
    rows = [_row(backup, seconds=seconds, with_copies=with_copies) for backup in backups]
    header = list(rows[0])
    cells = [list(row.values()) for row in rows]
    if is_screen():
        aligns = [Align.RIGHT if heading in ("REVISION", "KEYS", "SIZE") else Align.LEFT for heading in header]
        has_one_cluster = len({backup.first.cluster for backup in backups}) == 1
        optional = (*(("CLUSTER",) if has_one_cluster else ()), "REVISION", "SIZE", "KEYS")
        table = columns(header, cells, aligns=aligns, optional=optional)
        table = "\n".join([table, *(paragraph(printable(line)) for line in _summary(backups, listings))])
    else:
        table = columns(header, cells)
    return "\n\n".join([table, *(spans_table(listing.spans) for listing in listings.values() if listing.spans)])


def _row(backup: Backup, *, seconds: bool, with_copies: bool) -> dict[str | Cell, object]:
    first = backup.first
    row: dict[str | Cell, object] = {
        "ID": first.id,
        "TIME": time_cell(first.time, seconds=seconds),
        "CLUSTER": first.cluster,
        "REVISION": next((copy.revision for copy in backup.copies if copy.revision is not None), SEALED),
        "KEYS": next((copy.facts.keys for copy in backup.copies if copy.facts is not None), SEALED),
        "SIZE": size_text(first.size),
        Cell("VERIFIED", "CHECKED"): _checked(backup),
    }
    if with_copies:
        row["COPIES"] = Cell(",".join(backup.places), ", ".join(backup.places))
    return row | {"TAGS": ",".join(backup.tags)}


def _checked(backup: Backup) -> Cell:
    """Return the VERIFIED cell for a backup. It shows the highest verification level reached in any repository, unless
    verification failed in one of them.
    """
    failed = [copy.place for copy in backup.copies if copy.has_failed]
    results = filter(None, (copy.verified for copy in backup.copies))
    cell = verified_cell(max(results, key=lambda result: rank(result[1].level), default=None), has_failed=bool(failed))
    if backup.first.manifest is None and not failed:
        return Cell("saved", "when saved")  # Later verifications are not recorded for plain snapshot files.
    return cell._replace(short=f"FAILED in {', '.join(failed)}") if 0 < len(failed) < len(backup.copies) else cell


def _summary(backups: Sequence[Backup], listings: Mapping[str, _Listing]) -> list[str]:
    cluster, *others = dict.fromkeys(backup.first.cluster for backup in backups)
    whose = counted(len(others) + 1, "cluster") if others else f"cluster {cluster}"
    used = ", ".join(f"{size_text(listing.size or 0)} in {name}" for name, listing in listings.items())
    lines = [f"{counted(len(backups), 'backup')} of {whose} ({ZONE_NOTE}).", f"Storage used: {used}."]
    if any(backup.first.manifest is not None and backup.first.facts is None for backup in backups):
        lines.append('Values shown as "-" are encrypted. To see them, add --identity FILE.')
    return lines


# --- the archive ---
# Lists the periods covered by the change archive and the gaps between them.


def _show_archive(call: RepositoryCall, copies: AllCopies, cluster: str, state: State) -> None:
    def read_spans(place: Place) -> Sequence[ArchivedSpan]:
        if not isinstance(place, RepositoryPlace):
            raise errors.Usage(f"`{place.name}` contains plain files, but --archive requires a repository")
        warn_of_breaks(place.repository, copies.access_to(place.name), cluster, call.reporting)
        return spans_of(place.repository, _points(place, cluster, state), call.reporting, needs_key=True)

    found = copies.work_in(copies.names[0], read_spans, accepts_remains=True)
    call.show(spans_plain(found), lambda: spans_table(found))


def spans_of(
    repository: Repository, points: Sequence[Manifest], reporting: Reporting, *, needs_key: bool = False
) -> Sequence[ArchivedSpan]:
    """Return the periods covered by the change archive, and warn about any corruption. With `needs_key`, raise
    `KeyUnavailable` if none of the archive can be decrypted.
    """
    timeline = Timeline(repository, points)
    found = archived_spans(timeline)
    for problem in timeline.damage:
        reporting.warn(
            f"{problem}, so the changes up to the next backup cannot be restored; {advice(ARCHIVE_DAMAGED.remedy)}"
        )
    if timeline.missing_key is not None and found:
        reporting.warn(f"part of the change archive could not be listed: {timeline.missing_key}")
    elif timeline.missing_key is not None and needs_key:
        raise timeline.missing_key
    return found
