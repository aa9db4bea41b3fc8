"""The `backstay retention retire` command, which records that a repository should no longer expect backups of a cluster."""

import click

from backstay import errors
from backstay.backups.retention.mark import require_maintainer
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.times import time_plain
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.record.entries import retirement
from backstay.repository.record.segments import append
from backstay.resolve.retention_policy import configured_policies, with_entry_of


@repository_command(
    examples="""
    backstay retention retire /mnt/backups --cluster staging-old
    """,
    changes=True,
)
@click.option(
    "--cluster",
    required=True,
    metavar="NAME",
    help="The name of the cluster to retire. backstay will no longer expect backups of this cluster in REPO.",
)
def retire(call: RepositoryCall, *, cluster: str) -> None:
    """Stop expecting backups from a cluster that has been decommissioned, renamed or moved to another repository.

    `backstay status` and `backstay report` then no longer expect new backups of the cluster in REPO. Its existing backups and its
    history in the report are kept. Taking a new backup of the cluster cancels the retirement.
    """
    now = call.now()
    if any(own.cluster.name == cluster for own in configured_policies(with_entry_of(call.location, call.access))):
        raise errors.Usage(
            f"backstay.toml is still configured to back up `{cluster}` to this repository",
            where=call.location,
            next_step="first remove the cluster from backstay.toml, or remove this repository from the cluster's settings",
        )
    with call.opened() as opened:
        names = sorted({point.cluster for point in read_catalogue(opened).require_intact().points})
        if cluster not in names:
            raise errors.PointNotFound(
                f"the repository does not contain any backups of a cluster named `{cluster}`",
                where=call.location,
                next_step=f"pass one of these names to --cluster: {', '.join(names)}"
                if names
                else "check the repository location",
            )
        if not call.dry_run:
            key = call.state(opened).maintaining_key()
            require_maintainer(opened, key)
            append(opened, cluster, [retirement(now)], key)
    word = "Would retire" if call.dry_run else "Retired"
    call.show(
        {"cluster": cluster, "time": time_plain(now), "changed": not call.dry_run},
        lambda: f"{word} {cluster}: new backups are no longer expected, and existing backups are kept",
    )
