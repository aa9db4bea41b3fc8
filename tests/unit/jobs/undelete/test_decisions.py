"""The decisions of `kube lost`, `kube history` and `kube restore` that need no cluster and no repository."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.backups.archive.status_files import ArchiveReport
from backstay.jobs.undelete.copy_search import Copy, search_copies
from backstay.jobs.undelete.last_minutes import why_no_archive_works
from backstay.jobs.undelete.object_history import KeptVersion, has_gaps, merged
from backstay.jobs.undelete.request import RestoreRequest
from backstay.jobs.undelete.whole_accident import covers, may_widen, steps_beyond, widened
from backstay.kube.history.whole_state import Gap, StateChoice, WholeState
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.values import Identity
from backstay.resolve.connection_options import resolve
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from backstay.text.values import Revision

NOON = datetime(2027, 1, 4, 12, tzinfo=UTC)
LOCKED = errors.KeyUnavailable("it needs a key")
NOTHING = StateChoice(likely=WholeState(at="newest", time=None, backup_time=NOON))


def sources() -> Sources:
    return Sources(resolve({}, {}), Access.from_arguments((), {}))


def before(revision: int, *, in_gap: bool = False, is_edit: bool = False, is_recent: bool = False) -> StateChoice:
    first = SimpleNamespace(revision=revision)
    accident: Any = SimpleNamespace(first=first, deletions={} if is_edit else {b"key": first}, has_overwritten=False)
    state = replace(NOTHING.likely, at=str(revision), gap=Gap(since=NOON, why="") if in_gap else None)
    return StateChoice(likely=state, accident=accident, is_after_last_backup=is_recent)


def best_of(**answers: StateChoice | errors.BackstayError | None) -> str:
    def search(copy: Copy) -> StateChoice:
        answer = answers[copy.source]
        assert answer is not None, "this copy must not be searched"
        if isinstance(answer, errors.BackstayError):
            raise answer
        return answer

    return search_copies([Copy(name, sources()) for name in answers], search).copy.source


@pytest.mark.parametrize(
    ("newest", "other", "best"),
    [
        pytest.param(before(9, is_recent=True), None, "newest", id="a deletion after the last backup"),
        pytest.param(before(5), before(5), "newest", id="the same deletion"),
        pytest.param(before(5, in_gap=True), before(7), "other", id="a deletion in a gap"),
        pytest.param(before(5, in_gap=True), before(5), "other", id="a gap that hides nothing"),
        pytest.param(before(3), before(7), "other", id="an object that came and went in a gap"),
        pytest.param(before(9, is_edit=True), before(7), "other", id="an edit after it"),
        pytest.param(NOTHING, before(7), "other", id="added late"),
        pytest.param(before(7), before(2, in_gap=True), "newest", id="a stale copy"),
        pytest.param(LOCKED, before(7), "other", id="an exact answer needs no key"),
        pytest.param(before(5, in_gap=True), LOCKED, "newest", id="an older copy is locked"),
    ],
)
def test_the_copy_that_knows_most_about_the_last_accident_answers(newest: Any, other: Any, best: str) -> None:
    assert best_of(newest=newest, other=other) == best


@pytest.mark.parametrize("stale", [before(2, in_gap=True), NOTHING, LOCKED])
def test_a_stale_copy_does_not_answer_for_a_newer_one_that_is_locked(stale: Any) -> None:
    with pytest.raises(errors.KeyUnavailable):
        best_of(newest=LOCKED, other=stale)


def versions(text: str) -> list[KeptVersion]:
    """From words such as `3a 5-`: a revision, and its content or a deletion."""
    contents: dict[str, Any] = {"-": None}
    return [KeptVersion(Revision(int(word[:-1])), contents.get(word[-1], word[-1])) for word in text.split()]


@pytest.mark.parametrize(
    ("own", "other", "both"),
    [
        ("2a 9-", "2a 4b 6-", "2a 4b 6-"),
        ("7c", "2a 4b", "2a 4b 7c"),
        ("", "2a", "2a"),
        ("2a 4b", "2a 4x 5y", "2a 4b"),
        ("2a 8b 3c", "3c 5d", "2a 8b 3c 5d"),
    ],
)
def test_the_versions_of_two_copies_are_one_history(own: str, other: str, both: str) -> None:
    assert list(merged(versions(own), versions(other))) == versions(both)


def test_one_copy_fills_the_gap_of_another() -> None:
    assert has_gaps([(1, 5), (9, 12)])
    assert not has_gaps([(1, 5), (9, 12), (4, 9)])


def test_people_are_told_to_save_the_history_only_if_no_archive_works() -> None:
    paused = ArchiveReport(paused="no room")
    assert why_no_archive_works({"near": paused, "far": ArchiveReport(problem="away")}) == "no room"
    assert not why_no_archive_works({"near": paused, "far": ArchiveReport(other_batch="of cp2")})


def request(**given: Any) -> RestoreRequest:
    empty: dict[str, Any] = {
        **dict.fromkeys(("words", "exclude", "patch_files", "overwrite", "replace"), ()),
        **dict.fromkeys(("missing_in", "to_namespace", "kubeconfig", "wait")),
        **dict.fromkeys(("prune", "into_other_cluster", "with_volumes"), False),
    }
    usual = {"source": "near", "namespace": "shop", "selector": "", "context": "", "kube": KubeSettings(sources())}
    return RestoreRequest(**(empty | usual | given))


def step(name: str, action: Action, value: str = "old") -> Step:
    stored = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"v": value}}
    return Step(Identity("", "v1", "configmaps", "ConfigMap", "shop", name), action, stored=stored)


OUTSIDE: Any = [SimpleNamespace(identity=Identity("example.com", "v1", "databases", "Database", "", "db"))]


def test_a_permission_for_a_type_does_not_follow_into_other_namespaces() -> None:
    plan = Plan([step("edited", Action.OVERWRITE), step("same", Action.KEEP)])
    wider = widened(request(overwrite=("configmaps",)), plan, OUTSIDE, [])
    assert wider.selection == " namespaces/shop databases.example.com/db --overwrite configmaps/shop/edited"


@pytest.mark.parametrize("selection", [{"words": ("configmaps",)}, {"selector": "app=web"}])
def test_a_part_of_a_namespace_is_not_widened_to_all_of_it(selection: dict[str, Any]) -> None:
    plan = Plan([step("lost", Action.CREATE), step("same", Action.KEEP)])
    assert widened(request(**selection), plan, OUTSIDE, []).words == (
        "configmaps/shop/lost",
        "databases.example.com/db",
    )


@pytest.mark.parametrize(
    "option",
    [{"prune": True}, {"patch_files": ("a",)}, {"to_namespace": "copy"}, {"missing_in": "b"}, {"into_other_cluster": True}],
)  # fmt: skip
def test_an_option_that_acts_on_unseen_objects_keeps_its_selection(option: dict[str, Any]) -> None:
    assert may_widen(request())
    assert not may_widen(request(**option))


def test_an_object_whose_deletion_hangs_stays_in_the_selection() -> None:
    held = step("held", Action.LEAVE)
    held.problem = "the old object is still being deleted"
    assert "namespaces/shop" in widened(request(), Plan([held]), OUTSIDE, []).words
    assert not covers(Plan([step("other", Action.CREATE)]), Plan([held]))


def test_the_whole_is_offered_only_if_it_has_the_last_version_of_each_selected_object() -> None:
    named = Plan([step("lost", Action.CREATE, "last")])
    outside = step("other", Action.CREATE)
    whole = Plan([step("lost", Action.CREATE, "last"), outside, step("same", Action.KEEP)])
    assert covers(whole, named) and steps_beyond(named, whole) == [outside]
    assert not covers(Plan([step("lost", Action.CREATE, "older"), outside]), named)
    assert not covers(Plan([outside]), named)
