"""Generates a year of backup activity log entries, with a backup and a deletion every hour and a restore test every day."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from backstay.repository.record.entries import Entry, Kind, Promise, RepositoryRpo
from backstay.repository.record.segments import append, delete_covered
from tests.support.backups.sample_repository import SampleRepository

HOURS = 365 * 24
_HOUR, _KEPT = timedelta(hours=1), timedelta(days=30)
_PROMISE = Promise(rpo=_HOUR, rto=_HOUR / 4, retention="30d", repositories=(RepositoryRpo("near", _HOUR),))


def record_year(place: SampleRepository, end: datetime, *, hours_at_once: int = 1) -> None:
    """Append audit log entries for the year before `end`, in batches of `hours_at_once` hours. Larger batches speed up
    the test but do not produce the smallest log segments.
    """
    repository = place.repository(readable=False)
    for first in range(0, HOURS, hours_at_once):
        times = (end - (HOURS - 1 - hour) * _HOUR for hour in range(first, min(first + hours_at_once, HOURS)))
        append(repository, place.cluster, [entry for time in times for entry in _entries(time)], place.writer)
        if first // hours_at_once % 96 == 95:
            delete_covered(repository, place.writer)


def _entries(time: datetime) -> Iterator[Entry]:
    name = f"0123456789abcdef-{time:%j%H}"
    yield Entry(kind=Kind.BACKUP, time=time, subject=name, milliseconds=900, previous=time - _HOUR)
    yield Entry(kind=Kind.DELETION, time=time, subject=name, made=time - _KEPT)
    if time.hour == 0:
        yield Entry(kind=Kind.DRILL, time=time, subject=name, milliseconds=4000, level="drilled")
        yield Entry(kind=Kind.VERDICT, time=time, promise=_PROMISE)
