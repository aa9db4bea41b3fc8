"""The reasons of a retention plan fit a row of a terminal."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.policy.retention.decide import Kept, decide, short_reasons
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import CALENDAR, DEFAULT, Count, Policy

NOW = datetime(2026, 12, 29, 2, tzinfo=UTC)
ROOM = 37
"""What 80 columns leave beside an id, a time and an action."""


@pytest.mark.parametrize("policy", [DEFAULT, Policy(()), Policy((), counts=tuple(Count(word, 3) for word in CALENDAR))])
def test_every_kept_backup_has_a_short_reason_and_no_other_has_one(policy: Policy) -> None:
    times = [NOW - timedelta(days=age) for age in range(100, -1, -1)]
    points = [Point("a" * 16, number, "shop", time, time, 1) for number, time in enumerate(times, 1)]
    decision = decide(points, NOW, policy, Kept(held={points[-1].id}))
    words = {name: ", ".join(short_reasons(reasons, policy)) for name, reasons in decision.reasons.items()}
    assert {name for name, text in words.items() if text} == {point.id for point in decision.keep}
    assert words[points[-1].id].startswith("held, last 3")
    assert max(map(len, words.values())) <= ROOM
