"""`backstay list`: the backups of a repository, and the times that its archive covers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypeAlias

from backstay import errors
from backstay.backups.restore.verify_archive import ARCHIVE_DAMAGED
from backstay.backups.retention.policy_check import notice, read_marked_points
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.options.shared import Format, switch_option
from backstay.cli.output.archive_spans import spans_plain, spans_table
from backstay.cli.output.backups import (
    SEALED,
    Verified,
    point_plain,
    say_other_clusters,
    say_shared_names,
    verified_cell,
)
from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import Align, Cell, columns, printable
from backstay.cli.output.times import ZONE_NOTE, time_cell
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, advice, suggest
from backstay.history.retained import left_behind
from backstay.repository.archive.spans import ArchivedSpan, archived_spans
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts, without_lost_history
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.tags import all_tags, read_tags, tags_by_point
from backstay.repository.notes.verification_results import failed_points, newest_by_point, read_facts
from backstay.repository.repository import Repository
from backstay.resolve.breaks import warn_of_breaks
from backstay.resolve.folders import is_folder
from backstay.text.plural import counted
from backstay.text.times import need_seconds
from backstay.text.values import size_text

_Known: TypeAlias = tuple[Manifest, PointFacts | None, Verified, tuple[str, ...]]
_HEADER = ("ID", "TIME", "CLUSTER", "REVISION", "KEYS", "SIZE", Cell("VERIFIED", "CHECKED"), "TAGS")


@repository_command(
    examples="""
    backstay list /mnt/backups
    backstay list s3://bucket/etcd --identity operator.key --cluster prod-1
    backstay list /mnt/backups -o json | jq '.[-1].id'
    """
)
@cluster_option
@switch_option(
    "--expired", help="List the backups that are marked for deletion; `retention undelete` can still keep them."
)
@switch_option("--archive", help="List the periods in which any second can be restored, and the gaps between them.")
def list_backups(call: RepositoryCall, *, cluster: str, expired: bool, archive: bool) -> int:
    """List the backups in REPO, oldest first. Other commands take an id from this list as BACKUP.

    REPO may also be a folder of snapshot files; each file is then read and verified.

    A narrow terminal gets fewer columns; a pipe gets all of them, with exact times.

    Without an identity you see times and sizes, but no revisions and no number of keys. If the signed list of backups is broken,
    the command lists the backups that it can still trust, and then fails with exit status 6.
    """
    if is_folder(call.location):
        from backstay.cli.output.folder import show_listed

        if expired or archive:
            raise errors.USAGE.error(
                f"`{call.location}` is a folder of snapshots, but --expired and --archive need a repository",
                next_step="leave out these options",
            )
        show_listed(call, call.location, call.access.unpacking(), cluster)
        return ExitStatus.OK
    with call.opened(accepts_remains=True) as opened:
        catalogue = read_catalogue(opened)
        warn_of_breaks(opened, call.access, cluster, call.reporting)
        chosen = read_marked_points(opened, catalogue) if expired else catalogue.points
        points = [manifest for manifest in chosen if cluster in ("", manifest.cluster)]
        if archive:
            found = spans_of(opened, points, call.reporting, needs_key=True)
            call.show(spans_plain(found), lambda: spans_table(found))
            return ExitStatus.OK
        spans = spans_of(opened, points, call.reporting) if call.output is Format.TABLE else None
        results = read_facts(opened)
        verified = newest_by_point(results)
        tags = tags_by_point(read_tags(opened))
        told = notice(opened, catalogue, call.state(opened).own_marks())
        staying = left_behind(opened, catalogue)
        say_shared_names(opened, points, call.reporting)
        known = [
            (point, readable_facts(opened, point), verified.get(point.id), tags.get(point.id, ()))
            for point in (without_lost_history(opened, listed) for listed in points)
        ]
    place = call.location if call.access.named is None else call.access.named.entry.name
    nothing = "Nothing is marked." if expired else "No backups yet."
    call.show(
        []  # slow for thousands of backups, and a table does not need it
        if call.output is Format.TABLE
        else [{**point_plain(*backup), "stays_because": staying.get(backup[0].id)} for backup in known],
        lambda: (
            (_backups_table(known, failed_points(results), place) if known else nothing)
            + (f"\n\n{spans_table(spans)}" if spans else "")
        ),
    )
    for point in (point for point in points if point.id in staying):
        release = suggest(OWN, "backstay hold remove {} {} --reason TEXT", place, point.id)
        call.reporting.note(f"{staying[point.id]}; if nobody needs it, run `{release}`")
    say_other_clusters(catalogue, cluster, call.reporting)
    if known and call.access.is_given and all(facts is None for _, facts, _, _ in known):
        call.reporting.warn("none of the given keys can decrypt these backups: check the passphrase or the identity")
    if told:
        call.reporting.warn(
            advice(
                "{}; to see these backups, run `backstay list REPO --expired`; to keep them, run `backstay retention "
                "undelete REPO --all --reason TEXT`",
                told,
            )
        )
    for problem in catalogue.damage:
        raise problem
    return ExitStatus.TAMPERED if opened.unchecked else ExitStatus.OK


def _backups_table(known: Sequence[_Known], failed: Collection[str], place: str) -> str:
    seconds = need_seconds(manifest.time for manifest, *_ in known)
    rows = [
        (
            manifest.id,
            time_cell(manifest.time, seconds=seconds),
            manifest.cluster,
            facts.revision if facts is not None else SEALED,
            facts.keys if facts is not None else SEALED,
            size_text(manifest.stored_bytes),
            verified_cell(verified, has_failed=manifest.id in failed),
            ",".join(all_tags(manifest, facts, tags)),
        )
        for manifest, facts, verified, tags in known
    ]
    if not is_screen():
        return columns(_HEADER, rows)
    cluster, *others = dict.fromkeys(manifest.cluster for manifest, *_ in known)
    aligns = [Align.RIGHT if heading in ("REVISION", "KEYS", "SIZE") else Align.LEFT for heading in _HEADER]
    optional = (*(() if others else ("CLUSTER",)), "REVISION", "SIZE", "KEYS", "TAGS")
    whose = counted(len(others) + 1, "cluster") if others else cluster
    summary = f"{counted(len(known), 'backup')} of {whose} in {place}; {ZONE_NOTE}"
    if any(facts is None for _, facts, _, _ in known):
        summary += '; "-" needs --identity'
    return f"{columns(_HEADER, rows, aligns=aligns, optional=optional)}\n{paragraph(printable(summary))}"


# --- the archive ---
#
# Shows the times that the archive covers, and the gaps between them, for `backstay list`.


def spans_of(
    repository: Repository, points: Sequence[Manifest], reporting: Reporting, *, needs_key: bool = False
) -> Sequence[ArchivedSpan]:
    """The times that the archive covers. Warns of damage. With `needs_key`, raises `KEY_UNAVAILABLE` if nothing is readable."""
    timeline = Timeline(repository, points)
    found = archived_spans(timeline)
    for problem in timeline.damage:
        reporting.warn(
            f"{problem}, so the changes up to the next backup cannot be restored; {advice(ARCHIVE_DAMAGED.remedy)}"
        )
    if timeline.missing_key is not None and found:
        reporting.warn(f"a part of the archive is not listed: {timeline.missing_key}")
    elif timeline.missing_key is not None and needs_key:
        raise timeline.missing_key
    return found
