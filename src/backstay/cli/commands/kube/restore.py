"""`backstay kube restore`: put deleted objects of a backup back into the running cluster, through its API server."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.cli.commands.kube.options import KubeSettings, kube_options
from backstay.cli.commands.kube.resource_arguments import chosen, replaced, requests_of, warn_if_absent
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Duration
from backstay.errors import ExitStatus
from backstay.text.plural import counted
from backstay.text.values import duration_seconds

if TYPE_CHECKING:
    from backstay.cli.output.json_yaml import Plain
    from backstay.kube.api_server import Access
    from backstay.kube.objects import Objects
    from backstay.kube.restore.steps import Plan

_CLAIMS = "persistentvolumeclaims"


@own_command(
    examples="""
    backstay kube restore monday.db -n production --dry-run
    backstay kube restore monday.db -n production
    backstay kube restore /mnt/backups deployment/web secret/web -n shop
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
@click.option(
    "--overwrite",
    multiple=True,
    metavar="TYPE/NAME",
    help="Replace this object, or all objects of a TYPE, if they differ from the backup; may be repeated.",
)
@click.option(
    "--kubeconfig",
    type=click.Path(path_type=Path, dir_okay=False),
    help="The kubeconfig of the running cluster. Default: the same as for kubectl.",
)
@click.option("--context", default="", metavar="NAME", help="The context in the kubeconfig.")
@click.option(
    "--wait", type=Duration(), default="5m", show_default=True, help="Give up after this time without progress."
)
@click.option(
    "--into-other-cluster",
    is_flag=True,
    help="Allow a restore into a cluster that the backup is not from; Service addresses and PersistentVolumes are left out.",
)
@click.argument("source")
@click.argument("words", metavar="[TYPE]... | TYPE/NAME...", nargs=-1)
def command(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    namespace: str | None,
    selector: str,
    missing_in: str | None,
    overwrite: tuple[str, ...],
    kubeconfig: Path | None,
    context: str,
    wait: str,
    into_other_cluster: bool,
    kube: KubeSettings,
) -> int | None:
    """Restore deleted objects from SOURCE into the running cluster, through its API server.

    Objects keep their owners, Service addresses and field managers; custom objects also keep their status. Claims get their volumes
    back if these still exist. The exit status is 0 only if all objects exist in the end, including those that controllers must
    create again. An existing object that differs from the backup is not replaced, and the exit status is 3; to replace it, name it
    with --overwrite. In a repository, the command finds the latest deletion of objects that you ask for, and reads the state before
    it. --at chooses another state. You can rerun an interrupted restore.

    If the API server is down, use `backstay recover`; for keys without Kubernetes, `backstay restore-keys`.
    """
    from backstay.cli.commands.kube.restore_report import plan_text, result_text
    from backstay.cli.output.tables import printable
    from backstay.kube.api_server import ApiServer, Served, read_access
    from backstay.kube.history.losses import Scope
    from backstay.kube.printers.label_selectors import read_label_selector
    from backstay.kube.restore.live_objects import Living
    from backstay.kube.restore.restore import Restore
    from backstay.kube.restore.selection import Wanted
    from backstay.kube.restore.steps import Action

    try:
        labels = read_label_selector(selector) if selector else None
    except errors.FormatError as problem:
        raise errors.USAGE.error(problem.what, where="--selector", why=problem.why) from problem
    access = read_access(call.environment, file=kubeconfig, context=context)
    with ExitStack() as opened:
        api = opened.enter_context(ApiServer(access, call.environment))
        if missing_in is None:
            scope = Scope(requests_of(words), namespace, labels)
            kube = kube.before_loss(source, scope, Living(api, Served(api), namespace).has_whole, call.reporting)
        objects, later = opened.enter_context(kube.with_other(source, missing_in, call.reporting))
        named = chosen(words, objects, namespace)
        single, whole_types = replaced(overwrite, objects, namespace)
        wanted = Wanted(named.resources, named.keys | single if named.keys else named.keys, namespace, labels, later)
        restore = Restore(
            api, objects, wanted, overwrite=single | whole_types, wait_seconds=duration_seconds(wait),
            is_other_cluster=into_other_cluster,
        )  # fmt: skip
        if not call.dry_run:
            try:
                with call.reporting.waiting("waiting until deleted namespaces are gone"):
                    restore.wait_for_namespaces()
            except errors.NamespaceEnding:
                stuck = restore.abandoned_plan()
                call.show(_plain(stuck, objects, access, kube, is_verified=True), lambda: result_text(stuck, 0))
                raise
        with call.reporting.waiting("comparing with the cluster"):
            plan = restore.plan()
        if not plan.steps and warn_if_absent([objects], named.resources, namespace, call.reporting):
            call.reporting.note(
                "another backup of this cluster may have the missing objects: run the same command with that backup as SOURCE"
            )
            return ExitStatus.WARNINGS
        if named.keys and any(step.identity.group_resource == _CLAIMS for step in plan.of(Action.KEEP)):
            call.reporting.note(
                "the PersistentVolumeClaim already exists. A backup of etcd does not contain the volume's files: restore them "
                "from a backup of your storage"
            )
        heading = f"{source}, revision {objects.revision}  ->  {access.server} ({access.context})"
        if call.dry_run:
            call.show(
                _plain(plan, objects, access, kube, is_verified=False),
                lambda: f"{printable(heading)}\n\n{plan_text(plan)}",
            )
            is_whole = not any(step.problem or step.held or step.action is Action.CONFLICT for step in plan.steps)
            return None if is_whole else ExitStatus.WARNINGS
        count = len(plan.writing)
        if count:
            click.echo(f"{printable(heading)}\n\n{plan_text(plan)}\n", err=True)
            call.confirm(f"Restore {counted(count, 'object')}?")
        try:
            with call.reporting.waiting(f"restoring {count} objects"):
                whole = restore.run(plan)
        except KeyboardInterrupt:
            raise errors.INTERRUPTED.error(
                "the restore was interrupted",
                why="some objects are not restored yet",
                next_step="run the same command again to restore the others",
            ) from None
        call.show(_plain(plan, objects, access, kube, is_verified=True), lambda: result_text(plan, whole))
        restore.require_success(plan)
    return None


def _plain(plan: Plan, objects: Objects, access: Access, kube: KubeSettings, *, is_verified: bool) -> dict[str, Plain]:
    from backstay.cli.commands.kube.restore_report import plan_plain

    return {
        "revision": int(objects.revision),
        "at": kube.sources.at,
        "server": access.server,
        "context": access.context,
        "objects": plan_plain(plan, is_verified=is_verified),
    }
