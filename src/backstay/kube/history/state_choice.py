"""Choose the restore point for `kube restore`.

The restore point is just before the last deletion of a selected object. If nothing was deleted, it is just before the
last edit, provided that the edit is newer than the last backup or affected an object that the user specified by name.

`--overwrite` and `--prune` normally do not move the restore point, because users add them after reviewing the
differences at that point. At most, they make the command ask the user to choose between restore points. However, if the
search for the selected objects does not find a clear incident, the objects given to `--overwrite` determine the restore
point.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Protocol

from backstay import errors
from backstay.kube.finalizers import is_gone
from backstay.kube.history.accidents import Accident
from backstay.kube.history.losses import Loss, Losses, Present, Scope
from backstay.kube.history.versions import VersionReview, Weight
from backstay.kube.history.whole_state import StateChoice, WholeState

_MOST_OTHER_VERSIONS = 3


class Search(Protocol):
    """An interface for searching a cluster's history, from the running etcd back through a repository or a directory of
    snapshots.
    """

    def choose(self, scope: Scope, present: Present) -> StateChoice:
        """Choose the restore point before the last incident that affected an object in `scope`. An incident that
        affected the objects to be overwritten may take precedence.
        """

    def accidents(self, scope: Scope, present: Present, sought: Collection[bytes]) -> Iterator[Accident]:
        """Yield the incidents in the searched history, newest first. Incidents that did not affect any of the `sought`
        keys may be omitted.
        """

    def state_before(self, accident: Accident) -> WholeState:
        """Return the last restore point before an incident that this search found."""

    def backups_since(self, loss: Loss) -> int:
        """Return the number of scheduled or manual backups taken since `loss` occurred. The loss must have been found
        by this search.
        """


def choose_for_restore(search: Search, scope: Scope, present: Present) -> StateChoice:
    """Choose the restore point. Also look for other versions of the objects that the user specified or asked to
    overwrite.

    Errors from `search` are raised if no restore point can be chosen. If only the search for other versions fails, the
    error is recorded in the result's `unsearched` field instead.
    """
    choice = _choose(search, scope, present)
    if choice.accident is None or choice.alternatives or not (scope.requests or scope.overwritten):
        return choice
    return _with_other_versions(choice, choice.accident, search, scope, present)


def _choose(search: Search, scope: Scope, present: Present) -> StateChoice:
    if not scope.overwritten:
        return _choose_by_selection(search, scope, present)
    try:
        choice = _choose_by_selection(search, replace(scope, overwritten=()), present)
    except errors.BackstayError:
        # The search may have failed on an old backup that is corrupt or cannot be decrypted. Search again with the
        # objects given to `--overwrite`, because their last edit may be found without that backup.
        return search.choose(scope, present)
    is_clear = choice.accident is not None and not choice.alternatives
    return choice if is_clear else search.choose(scope, present)


def _choose_by_selection(search: Search, selection: Scope, present: Present) -> StateChoice:
    with_edits = replace(selection, with_edits=True)
    try:
        deletion = search.choose(selection, present)
    except errors.KeyUnavailable:
        # The backup that cannot be decrypted may contain a deletion, which the user would miss if an edit were chosen
        # instead. Fall back to an edit only if the user specified the edited object.
        if selection.requests and _has_hit_named(change := search.choose(with_edits, present)):
            return change
        raise
    if deletion.accident is not None:
        return deletion
    change = search.choose(with_edits, present)
    is_after_last_backup = change.accident is not None and not search.backups_since(change.accident.first)
    return change if is_after_last_backup or _has_hit_named(change) else deletion


def _has_hit_named(choice: StateChoice) -> bool:
    hit = choice.accident.versions.values() if choice.accident is not None else ()
    return any(loss.losses.is_named_with_type(loss.object.identity) for loss in hit)


def _with_other_versions(
    choice: StateChoice, chosen: Accident, search: Search, scope: Scope, present: Present
) -> StateChoice:
    """Return `choice` with any other restore points that the user may have meant.

    If several incidents affected an object that still exists, the restore point before each of them is a candidate.
    This is checked only for the objects that the user specified or asked to overwrite, and only for their most recent
    incidents.
    """
    state = Losses(chosen.state_before, scope)
    wanted = state.at_end(lambda head: state.counts_edits(head.identity) or state.is_named_with_type(head.identity))
    existing = [obj for obj in wanted if not is_gone(present(obj))]
    if not existing:
        return choice
    review = VersionReview(chosen, state, existing, present, search.backups_since, prunes=scope.prunes)
    searched = replace(scope, with_edits=not all(state.counts_edits(obj.identity) for obj in existing))
    others: list[WholeState] = []
    needs_question = False
    try:
        for accident in search.accidents(searched, present, {obj.key for obj in existing}):
            if review.is_too_old(accident, has_enough=len(others) >= _MOST_OTHER_VERSIONS):
                break
            weight, version = review.weigh(accident)
            is_first_doubt = weight is Weight.PLAUSIBLE and not needs_question
            if is_first_doubt or (weight is not Weight.NONE and len(others) < _MOST_OTHER_VERSIONS):
                others.append(replace(search.state_before(accident), version=version))
                needs_question |= is_first_doubt
    except errors.BackstayError as problem:  # An unreadable old backup must not prevent a restore from a newer backup.
        choice = replace(choice, unsearched=str(problem))
    if not needs_question:
        return replace(choice, other_versions=tuple(others))
    likely = replace(choice.likely, version=review.chosen_version(others[0].version))
    return replace(choice, alternatives=(likely, *others))
