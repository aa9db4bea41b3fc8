"""`backstay kube restore`: put deleted or changed objects of a backup back into the running cluster, through its API server."""

from pathlib import Path
from typing import Any

import click

from backstay.cli.commands.kube.caller import caller_of
from backstay.cli.commands.kube.exclude_patch_options import (
    exclude_option,
    patch_option,
)
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Duration
from backstay.errors import ExitStatus
from backstay.resolve.kube_settings import KubeSettings
from backstay.runtime.malloc import keep_small_blocks
lazy from backstay.cli.commands.kube.restore_screens import Screens
lazy from backstay.jobs.undelete.job import open_job
lazy from backstay.jobs.undelete.request import RestoreRequest


@own_command(
    examples="""
    backstay kube restore monday.db -n production --dry-run
    backstay kube restore monday.db -n production
    backstay kube restore /mnt/backups deployment/web secret/web -n shop
    backstay kube restore /mnt/backups -n shop --overwrite configmap/settings --prune
    backstay kube restore /mnt/backups -n shop --replace pvc/data-db-0
    backstay kube restore /mnt/backups -n shop --to-namespace shop-copy
    backstay kube restore monday.db -n shop --exclude cronjobs --patch no-replicas.yaml
    backstay kube restore monday.db -n shop --into-other-cluster --with-volumes
    backstay kube restore live --revision 81234 -n shop
    backstay kube restore /mnt/backups@monday --missing-in /mnt/backups@tuesday
    """,
    changes=True,
    asks=True,
)
@kube_options
@click.option("--namespace", "-n", help="Only this Namespace and its objects.")
@click.option(
    "--selector", "-l", default="", metavar="LABELS", help="Only objects with these labels: app=web,tier in (a,b)."
)
@click.option("--missing-in", metavar="SOURCE", help="Only objects that no longer exist in this later backup.")
@exclude_option
@patch_option
@click.option(
    "--overwrite",
    multiple=True,
    metavar="TYPE/NAME",
    help="Replace this object, or all objects of a TYPE, if they differ from the backup; may be repeated.",
)
@click.option(
    "--replace",
    multiple=True,
    metavar="TYPE/NAME",
    help="Remove this object if it is in the way: a new claim, a hanging deletion, an immutable field; may be repeated.",
)
@click.option(
    "--prune",
    is_flag=True,
    help="Delete the selected objects that the backup lacks; claims, volumes, namespaces and definitions only as TYPE/NAME.",
)
@click.option("--to-namespace", metavar="NEW", help="With -n: restore a copy into this namespace, beside the original.")
@click.option(
    "--kubeconfig",
    type=click.Path(path_type=Path, dir_okay=False),
    help="The kubeconfig of the running cluster. Default: that of kubectl, else kubeadm's admin.conf.",
)
@click.option("--context", default="", metavar="NAME", help="The context in the kubeconfig.")
@click.option(
    "--wait",
    type=Duration(),
    help="Give up after this time without progress. Default: 5m, and 30s for another program's finalizer.",
)
@click.option(
    "--into-other-cluster",
    is_flag=True,
    help="Allow a restore into a cluster that the backup is not from; Service addresses and PersistentVolumes are left out.",
)
@click.option(
    "--with-volumes",
    is_flag=True,
    help="With --into-other-cluster: bring the PersistentVolumes and snapshots along, with the policy Retain.",
)
@source_argument(before_type=True, with_archive=True)
@click.argument("words", metavar="[TYPE]... | TYPE/NAME...", nargs=-1)
def command(call: Call, *, source: str, kube: KubeSettings, **options: Any) -> int | None:
    """Restore deleted or changed objects from SOURCE into the running cluster, through its API server.

    Objects keep their owners, Service addresses and field managers; custom objects also keep their status. Missing objects that
    they need come back too. Claims get their volumes back if these still exist. The plan names what it leaves out, such as
    finished Jobs. The exit status is 0 only if all other objects exist in the end, including those that controllers must
    create again. An existing object that differs from the backup is not replaced, and the exit status is 3; to replace it, name it
    with --overwrite. Objects that were added since are listed, also with the exit status 3; --prune deletes them. What is replaced
    or deleted is saved first, in the state directory.

    Interactively, the plan also covers the rest of the incident: objects that your selection refers to, what must be overwritten,
    and what controllers have put in the way, such as an empty claim. You can accept all of it, only what is missing, or nothing;
    declining a part is not an error. --yes alone does not overwrite or remove anything, and prints the command that does. No
    volume is deleted. Roles, role bindings, ServiceAccounts and Secrets that were deleted just before the incident are only
    listed, unless you name them or a restored object needs them.

    Without SOURCE, all repositories of backstay.toml are asked. In a repository, the command reads the state before the latest
    deletion of objects that you ask for, or else before their latest change. It also searches the history of the running etcd,
    which it first saves: in the archive, or without one as an extra backup.
    If that state passes over newer backups because of objects that you did not name, or if an object has several plausible
    versions, it asks. --at chooses a state. You can rerun an interrupted restore.

    If the API server is down, use `backstay recover`; for keys without Kubernetes, `backstay restore-keys`.
    """
    keep_small_blocks()
    request = RestoreRequest(source=source, kube=kube, **options)
    with open_job(request, caller_of(call), call.environment) as job, Screens(call, job) as screens:
        if (plan := job.plan()) is None:
            return ExitStatus.WARNINGS
        if call.dry_run:
            screens.warn(plan)
            screens.show_plan(plan)
            return None if plan.is_complete and not (request.prune and plan.unlisted) else ExitStatus.WARNINGS
        if (chosen := screens.ask(plan)) is None:
            return ExitStatus.INTERRUPTED
        job.carry_out(chosen)
        screens.show_result(chosen)
        remarks = job.finish(chosen)
        screens.show_ending(chosen, remarks)
    return ExitStatus.WARNINGS if chosen.revoked_bindings or (remarks and not chosen.is_chosen) else None
