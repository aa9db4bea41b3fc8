"""Decide whether the user might want to restore a different version of an existing object than the one at the chosen
restore point.

For example, a password may have been changed by mistake, and an annotation added afterwards. Undoing only the last
change would not bring back the password.

The user is asked to choose if another version is plausible; other versions are at most listed. For an object that would
be overwritten, these versions are plausible:

* The version before the object's last change.
* The version before an edit that is still in effect, if no backup was taken between that edit and the chosen restore
  point.

If a controller made the last change, the version before the last edit by a user is plausible too. Versions before a
controller's earlier changes, and before edits that were later overwritten, are normally only listed.
"""

from collections.abc import Callable, Sequence
from enum import IntEnum

from backstay.kube.compare import Change
from backstay.kube.helm import revision_of
from backstay.kube.history.accidents import Accident
from backstay.kube.history.losses import Loss, Losses, Present
from backstay.kube.history.whole_state import Version
from backstay.kube.values import KubernetesObject


class Weight(IntEnum):
    """How likely it is that a given incident is the one that the user wants to undo."""

    NONE = 0
    LISTED = 1
    PLAUSIBLE = 2


class VersionReview:
    """A search for other versions of `objects` that the user may want to restore instead.

    `chosen` is the selected incident, and `state` is the restore point before it, from which the objects come.
    Incidents must be passed to `weigh` from newest to oldest.
    """

    def __init__(
        self,
        chosen: Accident,
        state: Losses,
        objects: Sequence[KubernetesObject],
        present: Present,
        backups_since: Callable[[Loss], int],
        *,
        prunes: bool,
    ) -> None:
        self._chosen = chosen
        self._state = state
        self._present = present
        self._backups_since = backups_since
        self._named = {obj.key for obj in objects if state.is_named_with_type(obj.identity)}
        self._reaches_unnamed = prunes or len(self._named) < len(objects)
        self._changed: dict[bytes, set[str]] = {}
        """The fields of each object that were changed by the incidents reviewed so far."""
        self._overridden: set[bytes] = set()
        """The etcd keys of the objects for which all changes found so far were made by controllers."""
        differing = {obj.key for obj in objects if state.differs(obj, present(obj))}
        # If the user selected a whole resource type, review only the objects that the restore would replace. If there
        # are none, the user must be trying to undo a different change, so review all selected objects.
        relevant = (obj for obj in objects if not differing or obj.key in differing or obj.key in self._named)
        self._known = {obj.key: [obj] for obj in relevant if not revision_of(obj.json)}
        """The distinct versions of each object, starting with the version at the chosen restore point."""

    def is_too_old(self, accident: Accident, *, has_enough: bool) -> bool:
        """Check whether the incident is too old to be considered, which ends the search."""
        has_last_changes = bool(self._changed) and self._named <= self._changed.keys()
        return self._is_backed_up(accident.last) and has_last_changes and (has_enough or not self._named)

    def weigh(self, accident: Accident) -> tuple[Weight, Version | None]:
        """Rate how likely it is that the user wants the restore point just before the incident `accident`. Return the
        rating and the object version that determined it.
        """
        hit = [loss for key, loss in accident.versions.items() if key in self._known]
        weights = [(self._weigh(loss, accident), self._version(loss.object)) for loss in hit]
        for loss in hit:
            if not loss.is_by_controller:
                self._overridden.discard(loss.object.key)
            elif loss.object.key not in self._changed:
                self._overridden.add(loss.object.key)
            self._changed.setdefault(loss.object.key, set()).update(self._fields_of(loss))
        return max(weights, key=lambda pair: pair[0], default=(Weight.NONE, None))

    def chosen_version(self, other: Version | None) -> Version | None:
        """Given any version of an object, return the same object's version at the chosen restore point."""
        return None if other is None else self._version(self._known[other.object.key][0])

    def _weigh(self, loss: Loss, accident: Accident) -> Weight:
        obj = loss.object
        if not self._state.differs(obj, self._present(obj)):
            return Weight.NONE
        is_overwritten = self._state.counts_edits(obj.identity)
        if is_overwritten and self._reaches_unnamed and accident.first.revision > self._chosen.last.revision:
            # This incident is later than the chosen one. Restoring to the chosen point would also undo the changes made
            # between the two, so treat this version as a plausible alternative.
            return Weight.PLAUSIBLE
        if not all(self._state.differs(obj, known.json) for known in self._known[obj.key]):
            return Weight.NONE
        self._known[obj.key].append(obj)
        is_last_change = obj.key not in self._changed
        if loss.is_by_controller and not is_last_change:
            return Weight.LISTED
        if obj.key in self._overridden and loss.change is Change.CHANGED:
            return Weight.PLAUSIBLE
        if is_overwritten and (is_last_change or (self._is_in_effect(loss) and not self._is_backed_up(loss))):
            return Weight.PLAUSIBLE
        return Weight.LISTED

    def _is_in_effect(self, loss: Loss) -> bool:
        """Check whether the change in `loss` is still in effect, meaning that at least one of its fields was not
        changed again by a later incident.
        """
        return not self._fields_of(loss) <= self._changed[loss.object.key]

    def _fields_of(self, loss: Loss) -> set[str]:
        return self._state.differing_fields(loss.object, loss.after or self._present(loss.object))

    def _is_backed_up(self, loss: Loss) -> bool:
        return self._backups_since(loss) > self._backups_since(self._chosen.first)

    def _version(self, obj: KubernetesObject) -> Version:
        return Version(object=obj, fields=tuple(sorted(self._state.differing_fields(obj, self._present(obj)))))
