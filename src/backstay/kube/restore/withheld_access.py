"""Decide which objects to withhold from a restore because they could grant access that the user did not request.
Withheld objects are only listed in the report.
"""

from collections.abc import Iterable, Iterator, Sequence, Set

from backstay.kube.access_control import requires_name
from backstay.kube.export import ExportContext
from backstay.kube.export.drift import drift
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_gone
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.steps import Action, Step
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, KubernetesObject


class WithheldAccess:
    """The objects that a restore skips because they could grant access that the user did not request.

    `revoked` contains the access-granting objects that were deleted just before the incident. `named` contains the
    objects that the user specified by name.
    """

    def __init__(
        self,
        selected: Sequence[KubernetesObject],
        revoked: Set[Reference],
        named: Set[Reference],
        living: Living,
        context: ExportContext,
    ) -> None:
        self._selected = {Reference.to(obj.identity) for obj in selected}
        self._revoked, self._named = revoked, named
        self._living, self._context = living, context
        self._reasons: dict[Identity, str] = {}

    def withhold(self, obj: KubernetesObject, *, is_needed: bool) -> bool:
        """Return True and record the reason if the object must be withheld from the restore."""
        reference = Reference.to(obj.identity)
        if reference in self._named:
            return False
        if reference in self._revoked and not is_needed:
            self._reasons[obj.identity] = (
                "this object was deleted before the incident, so the access that it grants may have been revoked "
                "intentionally"
            )
            return True
        if requires_name(obj.identity) and reference not in self._selected:
            living = self._living.referred(reference)
            if is_gone(living) or drift(obj.identity, obj.json or {}, living or {}, self._context):
                self._reasons[obj.identity] = (
                    "this object was not selected; outside the selection, objects of this kind are restored only if "
                    "you specify them by name"
                )
                return True
        return False

    def justified(self, step: Step, needed: Iterable[Reference]) -> Iterable[Reference]:
        """Return the dependencies in `needed` that may be restored for the object in `step`.

        A selected object that grants access may have been deleted on purpose just before the incident. It is restored
        as a dependency only if the object that needs it was lost too, and not if that object survived.
        """
        if step.was_missing or text(step.living, "metadata", "uid") != text(step.stored, "metadata", "uid"):
            return needed
        return (one for one in needed if one not in self._revoked or one not in self._selected)

    def steps(self) -> Iterator[Step]:
        """Yield a skipped step for each withheld object, so that it appears in the report."""
        for identity, why in self._reasons.items():
            step = Step(identity, Action.LEAVE, is_withheld=True)
            step.leave_out(why, self._living.referred(step.reference))
            yield step
