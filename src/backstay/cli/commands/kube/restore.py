"""`backstay kube restore`: put deleted or changed objects of a backup back into the running cluster, through its API server."""

from __future__ import annotations

import re
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.cli.commands.kube.exclude_patch_options import (
    exclude_option,
    excluded_by,
    patch_option,
    patches_of,
    refuse_excluded,
)
from backstay.cli.commands.kube.options import KubeSettings, kube_options
from backstay.cli.commands.kube.resource_arguments import chosen, replaced, requests_of, warn_if_absent
from backstay.cli.commands.kube.state_read import StateRead
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Duration
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.result import show_text
from backstay.durable.state_directory import StateDirectory
from backstay.errors import ExitStatus
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import NO_COMMAND, OWN, Command, fragment, options, suggest
from backstay.resolve.host_root import host_root
from backstay.text.values import duration_seconds

if TYPE_CHECKING:
    from backstay.cli.output.json_yaml import Plain
    from backstay.kube.restore.steps import Plan

_NAMESPACE = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_CLAIMS = "persistentvolumeclaims"


@own_command(
    examples="""
    backstay kube restore monday.db -n production --dry-run
    backstay kube restore monday.db -n production
    backstay kube restore /mnt/backups deployment/web secret/web -n shop
    backstay kube restore /mnt/backups -n shop --overwrite configmap/settings --prune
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
    "--wait", type=Duration(), default="5m", show_default=True, help="Give up after this time without progress."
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
@source_argument(before_type=True)
@click.argument("words", metavar="[TYPE]... | TYPE/NAME...", nargs=-1)
def command(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    namespace: str | None,
    selector: str,
    missing_in: str | None,
    exclude: tuple[str, ...],
    patch_files: tuple[Path, ...],
    overwrite: tuple[str, ...],
    prune: bool,
    to_namespace: str | None,
    kubeconfig: Path | None,
    context: str,
    wait: str,
    into_other_cluster: bool,
    with_volumes: bool,
    kube: KubeSettings,
) -> int | None:
    """Restore deleted or changed objects from SOURCE into the running cluster, through its API server.

    Objects keep their owners, Service addresses and field managers; custom objects also keep their status. Missing objects that
    they need come back too. Claims get their volumes back if these still exist. The plan names what it leaves out, such as
    finished Jobs. The exit status is 0 only if all other objects exist in the end, including those that controllers must
    create again. An existing object that differs from the backup is not replaced, and the exit status is 3; to replace it, name it
    with --overwrite. Objects that were added since are listed, also with the exit status 3; --prune deletes them. What is replaced
    or deleted is saved first, in the state directory.

    In a repository, the command reads the state before the latest deletion of objects that you ask for, or else before their
    latest change. It also searches the history of the running etcd, which it first saves as an extra backup.
    If that state passes over newer backups because of objects that you did not name, or if an object has several plausible
    versions, it asks. --at chooses a state. You can rerun an interrupted restore.

    If the API server is down, use `backstay recover`; for keys without Kubernetes, `backstay restore-keys`.
    """
    from backstay.cli.commands.kube.restore_report import (
        needs_second_command,
        other_losses_text,
        plan_text,
        question,
        result_text,
        warnings_of,
    )
    from backstay.cli.commands.kube.state_choice import StateFinder
    from backstay.cli.output.tables import printable
    from backstay.durable.room import using_reserve
    from backstay.kube.api_server import Served, read_access
    from backstay.kube.api_server.kubeconfig import kubeconfig_to_name
    from backstay.kube.api_server.watchdog import WatchedApiServer
    from backstay.kube.history.losses import Scope
    from backstay.kube.printers.label_selectors import read_label_selector
    from backstay.kube.restore.live_objects import Living
    from backstay.kube.restore.namespace_copy import copy_namespace
    from backstay.kube.restore.restore import Restore
    from backstay.kube.restore.selection import Wanted
    from backstay.kube.restore.steps import Action
    from backstay.resolve.host_cleanup import UNDO_KEPT_FOR, remove_old_restore_files
    from backstay.resolve.known_keys import KnownKeys

    try:
        labels = read_label_selector(selector) if selector else None
    except errors.FormatError as problem:
        raise errors.USAGE.error(problem.what, where="--selector", why=problem.why) from problem
    _refuse_contradictions(namespace, to_namespace, missing_in, prunes=prune, is_other_cluster=into_other_cluster)
    if with_volumes and (not into_other_cluster or to_namespace is not None):
        raise errors.USAGE.error(
            "--with-volumes needs --into-other-cluster, and cannot be combined with --to-namespace"
        )
    patches = patches_of(patch_files)
    root = host_root(call.environment)
    if kubeconfig is None and current_shell().user and "KUBECONFIG" in call.environment:
        kubeconfig = kubeconfig_to_name(call.environment, root)  # sudo removes the variable from our next commands
    access = read_access(call.environment, file=kubeconfig, context=context, root=root)
    with ExitStack() as opened:
        api = opened.enter_context(WatchedApiServer(access, call.environment))
        with call.reporting.waiting("asking the API server"):
            api.require_answer()
        served = Served(api)
        served.require_cluster()
        living = Living(api, served, namespace)
        target = _cluster_options(kubeconfig, "--context", context)
        as_copy = (
            fragment(" -n {} --to-namespace {}", namespace, to_namespace) if namespace and to_namespace else NO_COMMAND
        )
        kube = replace(kube, known_keys=KnownKeys(kube.sources, source))
        typed, finder = kube, StateFinder(call, kube, source, target, as_copy)
        if missing_in is not None:
            choice = finder.as_typed()
        elif into_other_cluster:
            choice = finder.newest()
        elif to_namespace is not None:
            choice = opened.enter_context(finder.for_restore(Scope(namespace=namespace), living.present))
        else:
            scope = Scope(
                requests=requests_of(words),
                namespace=namespace,
                labels=labels,
                overwritten=requests_of(overwrite),
                prunes=prune,
                excluded=requests_of(exclude),
            )
            choice = opened.enter_context(finder.for_restore(scope, living.present))
        source, kube, found = choice.source, choice.kube, choice.found
        objects, later = opened.enter_context(kube.with_other(source, missing_in, call.reporting))
        state = StateRead(source, objects, typed, kube.sources.at)
        heading = f"{source}, revision {objects.revision}  ->  {access.server} ({access.context})"
        head: dict[str, Plain] = {
            "revision": int(objects.revision),
            "at": kube.sources.at,
            "server": access.server,
            "context": access.context,
            "warnings": [*choice.warnings],
            "gap": choice.gap,
            "undo": "",
        }
        excluded = excluded_by(exclude, objects, namespace, living.has_anywhere)
        copy, copied_from = None, ""
        if namespace is not None and to_namespace is not None:
            if warn_if_absent([objects], (), namespace, call.reporting):
                return ExitStatus.WARNINGS
            with call.reporting.waiting("reading the namespace"):
                copy = copy_namespace(objects, namespace, to_namespace, excluded)
            objects, namespace, copied_from = copy.objects, to_namespace, namespace
        named = chosen(words, objects, namespace, living.has if prune else None)
        single, whole_types = replaced(overwrite, objects, namespace)
        refuse_excluded(excluded, objects, named.resources, named.keys | single)
        wanted = Wanted(
            resources=named.resources,
            keys=named.keys | single if named.keys else named.keys,
            namespace=namespace,
            labels=labels,
            missing_in=later,
            overwritten=single,
            excluded=excluded,
            patches=patches,
            copied_from=copied_from,
            not_copied=copy.left_out if copy is not None else (),
            named_types=frozenset(
                () if named.keys or "all" in words else (resource.group_resource for resource in named.resources)
            ),
            with_volumes=with_volumes,
        )
        if into_other_cluster:
            target = fragment("{} --into-other-cluster", target)
        if with_volumes:
            target = fragment("{} --with-volumes", target)
        reminding = opened.enter_context(ExitStack())
        reminding.enter_context(state.named_in_advice())
        restore = Restore(
            api, objects, wanted, overwrite=single | whole_types, wait_seconds=duration_seconds(wait),
            is_other_cluster=into_other_cluster, prunes=prune, earlier=found.earlier if found else None,
            command=fragment("{}{}", state.restore, target), helm_options=_cluster_options(kubeconfig, "--kube-context", context),
        )  # fmt: skip
        if not call.dry_run:
            try:
                with call.reporting.waiting("waiting until deleted namespaces are gone"):
                    restore.wait_for_namespaces()
            except errors.NamespaceEnding:
                stuck = restore.abandoned_plan()
                call.show(_plain(stuck, head, is_verified=True), lambda: result_text(stuck, 0))
                raise
        with call.reporting.waiting("comparing with the cluster"):
            plan = restore.plan()
        if not plan.steps and not plan.added and warn_if_absent([objects], named.resources, namespace, call.reporting):
            call.reporting.note(
                "another backup of this cluster may have the missing objects: run the same command with that backup as SOURCE"
            )
            return ExitStatus.WARNINGS
        if not plan.steps and not plan.added and labels is not None and later is None:
            call.reporting.warn(printable(f"no selected object of the backup has the labels {selector}"))
        if named.keys and any(step.identity.group_resource == _CLAIMS for step in plan.of(Action.KEEP)):
            call.reporting.note(
                "the PersistentVolumeClaim already exists. A backup of etcd does not contain the volume's files: restore them "
                "from a backup of your storage"
            )
        warnings = list(warnings_of(plan, copy))
        head["warnings"] = [*choice.warnings, *warnings]
        for warning in warnings:
            call.reporting.warn(printable(warning))
        if call.dry_run:
            reminder = f"\n\n{state.reminder}" if state.reminder and needs_second_command(plan) else ""
            call.show(
                _plain(plan, head, is_verified=False),
                lambda: wrapped_lines(f"{printable(heading)}\n\n{plan_text(plan)}{reminder}"),
            )
            return None if plan.is_complete and not (prune and plan.unlisted) else ExitStatus.WARNINGS
        count = len(plan.attempted)
        if count or plan.pruned:
            show_text(lambda: wrapped_lines(f"{plan_text(plan)}\n\n{printable(heading)}"), err=True)
            call.confirm(wrapped_lines(question(plan)))
        undo_file = (
            StateDirectory(kube.sources.access.state_directory).kube_restore
            / f"{call.clock.now():%Y%m%dT%H%M%S.%fZ}.db"
        )
        remove_old_restore_files(undo_file.parent)
        with using_reserve():
            restore.prepare(plan, undo_file)
        head["undo"] = undo = _undo_command(plan, undo_file, kubeconfig, context)
        if undo:
            call.reporting.note(
                f"the objects that are replaced or deleted are saved for {UNDO_KEPT_FOR.days} days, without encryption; "
                f"`{undo}` puts them back"
            )
        try:
            with call.reporting.waiting(f"restoring {count} objects"):
                whole = restore.run(plan)
        except KeyboardInterrupt:
            raise errors.INTERRUPTED.error(
                "the restore was interrupted",
                why="some objects are not restored yet",
                next_step="run the same command again to restore the others",
            ) from None
        with call.reporting.waiting("looking for other missing objects"):
            accident = found.whole_accident if found else None
            restore.find_other_losses(
                plan, accident, fragment("{}{}", state.restore_at(accident.at if accident else ""), target)
            )
        way_back = f"\n\nTo put back what was replaced or deleted:\n  {undo}" if undo else ""
        call.show(
            _plain(plan, head, is_verified=True),
            lambda: wrapped_lines(result_text(plan, whole)) + other_losses_text(plan) + way_back,
        )
        if (count or plan.pruned) and not into_other_cluster:
            finder.back_up_result(living.present)
        restore.require_success(plan)
        reminding.close()
        restore.require_no_doubt(plan)
    return None


def _refuse_contradictions(
    namespace: str | None, to_namespace: str | None, missing_in: str | None, *, prunes: bool, is_other_cluster: bool
) -> None:
    if prunes and (is_other_cluster or to_namespace is not None or missing_in is not None):
        raise errors.USAGE.error("--prune cannot be combined with --into-other-cluster, --to-namespace or --missing-in")
    if to_namespace is None:
        return
    if missing_in is not None:
        raise errors.USAGE.error("--to-namespace cannot be combined with --missing-in")
    if not namespace or namespace == to_namespace:
        raise errors.USAGE.error("--to-namespace needs -n with another namespace, which is copied")
    if not _NAMESPACE.fullmatch(to_namespace):
        raise errors.USAGE.error(
            f"{to_namespace!r} is not a valid name for a namespace",
            where="--to-namespace",
            next_step="use at most 63 lower-case letters, digits and hyphens",
        )


def _cluster_options(kubeconfig: Path | None, context_option: str, context: str) -> Command:
    """The options with which another command reaches the same cluster."""
    file = options("--kubeconfig", [kubeconfig] if kubeconfig else [])
    return fragment("{}{}", file, options(context_option, [context] if context else []))


def _undo_command(plan: Plan, file: Path, kubeconfig: Path | None, context: str) -> str:
    """Empty if `plan` replaces nothing."""
    types = sorted({identity.group_resource for identity, _ in plan.replaced})
    if not types:
        return ""
    namespaces = {identity.namespace for identity, _ in plan.replaced}
    return suggest(
        OWN,
        "backstay kube restore {} --overwrite {}{}{}",
        file,
        ",".join(types),
        options("-n", namespaces - {""} if len(namespaces) == 1 else []),
        _cluster_options(kubeconfig, "--context", context),
    )


def _plain(plan: Plan, head: dict[str, Plain], *, is_verified: bool) -> dict[str, Plain]:
    from backstay.cli.commands.kube.restore_report import added_plain, lacks_plain, other_losses_plain, plan_plain

    objects = plan_plain(plan, is_verified=is_verified)
    return {
        **head,
        "objects": objects,
        "added": added_plain(plan),
        "lacks": lacks_plain(plan),
        "stillMissing": other_losses_plain(plan),
    }
