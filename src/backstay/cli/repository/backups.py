"""The backups of a repository: `backstay list`, `backstay show` and `backstay tag`."""

from __future__ import annotations

import os
from collections.abc import Sequence

import click

from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.options.shared import Format, switch_option
from backstay.cli.render.plain import Plain
from backstay.cli.render.tables import columns, pairs
from backstay.cli.reporting import Reporting
from backstay.cli.repository.rendering import (
    SEALED,
    Verified,
    all_tags,
    point_plain,
    point_rows,
    say_other_clusters,
    say_shared_names,
    time_plain,
    verified_text,
)
from backstay.cli.repository.restore_companions import companion_plain, companions_table
from backstay.errors import ExitStatus
from backstay.jobs.points.archive import ARCHIVE_DAMAGED
from backstay.jobs.retention.judging import leaving_points, notice
from backstay.repository.archive.spans import ArchivedSpan, archived_spans, gap_ends
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.facts import newest_by_point, read_facts
from backstay.repository.notes.tags import put_tag, read_tags, require_tag, tags_by_point
from backstay.repository.points.choosing import choose_point
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reading import PointReader
from backstay.repository.repository import Repository
from backstay.values import size_text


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
    """List the backups in REPO, oldest first. Other commands take an id from this list as POINT.

    Without an identity you see times and sizes, but no revisions and no number of keys. The exit status is 6 when the
    signed list of backups is broken; the backups that can be trusted are listed first.
    """
    with call.opened() as opened:
        catalogue = read_catalogue(opened)
        chosen = leaving_points(opened, catalogue) if expired else catalogue.points
        points = [manifest for manifest in chosen if cluster in ("", manifest.cluster)]
        if archive:
            found = spans_of(opened, points, call.reporting, needs_key=True)
            call.show(spans_plain(found), lambda: spans_table(found))
            return ExitStatus.OK
        spans = spans_of(opened, points, call.reporting) if call.output is Format.TABLE else None
        verified = newest_by_point(read_facts(opened))
        tags = tags_by_point(read_tags(opened))
        told = notice(opened, catalogue)
        say_shared_names(opened, points, call.reporting)
        known = [
            (point, readable_facts(opened, point), verified.get(point.id), tags.get(point.id, ())) for point in points
        ]
    call.show(
        []
        if call.output is Format.TABLE
        else [point_plain(*backup) for backup in known],  # slow for thousands of backups, and a table does not need it
        lambda: (
            _backups_table(known, "Nothing is marked." if expired else "No backups yet.")
            + (f"\n\n{spans_table(spans)}" if spans else "")
        ),
    )
    say_other_clusters(catalogue, cluster, call.reporting)
    if known and call.access.is_given and all(facts is None for _, facts, _, _ in known):
        call.reporting.warn("none of the given keys can decrypt these backups: check the passphrase or the identity")
    if told:
        call.reporting.warn(
            f"{told}; to see these backups, run `backstay list REPO --expired`; to keep them, run `backstay retention "
            "undelete REPO --all --reason TEXT`"
        )
    for problem in catalogue.damage:
        raise problem
    return ExitStatus.OK


def _backups_table(known: list[tuple[Manifest, PointFacts | None, Verified, tuple[str, ...]]], nothing: str) -> str:
    if not known:
        return nothing
    return columns(
        ("ID", "TIME", "CLUSTER", "REVISION", "KEYS", "NEEDS", "VERIFIED", "TAGS"),
        [
            (
                manifest.id,
                time_plain(manifest.time),
                manifest.cluster,
                facts.revision if facts is not None else SEALED,
                facts.keys if facts is not None else SEALED,
                size_text(manifest.stored_bytes),
                verified_text(verified),
                ",".join(all_tags(facts, tags)),
            )
            for manifest, facts, verified, tags in known
        ],
    )


@repository_command(
    examples="""
    backstay show /mnt/backups
    backstay show /mnt/backups --at 2026-11-25T00:10 --identity operator.key -o json
    """
)
@at_option
@cluster_option
def show(call: RepositoryCall, *, at: str, cluster: str) -> None:
    """Show one backup of REPO: what it holds, where it comes from, the files that were stored with it, and the
    objects that it needs.
    """
    with call.opened() as opened:
        points = read_catalogue(opened).require_sound().of_cluster(cluster)
        point = choose_point(opened, points, at)
        facts = readable_facts(opened, point)
        verified = newest_by_point(read_facts(opened)).get(point.id)
        tags = tags_by_point(read_tags(opened)).get(point.id, ())
        companions = None if facts is None else companions_of(PointReader(opened, point))
    rows = [*point_rows(point, facts, tags), ("Verified", verified_text(verified))]
    runs = columns(("CLASS", "SIZE", "OBJECT"), [(run.kind.label, size_text(run.size), run.name) for run in point.runs])
    data = point_plain(point, facts, verified, tags)
    text = f"{pairs(rows)}\n\n{runs}"
    if companions is not None:
        readers = list(companions.recipients)
        data["companions"] = {"recipients": [*readers], "files": [companion_plain(file) for file in companions.files]}
        who = f" (contents for {', '.join(readers)})" if readers else ""
        text += f"\n\nCompanions{who}:\n\n{companions_table(companions.files)}"
    call.show(data, lambda: text)


@repository_command(
    examples="""
    backstay tag /mnt/backups latest before-upgrade
    backstay tag /mnt/backups 2026-11-25T00:10 last-good
    backstay restore /mnt/backups --at last-good --to restored.db --identity operator.key
    """,
    changes=True,
)
@cluster_option
@click.argument("point")
@click.argument("tag")
def add_tag(call: RepositoryCall, *, point: str, tag: str, cluster: str) -> None:
    """Add the word TAG to a backup, so that `--at TAG` finds it. POINT is anything that `--at` accepts.

    Everybody who can list the storage can read the word. If several backups have the same tag, it means the newest. A
    tag does not protect a backup from deletion: use `backstay hold add`.
    """
    require_tag(tag)
    with call.opened() as opened:
        points = read_catalogue(opened).require_sound().of_cluster(cluster)
        chosen = choose_point(opened, points, point)
        if not call.dry_run:
            key = call.state(opened).signing_key()
            put_tag(opened, [chosen], tag, key, now=call.now(), entropy=os.urandom)
    word = "Would tag" if call.dry_run else "Tagged"
    call.show(
        {"tag": tag, "point": chosen.id, "time": time_plain(chosen.time), "changed": not call.dry_run},
        lambda: f"{word} {chosen.id} of {time_plain(chosen.time)} as {tag}",
    )


# --- the archive ---
#
# Shows the times that the archive covers, and the gaps between them, for `backstay list`.


def spans_of(
    repository: Repository, points: Sequence[Manifest], reporting: Reporting, *, needs_key: bool = False
) -> Sequence[ArchivedSpan]:
    """The times that the archive covers. Warns of damage. With `needs_key`, raises `KEY_UNAVAILABLE` if nothing is readable."""
    timeline = Timeline(repository, points)
    found = archived_spans(timeline)
    for problem in timeline.problems:
        reporting.warn(f"{problem}, so later changes cannot be restored; {ARCHIVE_DAMAGED.remedy}")
    if timeline.missing_key is not None and found:
        reporting.warn(f"a part of the archive is not listed: {timeline.missing_key}")
    elif timeline.missing_key is not None and needs_key:
        raise timeline.missing_key
    return found


def spans_plain(spans: Sequence[ArchivedSpan]) -> list[dict[str, Plain]]:
    """The covered times for JSON and YAML; keys are stable. `hole_until` is the end of the gap after a span, or null."""
    return [
        {
            "cluster": span.cluster,
            "lineage": span.lineage,
            "from": time_plain(span.begin),
            "to": time_plain(span.end),
            "first_revision": span.start,
            "last_revision": span.last,
            "hole_until": None if until is None else time_plain(until),
        }
        for span, until in zip(spans, gap_ends(spans), strict=True)
    ]


def spans_table(spans: Sequence[ArchivedSpan]) -> str:
    """The covered times as a table for people."""
    if not spans:
        return "There is no archive."
    rows = spans_plain(spans)
    headings = ("ANY SECOND FROM", "TO", "CLUSTER", "REVISIONS", "THEN A GAP UNTIL")
    return columns(
        headings,
        [
            (
                row["from"],
                row["to"],
                row["cluster"],
                f"{row['first_revision']}-{row['last_revision']}",
                row["hole_until"] or "-",
            )
            for row in rows
        ],
    )
