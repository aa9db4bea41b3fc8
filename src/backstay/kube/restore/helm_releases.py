"""Prevent partial rollbacks of Helm releases.

If a release has a newer revision than the source, either the whole release is rolled back or none of its objects are
replaced. Otherwise, Helm's release records would not match the cluster, and the next `helm upgrade` would start from
the wrong values. The exception is an object that the user specifies by name, such as a Secret whose password was
replaced by an upgrade.
"""

from collections.abc import Iterable

from backstay import errors
from backstay.errors.suggest import ROUTINE, Command, suggest
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export.references import Reference, deleted_with
from backstay.kube.helm import RECORD_KINDS, HelmRelease, manifests_of, release_of, revision_of
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.objects.excerpt import is_excerpt
from backstay.kube.restore.additions import HOLD_DATA
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.remedies import name_of
from backstay.kube.restore.steps import Action, Addition, Plan, Step
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_ONLY_WHOLE = "it belongs to the Helm release {}, which can only be rolled back as a whole"
_SELECT_ALL = "select all of its objects and add --prune and --overwrite"


def keep_releases_whole(plan: Plan, objects: Objects, living: Living, helm_options: Command) -> None:
    """Remove partial Helm rollbacks from `plan` and populate `plan.helm_advice`.

    If the plan overwrites or prunes objects of a release, its release records must be listed. Raise `ApiForbidden` or
    `TypeUnavailable` if that fails.
    """
    replaced = [step.stored for step in plan.of(Action.OVERWRITE, Action.CONFLICT)]
    replaced += [step.stored for step in plan.of(Action.CREATE) if revision_of(step.stored)]
    replaced += [addition.living for addition in plan.added]
    left_to_helm: list[Step] = []
    for release in sorted(set(filter(None, map(release_of, replaced)))):
        steps = [step for step in plan.steps if release_of(step.stored) == release]
        added = [addition for addition in plan.added if release_of(addition.living) == release]
        candidates = list(_stored_candidates(objects, release))
        stored = _records(release, (obj.json or {} for obj in candidates))
        try:
            present = _records(
                release, (obj for kind in RECORD_KINDS for obj in living.of_kind(kind, release.namespace))
            )
        except errors.ApiForbidden, TypeUnavailable:
            if any(step.action is Action.OVERWRITE for step in steps) or any(addition.is_pruned for addition in added):
                raise
            continue
        if not present or any(record.get("data") == present[-1].get("data") for record in stored):
            # Helm has not changed the release since the backup: either the cluster has no release records, or its
            # latest one is also in the backup. Newer records may have been deleted, however.
            continue
        name = f"the Helm release {release.name} in {release.namespace}"
        # If the source is a partial snapshot, it contains only the Helm release records that an earlier restore
        # replaced, not the release's full history.
        if is_excerpt(objects):
            has_moved_on = bool(stored) and revision_of(present[-1]) >= revision_of(stored[-1])
            advice = (
                "was upgraded after these objects were saved; use Helm to make changes to the release"
                if has_moved_on
                else ""
            )
        elif any(obj.json is None and obj.identity.name.startswith(release.record_prefix) for obj in candidates):
            advice = (
                "has release records that cannot be read from the backup; if the records are encrypted, add "
                "--encryption-config"
            )
        elif _goes_back_whole(release, steps, added, stored, present):
            advice = ""
        else:
            removed = _removed_by_upgrade(release, steps, present[-1])
            if any(step.is_named or step.identity.kind in HOLD_DATA for step in removed):
                advice = (
                    "has been upgraded to a revision that no longer includes some of the objects to be restored; to "
                    f"roll it back, {_SELECT_ALL}"
                )
            else:
                advice = _advice(release, stored, present, helm_options)
                for step in removed:
                    _hold_back_step(release, step)
                left_to_helm += removed
        if advice:
            _hold_back(release, steps, added)
            plan.helm_advice.append(f"{name} {advice}")
            plan.warnings += [
                f"{name_of(step.identity)} is restored without the rest of its Helm release, so the next `helm "
                "upgrade` may overwrite the restored version"
                for step in steps
                if step.action is Action.OVERWRITE
            ]
    _leave_children(plan, {step.reference for step in left_to_helm})


def _leave_children(plan: Plan, absent: set[Reference]) -> None:
    """Do not wait for pods and Endpoints to appear if their owner will not be restored."""
    for step in plan.steps if absent else ():
        if step.is_awaited and not absent.isdisjoint((step.workload, *deleted_with(step.identity, step.stored))):
            step.why, step.is_expected = "its owner is not restored", False


def _stored_candidates(objects: Objects, release: HelmRelease) -> Iterable[KubernetesObject]:
    for kind in RECORD_KINDS:
        yield from objects.objects(Choice(objects.find(kind.lower()), release.namespace))


def _records(release: HelmRelease, candidates: Iterable[JsonObject]) -> list[JsonObject]:
    """Return the Helm release records of `release`, oldest first."""
    return sorted((obj for obj in candidates if revision_of(obj) and release_of(obj) == release), key=revision_of)


def _goes_back_whole(
    release: HelmRelease, steps: list[Step], added: list[Addition], stored: list[JsonObject], present: list[JsonObject]
) -> bool:
    """Check whether the plan rolls the Helm release back completely. For this, it must cover all of the release's
    records, and every object that differs between the backed-up and the current revision of the release.
    """
    old, new = manifests_of(stored[-1]) if stored else [], manifests_of(present[-1])
    if old is None or new is None:
        return False
    covered = [step.identity for step in steps if step.action is not Action.CONFLICT and not step.fixed_fields]
    covered += [addition.identity for addition in added if addition.is_pruned]
    differing = [manifest for manifest in (*old, *new) if manifest not in old or manifest not in new]
    return all(any(_names(obj, identity, release) for identity in covered) for obj in (*differing, *stored, *present))


def _names(manifest: JsonObject, identity: Identity, release: HelmRelease) -> bool:
    namespace = text(manifest, "metadata", "namespace") or release.namespace
    is_alike = (identity.kind, identity.name) == (text(manifest, "kind"), text(manifest, "metadata", "name"))
    return is_alike and identity.namespace in ("", namespace)


def _removed_by_upgrade(release: HelmRelease, steps: list[Step], record: JsonObject) -> list[Step]:
    """Return the steps that would create objects that the current Helm revision does not include. A Helm 3 rollback
    fails if any of these objects exist.
    """
    if (manifests := manifests_of(record)) is None:
        return []
    missing = (
        step for step in steps if step.action is Action.CREATE and not revision_of(step.stored) and not step.owners
    )
    return [step for step in missing if not any(_names(obj, step.identity, release) for obj in manifests)]


def _hold_back(release: HelmRelease, steps: list[Step], added: list[Addition]) -> None:
    for step in steps:
        if revision_of(step.stored):
            is_held = step.action in (Action.CREATE, Action.OVERWRITE)
        else:
            is_held = step.action is Action.OVERWRITE and not step.is_named
        if is_held:
            _hold_back_step(release, step)
    for addition in added:
        addition.is_pruned, addition.why = False, _ONLY_WHOLE.format(release.name)


def _hold_back_step(release: HelmRelease, step: Step) -> None:
    step.action, step.why, step.is_expected = Action.CONFLICT, _ONLY_WHOLE.format(release.name), False


def _advice(release: HelmRelease, stored: list[JsonObject], present: list[JsonObject], helm_options: Command) -> str:
    if not stored:
        return "was installed after the backup was taken; to remove it, uninstall it with Helm"
    deployed = [record for record in stored if text(record, "metadata", "labels", "status") == "deployed"] or stored
    revision, manifests = revision_of(deployed[-1]), manifests_of(deployed[-1])
    if not any(revision_of(record) == revision and manifests_of(record) == manifests for record in present):
        return f"no longer has the backed-up revision in its release history; to roll it back, {_SELECT_ALL}"
    rollback = suggest(ROUTINE, "helm rollback {} {} -n {}{}", release.name, revision, release.namespace, helm_options)
    lost = sorted(_with_data(manifests_of(present[-1])) - _with_data(manifests))
    warning = (
        f"a rollback would delete the data in {', '.join(lost)}, so back that data up first and then " if lost else ""
    )
    return (
        f"is now at revision {revision_of(present[-1])}; {warning}roll back to the backed-up revision with `{rollback}`"
    )


def _with_data(manifests: list[JsonObject] | None) -> set[str]:
    return {
        f"{obj['kind']} {text(obj, 'metadata', 'name')}" for obj in manifests or () if text(obj, "kind") in HOLD_DATA
    }
