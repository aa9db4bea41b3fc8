"""The `backstay kube restore` command, which restores deleted or changed objects from a backup into the running cluster
through its API server.
"""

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
@click.option("--namespace", "-n", help="Restore only this namespace and its objects.")
@click.option(
    "--selector",
    "-l",
    default="",
    metavar="LABELS",
    help="Restore only objects that match this label selector, for example `app=web,tier in (a,b)`.",
)
@click.option(
    "--missing-in",
    metavar="SOURCE",
    help="Restore only objects that are missing from this second source, such as a later backup.",
)
@exclude_option
@patch_option
@click.option(
    "--overwrite",
    multiple=True,
    metavar="TYPE/NAME",
    help="Overwrite this object, or all objects of this TYPE, if they differ from the backup; may be repeated.",
)
@click.option(
    "--replace",
    multiple=True,
    metavar="TYPE/NAME",
    help="Remove this object if it blocks the restore. Examples include a newly created PVC, an object stuck in "
    "Terminating, and an object whose immutable fields have changed. May be repeated.",
)
@click.option(
    "--prune",
    is_flag=True,
    help="Delete selected objects that exist in the cluster but not in the backup. PVCs, volumes, namespaces and "
    "CRDs are deleted only if you specify them as TYPE/NAME.",
)
@click.option(
    "--to-namespace",
    metavar="NEW",
    help="Restore the objects into this namespace as a copy, leaving the original namespace (-n) unchanged.",
)
@click.option(
    "--kubeconfig",
    type=click.Path(path_type=Path, dir_okay=False),
    help="The kubeconfig for the running cluster. By default, backstay uses kubectl's kubeconfig and falls back to "
    "kubeadm's admin.conf.",
)
@click.option("--context", default="", metavar="NAME", help="The kubeconfig context to use.")
@click.option(
    "--wait",
    type=Duration(),
    help="How long to wait without progress before giving up. Default: 5m, or 30s when waiting for a third-party finalizer.",
)
@click.option(
    "--into-other-cluster",
    is_flag=True,
    help="Allow restoring into a cluster other than the one that was backed up. Service IP addresses are not "
    "restored, and PersistentVolumes are skipped unless you add --with-volumes.",
)
@click.option(
    "--with-volumes",
    is_flag=True,
    help="Also restore PersistentVolumes and volume snapshots when using --into-other-cluster. Their reclaim or "
    "deletion policy is set to Retain.",
)
@source_argument(before_type=True, with_archive=True)
@click.argument("words", metavar="[TYPE]... | TYPE/NAME...", nargs=-1)
def command(call: Call, *, source: str, kube: KubeSettings, **options: Any) -> int | None:
    """Restore deleted or changed objects from SOURCE into the running cluster through its API server.

    Restored objects keep their owners, Service addresses and field managers, and custom resources also keep their
    status. Missing dependencies are restored as well, and PVCs are rebound to their volumes if the volumes still exist.
    The plan lists the objects that are skipped, such as finished Jobs. The exit status is 0 only if every object that
    was not skipped exists after the restore, including objects that controllers must recreate.

    Existing objects that differ from the backup are not replaced unless you specify them with --overwrite. Objects that
    were added since the backup are listed, and are deleted only with --prune. If any changed or added objects remain,
    the exit status is 3. Before an object is replaced or deleted, a copy is saved in backstay's state directory.

    When you run the command interactively, the plan also includes related changes. It restores objects that the
    selected objects refer to, and overwrites objects where necessary. If a controller has created an object that blocks
    the restore, such as an empty PVC, the plan replaces that object. You can accept the whole plan, restore only the
    missing objects, or cancel; declining part of the plan is not an error.

    If you pass only --yes, backstay does not overwrite or remove any objects; it prints the command for doing so
    instead. Volumes are never deleted.

    Roles, role bindings, ServiceAccounts and Secrets that were deleted shortly before the other objects may have been
    revoked on purpose. The plan lists them but restores them only if you select them explicitly or a restored object
    requires them.

    If you omit SOURCE, all repositories in backstay.toml are searched. From a repository, the selected objects are
    restored as they were just before their most recent deletion. If none were deleted, their most recent change is
    reverted. The command also searches the revision history of the running etcd. That history is first saved to the
    change archive, or as an extra backup if there is no archive.

    The command asks you to choose a restore point if an object has several plausible versions. It also asks before
    skipping newer backups because of objects that you did not specify. Use --at to select a restore point explicitly.
    You can rerun an interrupted restore.

    If the API server is down, use `backstay recover`. To restore etcd keys without Kubernetes, use `backstay restore-keys`.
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
