"""Whether a backup is due, and why."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.backups.agent.due import Triggers, due_backups
from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.objectives import promised
from backstay.policy.schedule import Run, Why
from backstay.policy.tiers import BUILT_IN

NOW = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)
HOURLY = promised("eu", "", BUILT_IN["production"])


def tried(minutes_ago: float, *, good: bool = True) -> CopyMemory:
    time = NOW - timedelta(minutes=minutes_ago)
    return CopyMemory().after(Run(time, time, good=good), "" if good else "storage-unreachable")


@pytest.mark.parametrize(
    ("near", "far", "triggers", "due"),
    [
        (tried(5), tried(5), Triggers(), {}),
        (CopyMemory(), CopyMemory(), Triggers(), {"near": Why.FIRST, "far": Why.FIRST}),
        (tried(-5), tried(-5), Triggers(), {"near": Why.CLOCK, "far": Why.CLOCK}),
        (tried(60), tried(5), Triggers(), {"near": Why.RPO, "far": Why.INTERVAL}),
        (tried(5), tried(0, good=False), Triggers(), {}),
        (tried(5), tried(5, good=False), Triggers(), {"far": Why.RETRY}),
        (tried(50), tried(5, good=False), Triggers(), {"near": Why.INTERVAL, "far": Why.RETRY}),
        (tried(5), tried(5), Triggers(changed_files=["far"]), {"far": Why.KEYS}),
        (
            tried(60),
            tried(5),
            Triggers(has_other_history=True, changed_files=["far"]),
            {"near": Why.HISTORY, "far": Why.HISTORY},
        ),
        (tried(5), tried(0, good=False), Triggers(has_other_history=True), {"near": Why.HISTORY}),
        (tried(5), tried(0, good=False), Triggers(is_requested=True), {"near": Why.REQUESTED, "far": Why.REQUESTED}),
    ],
)
def test_each_due_copy_has_its_most_urgent_reason(
    near: CopyMemory, far: CopyMemory, triggers: Triggers, due: dict[str, Why]
) -> None:
    assert due_backups(HOURLY, {"near": near, "far": far}, triggers, NOW) == due
