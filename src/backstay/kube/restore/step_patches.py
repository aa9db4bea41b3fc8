"""Apply the user's patches to the steps of a restore plan.

Patches apply only to objects that are being created, or that the user specified by name or asked to overwrite. Other
existing objects may be in use: for example, a patch that sets replicas to zero must not stop the workloads that
survived.
"""

from collections.abc import Container
from contextlib import suppress

from backstay import errors
from backstay.kube.compare import MISSING, compare_objects
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_gone
from backstay.kube.objects.cluster import Objects
from backstay.kube.patches.patcher import Patcher
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.conflicts import is_unfinished, judge
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.request_bodies import body
from backstay.kube.restore.steps import Action, Step
from backstay.kube.values import JsonObject


class StepPatches:
    """The user's patches for one restore plan. Existing objects are normally left unpatched. `named` lists the
    exceptions: the objects that the user specified by name or asked to overwrite.
    """

    def __init__(
        self, patcher: Patcher, objects: Objects, living: Living, context: ExportContext, named: Container[Reference]
    ) -> None:
        self._patcher, self._objects, self._living, self._context, self._named = (
            patcher,
            objects,
            living,
            context,
            named,
        )

    def apply(self, step: Step) -> None:
        """Apply the user's patches to the object in `step`. Raise `PatchInvalid` if a patch fails. The failure is
        ignored for an existing object that would be left unpatched anyway.
        """
        try:
            self._apply_patches(step)
        except errors.PatchInvalid:
            if not self._is_spared(step, self._living.referred(step.reference) or None):
                raise
            _take_off(step)

    def preview(self, step: Step) -> None:
        """Apply the user's patches to a temporary step that is not part of the restore plan. Invalid patches are
        ignored here, because they are reported when the actual plan is built.
        """
        with suppress(errors.PatchInvalid):
            if (patched := self._patcher.preview(step.identity, step.stored)) is not step.stored:
                step.stored, step.unpatched = self._objects.with_defaults(step.identity, patched), step.stored

    def spare(self, step: Step, living: JsonObject | None) -> bool:
        """Remove the patches from a step if the object already exists without them, so that it is left as it is.
        Objects that the user specified by name or asked to overwrite are still patched. Return True if the patches were
        removed.
        """
        if not (step.is_patched and self._is_spared(step, living)):
            return False
        if judge(step.identity, step.stored, living, self._context, is_patched=True).action is Action.KEEP:
            return False  # An earlier restore already created the patched object.
        _take_off(step)
        return True

    def _is_spared(self, step: Step, living: JsonObject | None) -> bool:
        is_created = step.was_missing or is_gone(living) or is_unfinished(living or {})
        return not is_created and step.reference not in self._named

    def _apply_patches(self, step: Step) -> None:
        identity, original = step.identity, step.stored
        patched = self._patcher.apply(identity, original, is_revision=step.creator is Creator.HISTORY)
        if patched is original:
            return
        patched = self._objects.with_defaults(identity, patched)
        changes = compare_objects(original, patched)
        if not changes:
            return
        step.stored, step.unpatched = patched, original
        apart = ("metadata.ownerReferences", *(() if is_of_kubernetes(identity.group) else ("status",)))
        sent = compare_objects(body(identity, original, self._context), body(identity, patched, self._context))
        step.patched_fields = (
            *sent,
            *(change for change in changes if change.path.startswith(apart) and change not in sent),
        )
        if not step.patched_fields and (unsent := [change.path for change in changes if change.after is not MISSING]):
            raise errors.PatchInvalid(
                f"a patch for {identity} has no effect because backstay does not restore any of the fields that it sets",
                why=", ".join(unsent),
                next_step="remove the patch or narrow its target",
            )


def _take_off(step: Step) -> None:
    step.stored, step.unpatched, step.patched_fields, step.is_spared = step.unpatched or step.stored, None, (), True
