"""Slow fsyncs are excused by a backup, but not by the snapshots from which the change archive reads a backlog."""

from dataclasses import replace

import pytest

from backstay.doctor.vitals.counters import Counters, Reading
from backstay.doctor.vitals.diagnosed_causes import Cause, find_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.history import Sample, periods_of
from tests.support.incidents.vital_signs import MONTH, TIME, gained

STARTS = (TIME - 900, TIME - 600, TIME - 300)


@pytest.mark.parametrize(
    ("changes", "backup_times", "is_alerted"),
    [
        pytest.param(1100, (TIME - 7200,), True, id="catch-up"),
        pytest.param(1100, tuple(start + 60 for start in STARTS), False, id="frequent backups"),
        pytest.param(1100, None, False, id="no archive"),
        pytest.param(10, (), False, id="backups of another tool"),
    ],
)
def test_repeated_stalls_with_a_snapshot_in_each_period(
    changes: int, backup_times: tuple[float, ...] | None, is_alerted: bool
) -> None:
    *earlier, latest = (
        Reading(
            time=time,
            started=TIME - MONTH,
            counters=Counters(
                syncs=1000 * n, syncs_over_100ms=3 * n, syncs_over_1s=3 * n, snapshots=n, changes=changes * n
            ),
        )
        for n, time in enumerate((*STARTS, TIME))
    )
    samples = [Sample(time=reading.time, readings={"1": reading}) for reading in earlier]
    member = replace(gained({})[0], periods=tuple(periods_of(samples, "1", latest, backup_times)))
    causes = [(found.cause, found.course) for found in find_causes([member])]
    assert causes == ([(Cause.DISK, Course.REPEATED)] if is_alerted else [])
