"""The step of a paced write grows only while the disk syncs quickly."""

import pytest

from backstay.durable.pacing import next_step

MIB = 1 << 20


@pytest.mark.parametrize(
    ("step", "milliseconds", "expected"),
    [(2, 4, 4), (4, 6, 8), (8, 1, 8), (2, 9, 2), (4, 12, 4), (8, 12, 8), (8, 13, 2), (4, 500, 2), (2, 500, 2)],
)
def test_the_next_step_follows_the_duration_of_the_last_sync(step: int, milliseconds: int, expected: int) -> None:
    assert next_step(step * MIB, milliseconds / 1000) == expected * MIB
