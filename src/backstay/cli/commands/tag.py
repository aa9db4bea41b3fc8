"""The `backstay tag` command, which adds a tag to a backup."""

import click

from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.output.copies import copies_plain, warn_of_failures
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.times import moment, time_plain
from backstay.errors.suggest import OWN, suggest
from backstay.repository.notes.tags import require_tag
from backstay.text.plural import enumerated


@repository_command(
    examples="""
    backstay tag latest before-upgrade
    backstay tag /mnt/backups 2026-11-25T00:10 last-good
    backstay restore --at last-good --to restored.db --identity operator.key
    """,
    changes=True,
)
@cluster_option
@copies_argument(most_following=2)
@click.argument("point", metavar="BACKUP")
@click.argument("tag")
def add_tag(call: RepositoryCall, *, point: str, tag: str, cluster: str) -> int:
    """Add TAG to a backup in every repository, or only in REPO, so that you can select it with `--at TAG`. BACKUP can be any value
    that `--at` accepts.

    Tags are not encrypted, so anyone with access to the storage can read them. If several backups have the same tag, `--at` selects
    the latest. A tag does not protect a backup from deletion; for that, use `backstay hold add`. The exit status is 3 if a
    repository could not be updated.
    """
    require_tag(tag)
    copies = call.all_copies(cluster)
    backup = copies.choose(point)
    places = backup.places if call.dry_run else copies.add_tag(backup, tag)
    first = backup.first
    word = "Would tag" if call.dry_run else "Tagged"
    call.show(
        {
            "tag": tag,
            "point": first.id,
            "time": time_plain(first.time),
            "copies": copies_plain(backup, places),
            "changed": not call.dry_run,
        },
        lambda: paragraph(f"{word} the backup from {moment(first.time)} as {tag} in {enumerated(places)}."),
    )
    again = suggest(OWN, "backstay tag {} {}", first.id, tag)
    return warn_of_failures(copies, call.reporting, "was not updated with the tag", again=again)
