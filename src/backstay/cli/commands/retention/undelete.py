"""`backstay retention undelete`: keep backups that were marked for deletion."""

from __future__ import annotations

import click

from backstay import errors
from backstay.backups.retention.mark import recallable, undelete
from backstay.backups.retention.policy_check import stored_runs
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.maintenance_changes import LONGEST_REASON
from backstay.text.plural import counted


@repository_command(
    examples="""
    backstay retention undelete /mnt/backups 5d1c9f3a77e2b014-42 --reason "the incident is still open"
    backstay retention undelete /mnt/backups --all --reason "wrong policy"
    """,
    changes=True,
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="Keep all backups and all older revisions that are marked for deletion.",
)
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="Why the backups must stay; everybody who can read the storage can read this text.",
)
@click.argument("points", metavar="[BACKUP]...", nargs=-1)
def undelete_backups(call: RepositoryCall, *, points: tuple[str, ...], everything: bool, reason: str) -> None:
    """Cancel the deletion of backups. Each BACKUP is an id from `backstay list --expired`.

    This works until `retention sweep` has deleted the backup. The next `retention apply` may mark the backup for deletion again;
    `backstay hold add` prevents that. You can also give the id of a kept backup that is about to lose its old revisions.
    """
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.USAGE.error(f"the text of --reason must have 1 to {LONGEST_REASON} characters")
    if bool(points) == everything:
        raise errors.USAGE.error("give either the ids of the backups to keep, or --all")
    with call.opened() as opened:
        catalogue = read_catalogue(opened).require_sound()
        marked = {manifest.id: manifest for manifest in recallable(catalogue, stored_runs(opened))}
        for point_id in points:
            if point_id not in marked:
                raise errors.POINT_NOT_EXPIRED.error(
                    f"the backup {point_id} is not marked for deletion", where=call.location
                )
        chosen = list(marked.values()) if everything else [marked[point] for point in dict.fromkeys(points)]
        if not call.dry_run and chosen:
            key = call.state(opened).maintaining_key()
            undelete(opened, catalogue, chosen, reason, key, now=call.now())
    word = "Would bring back" if call.dry_run else "Brought back"
    names = [manifest.id for manifest in chosen]
    call.show(
        {"points": names, "changed": not call.dry_run and bool(chosen)},
        lambda: f"{word} {counted(len(names), 'backup')}" + (f": {', '.join(names)}" if names else ""),
    )
