"""The `backstay retention break-lease` command, which breaks the maintenance lock held by an unresponsive host."""

import click

from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.repository.retention.maintenance_lock import break_lease


@repository_command(
    examples="""
    backstay retention break-lease /mnt/backups 7
    """,
    changes=True,
)
@click.argument("number", metavar="NUMBER", type=click.IntRange(1))
def take_lease(call: RepositoryCall, *, number: int) -> None:
    """Break the maintenance lock that another host holds while it deletes backups or merges data files. NUMBER is shown in the
    error message that reported REPO as locked. The action is recorded in the repository.

    If the other host is still running, it stops before deleting anything else. You do not need this command for a host that is
    down, because its lock expires after one minute.
    """
    with call.opened() as opened:
        if not call.dry_run:
            break_lease(opened.store, number, now=call.now())
    word = "Would break" if call.dry_run else "Broke"
    call.show({"number": number, "changed": not call.dry_run}, lambda: f"{word} lease {number}")
