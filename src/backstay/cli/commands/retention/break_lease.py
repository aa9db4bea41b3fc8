"""`backstay retention break-lease`: take the maintenance lock from a host that hangs."""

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
    """Remove the lock that another host holds while it deletes backups or merges their files. NUMBER is in the error of the
    command that found REPO locked. The repository records the removal.

    If that host still runs, it stops before it deletes anything more. You need not do this for a dead host: its lock ends
    after a minute.
    """
    with call.opened() as opened:
        if not call.dry_run:
            break_lease(opened.store, number, now=call.now())
    word = "Would break" if call.dry_run else "Broke"
    call.show({"number": number, "changed": not call.dry_run}, lambda: f"{word} lease {number}")
