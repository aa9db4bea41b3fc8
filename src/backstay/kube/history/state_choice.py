"""Chooses the state that `kube restore` brings back.

The selection decides: the state lies before the last deletion in it, or else before the last change. A permission (--overwrite,
--prune) does not move that state, because a person adds it after reading the differences. It can only lead to a question.

Only if the selection shows no clear accident do the objects of --overwrite say which one is meant.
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
    """The history of a cluster, from the running etcd back through a repository or a folder of snapshots."""

    def choose(self, scope: Scope, present: Present) -> StateChoice:
        """The state before the last accident of the overwritten objects, or else before the last one in `scope`."""

    def accidents(self, scope: Scope, present: Present, sought: Collection[bytes]) -> Iterator[Accident]:
        """The accidents that can be read, newest first. Those that have hit none of the `sought` keys may be left out."""

    def state_before(self, accident: Accident) -> WholeState:
        """The last state before an accident of this search."""

    def backups_since(self, loss: Loss) -> int:
        """How many scheduled or manual backups have run since a loss of this search."""


def choose_for_restore(search: Search, scope: Scope, present: Present) -> StateChoice:
    """The state to restore, with the other versions of the named and overwritten objects. Raises the errors of `search`."""
    choice = _choose(search, scope, present)
    if choice.accident is None or choice.alternatives or not (scope.requests or scope.overwritten):
        return choice
    return _with_other_versions(choice, choice.accident, search, scope, present)


def _choose(search: Search, scope: Scope, present: Present) -> StateChoice:
    if not scope.overwritten:
        return _choose_by_selection(search, scope, present)
    try:
        choice = _choose_by_selection(search, replace(scope, overwritten=()), present)
    except errors.BackstayError:  # a locked or damaged old backup, which the search for an edit may not need
        return search.choose(scope, present)
    is_clear = choice.accident is not None and not choice.alternatives
    return choice if is_clear else search.choose(scope, present)


def _choose_by_selection(search: Search, selection: Scope, present: Present) -> StateChoice:
    with_edits = replace(selection, with_edits=True)
    try:
        deletion = search.choose(selection, present)
    except errors.KeyUnavailable:
        # Somebody's edit must not hide a deletion in a locked backup, unless the user asks for the edited object.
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
    """`choice` with the states before the other accidents of the existing objects that are named or overwritten."""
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
    except (
        errors.BackstayError
    ) as problem:  # an old backup that cannot be read must not stop the restore of a newer one
        choice = replace(choice, unsearched=str(problem))
    if not needs_question:
        return replace(choice, other_versions=tuple(others))
    likely = replace(choice.likely, version=review.chosen_version(others[0].version))
    return replace(choice, alternatives=(likely, *others))
