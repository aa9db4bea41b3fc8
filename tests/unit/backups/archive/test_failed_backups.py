"""A follower that needs a backup, and cannot make one."""

from unittest import mock

import pytest

from backstay import errors
from backstay.backups.archive.follower import Follower, Intervals


@pytest.mark.parametrize(
    ("problem", "minutes"),
    [(errors.StorageFull("full"), [0, 1, 3, 7]), (errors.NoHealthyEndpoint("down"), list(range(9)))],
)
def test_the_pause_grows_with_each_wasted_snapshot(problem: errors.BackstayError, minutes: list[int]) -> None:
    slept: list[float] = []
    tried = []

    def back_up(_: str) -> None:
        tried.append(sum(slept) / 60)
        raise problem

    clock = mock.Mock(monotonic=lambda: sum(slept), sleep=slept.append)
    sender = mock.Mock(waiting=list)
    cutter = mock.Mock(last=lambda: None)
    follower = Follower(mock.Mock(), mock.Mock(), sender, cutter, back_up, clock=clock, intervals=Intervals(retry=30))
    follower.run(lambda: sum(slept) >= 9 * 60)
    assert tried == minutes
    assert str(problem) in str(follower.status.problem)
