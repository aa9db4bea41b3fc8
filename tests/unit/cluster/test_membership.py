"""A learner becomes a voter when it has copied everything, however long that takes; one that copies nothing is given up."""

from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.cluster.membership import CHANGE_SECONDS, Membership
from backstay.errors import BackstayError


class Clock:
    """Time that passes only while somebody waits."""

    seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds

    def sleep(self, seconds: float) -> None:
        self.seconds += 10.0


@pytest.mark.parametrize("copies", [True, False])
def test_a_large_store_may_take_its_time(copies: bool) -> None:
    clock: Any = Clock()
    membership = Membership(client=None, clock=clock, where="here")  # type: ignore[arg-type]

    def promote() -> None:
        raise errors.RequestRefused("can only promote a learner member which is in sync with leader")

    def wait() -> None:
        membership.until(
            lambda: clock.seconds > 10 * CHANGE_SECONDS, promote, "it", lambda: clock.seconds if copies else 0
        )

    if copies:
        wait()
    else:
        with pytest.raises(BackstayError, match="in sync"):
            wait()


def test_a_learner_that_somebody_has_removed_is_not_waited_for() -> None:
    """It was asked for without a pause and without an end."""
    asked: list[int] = []

    def members() -> Any:
        asked.append(1)
        assert len(asked) < 100
        return SimpleNamespace(members=())

    client: Any = SimpleNamespace(cluster=SimpleNamespace(members=members))
    clock: Any = Clock()
    membership = Membership(client, clock, "here", errors.MembershipStuck)
    with pytest.raises(BackstayError) as refused:
        membership.promote(("https://10.0.0.2:2380",), "cp2")
    assert isinstance(refused.value, errors.MembershipStuck)
