"""`backstay delete`: delete individual backups from every destination after a one-day grace period."""

from collections.abc import Sequence
from datetime import datetime

import click

from backstay import errors
from backstay.backups.all_copies.backups import Backup, State, in_state, named_backups
from backstay.backups.all_copies.deletion import plan_deletion
from backstay.cli.commands.delete.report import DeletionReport, refusal
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.output.copies import warn_of_failures
from backstay.cli.output.result import show_text
from backstay.errors.suggest import advice
from backstay.jobs.backup.all_copies import AllCopies

_MOST_NAMED = 5


@repository_command(
    examples="""
    backstay delete 5d1c9f3a77e2b014-12
    backstay delete before-upgrade --yes
    backstay delete /mnt/backups 2026-11-25 2026-11-26 --dry-run
    """,
    changes=True,
    asks=True,
)
@cluster_option
@copies_argument(most_following=None)
@click.argument("backups", metavar="BACKUP...", nargs=-1)
def command(call: RepositoryCall, *, backups: tuple[str, ...], cluster: str) -> int:
    """Delete backups from every repository, or only from REPO. BACKUP is an ID from `backstay list`, or a tag or time that matches
    exactly one backup.

    The backup is removed from the list immediately, and this host deletes its files after one day. Until then, you can recover it
    with `backstay retention undelete`. The plan shows where the same data is still stored, and until when. No identity (private
    key) is required.

    If the backup is protected by a hold or a storage lock, or if there is no newer valid backup, the command makes no changes and
    exits with status 9. The exit status is 3 if a repository is unreachable.

    To delete a key in a running etcd, use `backstay del`.
    """
    if not backups:
        raise errors.Usage(
            "you must specify which backup to delete",
            next_step=advice("choose an ID from `backstay list`; to delete a key in etcd, use `backstay del KEY`"),
        )
    copies = call.all_copies(cluster)
    chosen = _choose(copies, backups, call.now())
    with call.progress() as progress:
        plans = copies.run_on(chosen, lambda place, own: plan_deletion(place, own, call.now(), progress))
    if any(plan.obstacles for plan in plans.values()):
        raise refusal(copies, plans, call.name)

    report = DeletionReport(copies, chosen, plans, repository=call.name)
    if call.dry_run:
        call.show(report.as_data({}), report.plan_text)
        return warn_of_failures(copies, call.reporting, "would not be changed")
    if not call.yes:
        show_text(report.plan_text, err=True)
        call.confirm("Delete?")

    marked = copies.run_on(chosen, lambda place, own: place.mark(own))
    call.show(report.as_data(marked), lambda: report.result_text(marked, with_remainders=call.yes))
    return warn_of_failures(copies, call.reporting, "may still contain the backup", again=report.repetition)


def _choose(copies: AllCopies, words: Sequence[str], now: datetime) -> list[Backup]:
    """Return the backups selected by `words`, oldest first, omitting any that have already been deleted. Raise
    `PointNotFound` unless each word matches exactly one backup, or `Usage` if the backups belong to several clusters.
    """
    ids = {_only_match(copies, word, now).first.id for word in words}
    chosen = [backup for backup in copies.backups if any(map(backup.has_id, ids))]
    if len({backup.first.cluster for backup in chosen}) > 1:
        raise errors.Usage(
            "these backups belong to several clusters", next_step="run the command once for each cluster"
        )
    existing = in_state(chosen, State.KEPT, State.MARKED)
    if not existing:
        gone = errors.PointNotFound(f"the backup {words[0]} has already been deleted", next_step="no action is needed")
        raise next(iter(copies.failures.values()), gone)
    return existing


def _only_match(copies: AllCopies, word: str, now: datetime) -> Backup:
    found = named_backups(copies.backups, word, now)
    if not found:
        problem = copies.not_found(word)
        problem.next_step = advice("{}; to delete a key in etcd, use `backstay del KEY`", problem.next_step)
        raise problem
    if len(found) > 1:
        raise errors.PointNotFound(
            f"`{word}` matches {len(found)} backups",
            why="the most recent matches are " + ", ".join(backup.first.id for backup in found[-_MOST_NAMED:]),
            next_step="specify the ID of each backup that you want to delete",
        )
    return found[0]
