"""Generates a golden repository whose operations record contains entries for backups, status changes, restore tests,
history breaks, recoveries and deletions: `python -m tests.support.samples.golden_record DIRECTORY`.
"""

import sys
from datetime import timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.repository.record.entries import Entry, Kind, Promise, RecordedProblem, RepositoryRpo
from backstay.repository.record.segments import append
from tests.support.backups.sample_repository import BEGIN, SampleRepository, small_history

HOUR = timedelta(hours=1)
PROMISE = Promise(
    rpo=HOUR, rto=HOUR / 4, retention="30d", repositories=(RepositoryRpo("near", HOUR), RepositoryRpo("far", HOUR))
)
PROBLEM = RecordedProblem(code="attempt-failed", repository="far", cause="storage-full")
ENTRIES = (
    Entry(kind=Kind.BACKUP, time=BEGIN, host="cp1", subject="0123456789abcdef-1", milliseconds=800),
    Entry(kind=Kind.BACKUP, time=BEGIN + HOUR, host="cp2", subject="0123456789abcdef-2", previous=BEGIN),
    Entry(kind=Kind.BACKUP, time=BEGIN + 2 * HOUR, host="cp1", result="storage-full", repository="far"),
    Entry(
        kind=Kind.VERDICT, time=BEGIN + 3 * HOUR, host="cp1", result=PROBLEM.code, promise=PROMISE, troubles=(PROBLEM,)
    ),
    Entry(
        kind=Kind.DRILL,
        time=BEGIN + 4 * HOUR,
        host="cp2",
        subject="0123456789abcdef-2",
        milliseconds=2500,
        level="drilled",
    ),
    Entry(kind=Kind.BREAK, time=BEGIN + 5 * HOUR, host="cp1", result="keys were lost", subject="0123456789abcdef-2"),
    Entry(kind=Kind.RECOVERY, time=BEGIN + 6 * HOUR, host="cp1", milliseconds=41_000),
    Entry(kind=Kind.RECOVERY, time=BEGIN + 7 * HOUR, host="cp2", result="joined"),
    Entry(kind=Kind.DELETION, time=BEGIN + 8 * HOUR, host="cp2", subject="0123456789abcdef-1", made=BEGIN),
)


def write(directory: Path) -> None:
    """Write the repository `place/` and its private key `operator.key` to `directory`."""
    (directory / "place").mkdir(parents=True)
    place = SampleRepository(LocalStore(directory / "place"), spill=directory)
    place.back_up(small_history())
    for entry in ENTRIES:
        append(place.repository(), place.cluster, [entry], place.writer)
    (directory / "operator.key").write_text(f"{place.operator.secret}\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
