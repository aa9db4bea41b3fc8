"""`backstay show`: show one backup of a repository."""

from __future__ import annotations

from backstay.cli.commands.restore.companions import companion_plain, companions_table
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.output.backups import point_plain, point_rows, verified_text
from backstay.cli.output.tables import columns, pairs
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.notes.tags import read_tags, tags_by_point
from backstay.repository.notes.verification_results import newest_by_point, read_facts
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import choose_point
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay show /mnt/backups
    backstay show /mnt/backups --at 2026-11-25T00:10 --identity operator.key -o json
    """
)
@at_option
@cluster_option
def show(call: RepositoryCall, *, at: str, cluster: str) -> None:
    """Show one backup of REPO: what it holds, where it comes from, the certificates and settings that were stored with it, and
    the files of REPO that it needs.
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
