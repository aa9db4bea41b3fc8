"""A rollback shows the writes that it gives up, and needs the name of a member if they span more than a day."""

from contextlib import nullcontext
from typing import Any

import pytest

from backstay import errors
from backstay.recover.rollback import OldData, RollbackLoss, greatest_loss, refuse_emptying, refuse_unnamed

DAY = 24 * 3600


def loss(member: str = "cp1", **fields: Any) -> RollbackLoss:
    return RollbackLoss(id="20261208T100000Z", member=member, began="2026-12-08T10:00:00+00:00", **fields)


@pytest.mark.parametrize(
    ("writes", "seconds", "needs_name"),
    [(0, 21 * DAY, False), (60, DAY, False), (None, 60, False), (1, DAY + 1, True), (None, 21 * DAY, True)],
)
def test_only_writes_of_more_than_a_day_need_the_name(writes: int | None, seconds: int, needs_name: bool) -> None:
    assert loss(writes=writes, seconds=seconds).needs_name is needs_name


@pytest.mark.parametrize("typed", ["", "cp9"])
def test_one_host_with_such_writes_makes_all_wait_for_the_name_of_any_member(typed: str) -> None:
    losses = [loss(writes=90, seconds=60), loss("cp2", writes=70, seconds=21 * DAY)]
    with pytest.raises(errors.RollbackRefused) as refused:
        refuse_unnamed(losses, typed)
    assert "70 writes in the 21 days" in refused.value.why
    refuse_unnamed(losses, "cp1")


def test_an_unknown_number_of_writes_is_not_called_none() -> None:
    assert str(greatest_loss([loss(), loss(writes=None)])).startswith("an unknown number")


@pytest.mark.parametrize(
    ("other", "typed", "is_refused"),
    [
        (OldData.PRESENT, "", False),
        (OldData.EMPTY, "", True),
        (OldData.EMPTY, "cp1", False),
        (OldData.MISSING, "cp1", True),
    ],
)
def test_a_rollback_needs_the_old_data_of_one_member(other: OldData, typed: str, is_refused: bool) -> None:
    with pytest.raises(errors.RollbackRefused) if is_refused else nullcontext():
        refuse_emptying([loss(old_data=OldData.MISSING), loss("cp2", old_data=other)], typed)
