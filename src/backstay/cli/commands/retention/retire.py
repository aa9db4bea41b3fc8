"""`backstay retention retire`: record that a repository expects no more backups of a cluster."""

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
@click.option("--cluster", required=True, metavar="NAME", help="The cluster that gets no more backups in REPO.")
def retire(call: RepositoryCall, *, cluster: str) -> None:
    """End the promise to a cluster that no longer exists, or that has another name or repository now.

    `backstay status` and `backstay report` then expect no more backups of it in REPO. Its backups stay, and so does its past in the
    report. A new backup of the cluster ends the retirement.
    """
    now = call.now()
    if any(own.cluster.name == cluster for own in configured_policies(with_entry_of(call.location, call.access))):
        raise errors.Usage(
            f"backstay.toml still promises backups of `{cluster}` in this repository",
            where=call.location,
            next_step="first remove the cluster from backstay.toml, or the repository from the cluster",
        )
    with call.opened() as opened:
        names = sorted({point.cluster for point in read_catalogue(opened).require_sound().points})
        if cluster not in names:
            raise errors.PointNotFound(
                f"the repository has no backup of a cluster called `{cluster}`",
                where=call.location,
                next_step=f"give one of these names to --cluster: {', '.join(names)}"
                if names
                else "check the repository",
            )
        if not call.dry_run:
            key = call.state(opened).maintaining_key()
            require_maintainer(opened, key)
            append(opened, cluster, [retirement(now)], key)
    word = "Would retire" if call.dry_run else "Retired"
    call.show(
        {"cluster": cluster, "time": time_plain(now), "changed": not call.dry_run},
        lambda: f"{word} {cluster}: no more backups are expected, and the existing ones stay",
    )
