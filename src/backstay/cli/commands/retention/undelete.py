"""The `backstay retention undelete` command, which cancels the pending deletion of backups."""

from collections.abc import Sequence
from datetime import datetime

import click

from backstay import errors
from backstay.backups.all_copies.backups import Backup, named_backups, only_copies
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.copies import warn_of_failures
from backstay.cli.output.line_wrap import paragraph
from backstay.errors.suggest import OWN, Command, arguments, suggest
from backstay.jobs.backup.all_copies import AllCopies
from backstay.repository.lineage.maintenance_changes import LONGEST_REASON
from backstay.text.plural import counted, enumerated


@repository_command(
    examples="""
    backstay retention undelete 5d1c9f3a77e2b014-42
    backstay retention undelete /mnt/backups --all --reason "wrong policy"
    """,
    changes=True,
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="Recover all backups and revision history that are marked for deletion.",
)
@click.option(
    "--reason",
    default="a person has brought it back",
    metavar="TEXT",
    help="The reason for keeping the backups, which is visible to anyone with read access to the storage.",
)
@copies_argument(most_following=None)
@click.argument("points", metavar="[BACKUP]...", nargs=-1)
def undelete_backups(call: RepositoryCall, *, points: tuple[str, ...], everything: bool, reason: str) -> int:
    """Cancel the pending deletion of backups in every repository, or only in REPO. Each BACKUP is an ID from `backstay list
    --expired`.

    You can cancel a deletion until `retention sweep` has removed the backup. The next `retention apply` may mark the
    backup for deletion again; use `backstay hold add` to prevent that. If only a backup's revision history is marked
    for deletion, specify that backup to keep its history. The exit status is 3 if a repository could not be updated.
    """
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.Usage(f"--reason must be 1 to {LONGEST_REASON} characters long")
    if bool(points) == everything:
        raise errors.Usage("specify either the IDs of the backups to keep or --all")
    copies = call.all_copies()
    chosen = _choose(copies, points, call.now())
    places = list(dict.fromkeys(name for backup in chosen for name in backup.places))
    if not call.dry_run:
        places = list(copies.run_on(chosen, lambda place, own: place.unmark(own, reason)))
    word = "Would undelete" if call.dry_run else "Undeleted"
    names = [backup.first.id for backup in chosen]
    where = f" in {enumerated(places)}" if places and not call.location else ""
    call.show(
        {"points": names, "repositories": places, "changed": not call.dry_run and bool(chosen)},
        lambda: paragraph(
            f"{word} {counted(len(names), 'backup')}{where}" + (f": {', '.join(names)}" if names else "")
        ),
    )
    again = suggest(OWN, "backstay retention undelete {}", Command("--all") if everything else arguments(names))
    return warn_of_failures(copies, call.reporting, "may still delete its copy of the backup", again=again)


def _choose(copies: AllCopies, words: Sequence[str], now: datetime) -> list[Backup]:
    """Return the backups to undelete: those specified in `words`, or all marked backups if `words` is empty. If a
    backup exists in several repositories, only the copies marked for deletion are included.

    Raise `PointNotExpired` if a specified backup is not marked in any repository. If a repository could not be read,
    raise its error instead.
    """
    backups = copies.backups
    recallable = copies.run(lambda place: place.recallable())

    def marked(among: Sequence[Backup]) -> list[Backup]:
        return only_copies(among, lambda copy: copy.id in recallable.get(copy.place, ()))

    if not words:
        return marked(backups)
    chosen: dict[str, Backup] = {}
    for word in words:
        found = marked(named_backups(backups, word, now))
        if not found:
            where = ", ".join(map(copies.location_of, recallable))
            unmarked = errors.PointNotExpired(f"the backup {word} is not marked for deletion", where=where)
            raise next(iter(copies.failures.values()), unmarked)
        chosen |= {backup.first.id: backup for backup in found}
    return list(chosen.values())
