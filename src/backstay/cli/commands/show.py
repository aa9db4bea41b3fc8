"""The `backstay show` command, which prints the details of a backup in a repository."""

from backstay.cli.commands.restore.companions import companion_plain, companions_table
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.output.backups import point_plain, point_rows, summary_rows, verified_cell
from backstay.cli.output.tables import columns, pairs
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts, without_lost_history
from backstay.repository.notes.tags import read_tags, tags_by_point
from backstay.repository.notes.verification_results import failed_points, newest_by_point, read_facts
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import choose_point
from backstay.text.plural import counted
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
    """Show the details of a backup in REPO: what it contains, where it was taken, and how it was verified.

    Use -v to also show its hashes, the repository files that it depends on, and the control-plane files stored with it.
    """
    with call.opened() as opened:
        points = read_catalogue(opened).require_intact().of_cluster(cluster)
        point = without_lost_history(opened, choose_point(opened, points, at))
        facts = readable_facts(opened, point)
        results = read_facts(opened)
        verified = newest_by_point(results).get(point.id)
        tags = tags_by_point(read_tags(opened)).get(point.id, ())
        companions = None if facts is None else companions_of(PointReader(opened, point))
    data = point_plain(point, facts, verified, tags)
    rows = (point_rows if call.reporting.verbose else summary_rows)(point, facts, tags)
    checked = verified_cell(verified, has_failed=point.id in failed_points(results), with_day=True)
    if companions is not None:
        files = [companion_plain(file) for file in companions.files]
        data["companions"] = {"recipients": [*companions.recipients], "files": files}
        rows.append(("Includes", f"{counted(len(files), 'control-plane file')} (certificates and configuration)"))

    def text() -> str:
        parts = [pairs([*rows, ("Checked", checked)])]
        if call.reporting.shows_rows:
            runs = [(run.kind.label, size_text(run.size), run.name) for run in point.runs]
            parts.append(columns(("CLASS", "SIZE", "OBJECT"), runs))
            if companions is not None:
                who = f" (encrypted to {', '.join(companions.recipients)})" if companions.recipients else ""
                parts += [f"Companions{who}:", companions_table(companions.files)]
        return "\n\n".join(parts)

    call.show(data, text)
