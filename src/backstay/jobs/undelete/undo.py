"""Builds the commands that undo a restore's replacements, including replacements made by an earlier, interrupted restore."""

from collections.abc import Container, Iterator
from pathlib import Path
from typing import NamedTuple

from backstay.errors.suggest import OWN, Command, arguments, options, suggest
from backstay.kube.export.references import FIRST_NAMESPACE, Reference
from backstay.kube.finalizers import is_same_and_whole
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.remedies import full_name_of
from backstay.kube.restore.steps import Action, ObstacleKind, Plan, Step
from backstay.kube.restore.undo_file import saved_objects
from backstay.kube.safe_access import group_of, text
from backstay.kube.values import JsonObject


class EarlierUndo(NamedTuple):
    """The command that undoes an earlier restore. `volumes` lists the PersistentVolumes that were bound to the PVCs
    replaced by that restore.
    """

    command: Command
    volumes: list[str]


def undo_command(plan: Plan, file: Path, cluster_options: Command) -> Command:
    """Return the command that restores the undo `file`, which contains the objects that `plan` replaces."""
    types = ",".join(sorted({identity.group_resource for identity, _ in plan.replaced}))
    namespaces = {identity.namespace for identity, _ in plan.replaced}
    place = options("-n", namespaces - {""} if len(namespaces) == 1 else [])
    deleted = (one for one in plan.removed if one.kind in (ObstacleKind.NEW_CLAIM, ObstacleKind.FIXED_FIELD))
    replaced = options("--replace", (full_name_of(obstacle.identity) for obstacle in deleted))
    return suggest(OWN, "backstay kube restore {} --overwrite {}{}{}{}", file, types, place, replaced, cluster_options)


def earlier_undos(
    plan: Plan, named: Container[Reference], living: Living, directory: Path, cluster_options: Command
) -> Iterator[EarlierUndo]:
    """Yield the commands that undo earlier restores of the objects that the user specified with `--replace` or
    `--overwrite`. An object is included only if an earlier restore has already replaced it.
    """
    present = {obstacle.reference for obstacle in plan.obstacles}
    steps = [step for step in plan.steps if step.reference in named and step.reference not in present]
    if not steps:
        return
    for file, objects in saved_objects(directory):
        saved = {_reference(obj): obj for obj in objects}
        if _uid(saved.get(FIRST_NAMESPACE)) != _uid(living.referred(FIRST_NAMESPACE)):
            continue
        found = [step for step in steps if _is_displaced(saved.get(step.reference), step)]
        steps = [step for step in steps if step not in found]
        if names := [full_name_of(step.identity) for step in found]:
            replaced = options("--replace", names)
            command = suggest(OWN, "backstay kube restore {} {}{}{}", file, arguments(names), replaced, cluster_options)
            volumes = {_volume(saved[step.reference]) for step in found} - {_volume(step.stored) for step in found}
            yield EarlierUndo(command=command, volumes=sorted(volumes - {""}))


def _is_displaced(saved: JsonObject | None, step: Step) -> bool:
    """Check whether the object that an earlier restore saved (`saved`) has since been deleted or overwritten. It must
    be a newer object with the same name as the object in the backup.
    """
    stored = step.stored
    created = text(saved, "metadata", "creationTimestamp")
    is_newer = _uid(saved) not in ("", _uid(stored)) and created >= text(stored, "metadata", "creationTimestamp")
    has_changed = text(saved, "metadata", "resourceVersion") != text(step.living, "metadata", "resourceVersion")
    is_overwritten = has_changed and step.action in (Action.KEEP, Action.FINISH)
    return is_newer and (is_overwritten or not is_same_and_whole(saved, step.living))


def _reference(obj: JsonObject) -> Reference:
    group = group_of(text(obj, "apiVersion"))
    return Reference(group, text(obj, "kind"), text(obj, "metadata", "namespace"), text(obj, "metadata", "name"))


def _volume(obj: JsonObject) -> str:
    return text(obj, "spec", "volumeName") if text(obj, "kind") == "PersistentVolumeClaim" else ""


def _uid(obj: JsonObject | None) -> str:
    return text(obj, "metadata", "uid")
