"""Which deletions of keys count as one incident."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.backups.restore.key_deletions import Clock, KeyDeletion, Observation, incidents
from backstay.formats.mvcc import KeyValue
from backstay.text.values import LeaseId, Revision

NOON = datetime(2026, 11, 25, 12, tzinfo=UTC)
EVERY_SECOND = {100 + second: second for second in range(600)}


def deleted(revision: int, *, created: int = 1, history: int = 0, is_in_gap: bool = False) -> KeyDeletion:
    item = KeyValue(
        key=b"/%d" % revision, value=b"", create_revision=Revision(created), mod_revision=Revision(created), version=1,
        lease=LeaseId(0),
    )  # fmt: skip
    return KeyDeletion(item=item, until=Revision(revision - 1), history=history, is_in_gap=is_in_gap)


@pytest.mark.parametrize(
    ("seconds", "deletions", "sizes"),
    [
        pytest.param(EVERY_SECOND, [deleted(110), deleted(165)], [2], id="within a minute"),
        pytest.param(EVERY_SECOND, [deleted(110), deleted(175)], [1, 1], id="more than a minute apart"),
        pytest.param(EVERY_SECOND, [deleted(110), deleted(150), deleted(190)], [3], id="a slow deletion"),
        pytest.param(EVERY_SECOND, [deleted(110), deleted(130, created=120)], [1, 1], id="a queue"),
        pytest.param({100: 0, 200: 120}, [deleted(110), deleted(140)], [2], id="between two runs of the timer"),
        pytest.param({100: 0, 110: 120, 200: 240}, [deleted(110), deleted(111)], [1, 1], id="a run between them"),
        pytest.param({100: 0, 200: 36_000}, [deleted(110), deleted(140)], [1, 1], id="hours without an archive"),
        pytest.param({}, [deleted(110), deleted(110), deleted(111), deleted(140)], [1, 3], id="no times at all"),
        pytest.param({}, [deleted(110, history=1), deleted(110)], [1, 1], id="before and after a restore"),
        pytest.param(
            {}, [deleted(110), deleted(111, is_in_gap=True), deleted(111, is_in_gap=True)], [2, 1], id="a gap"
        ),
    ],
)
def test_incidents_newest_first(seconds: dict[int, int], deletions: list[KeyDeletion], sizes: list[int]) -> None:
    clock = Clock(Observation(revision, NOON + timedelta(seconds=second)) for revision, second in seconds.items())
    assert [len(group) for group in incidents(deletions, [clock, clock])] == sizes
