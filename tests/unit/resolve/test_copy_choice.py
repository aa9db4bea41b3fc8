"""Which copy of a cluster has the best state."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from backstay import errors
from backstay.resolve.copy_choice import SavedCopy, rank

NOON = datetime(2027, 1, 4, 12, tzinfo=UTC)
NIGHT, RESTORED = (100, "night"), (90, "restored")
AWAY = SavedCopy(name="near", problem=errors.StorageAbsent("it is not mounted"))


def saved(name: str, revision: int, minutes: int) -> SavedCopy:
    time = NOON + timedelta(minutes=minutes)
    return SavedCopy(name=name, revision=revision, time=time, oldest=NOON, backup=NIGHT, history=frozenset([NIGHT]))


def locked(name: str, minutes: int) -> SavedCopy:
    return SavedCopy(name=name, oldest=NOON, locked_until=NOON + timedelta(minutes=minutes))


AFTER_RESTORE = replace(
    saved("far", 95, 9), backup=RESTORED, history=frozenset([RESTORED]), abandoned=frozenset([NIGHT])
)


@pytest.mark.parametrize(
    ("near", "far", "best", "is_doubtful"),
    [
        pytest.param(saved("near", 200, 0), saved("far", 200, 5), "near", False, id="the same state"),
        pytest.param(saved("near", 150, 0), saved("far", 200, 5), "far", False, id="paused"),
        pytest.param(saved("near", 150, 5), saved("far", 200, 0), "far", False, id="a clock that is ahead"),
        pytest.param(saved("near", 200, 0), AFTER_RESTORE, "far", False, id="away during a restore of etcd"),
        pytest.param(SavedCopy(name="near"), saved("far", 200, 0), "far", False, id="added late"),
        pytest.param(AWAY, saved("far", 200, 0), "far", True, id="the first is away"),
        pytest.param(saved("near", 200, 0), replace(AWAY, name="far"), "near", False, id="the second is away"),
        pytest.param(AWAY, replace(AWAY, name="far"), "near", False, id="all are away"),
        pytest.param(saved("near", 150, 0), locked("far", 5), "near", True, id="a newer one is locked"),
        pytest.param(saved("near", 150, 5), locked("far", 5), "near", False, id="the same one is locked"),
        pytest.param(locked("near", 5), saved("far", 150, 0), "near", False, id="the first is newer and locked"),
        pytest.param(locked("near", 0), saved("far", 200, 5), "far", False, id="the first is older and locked"),
        pytest.param(locked("near", 5), locked("far", 5), "near", False, id="all are locked"),
    ],
)
def test_the_newest_state_counts(near: SavedCopy, far: SavedCopy, best: str, is_doubtful: bool) -> None:
    choice = rank([near, far])
    assert (choice.best.name, choice.is_doubtful) == (best, is_doubtful)
    assert not is_doubtful or list(choice.warnings(NOON))


def test_a_copy_that_ends_in_an_abandoned_history_fills_no_gap() -> None:
    assert not rank([saved("near", 200, 0), AFTER_RESTORE]).others
    assert rank([saved("near", 150, 0), saved("far", 200, 5)]).others
