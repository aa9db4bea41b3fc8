"""Builds the table rows that describe the sources in a recovery plan."""

from dataclasses import dataclass, replace
from datetime import datetime

from backstay.formats.recovery_record import RecoveryRecord
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.comparison import SourceComparison
from backstay.recover.sources.reader import Reading
from backstay.text.times import need_seconds
from backstay.verdict.source_options import SourceOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceRow:
    """A source as shown in the recovery plan. `options` are the `recover` options that select it, and unknown numbers
    are None.

    `time` is when the cluster had this data, in ISO 8601 format. Data loss is measured up to the local member's last
    write. `problem` is the reason the source was excluded.
    """

    name: str
    kind: str
    options: str
    time: str
    revision: int | None
    lost_seconds: int | None = None
    lost_revisions: int | None = None
    problem: str = ""
    keys: int | None = None
    repository: str = ""
    """The repository that contains the source, if the source is a backup or was rolled forward from one. `backup_time`
    is the time of that backup.
    """
    backup_time: str = ""
    added_log: str = ""
    """The data directory whose WAL was replayed on top of the backup."""
    needs_seconds: bool = False
    """Whether `backup_time` must be shown with seconds because the minute alone would select a later backup."""
    title: str = ""
    """The display form of `name`, with a timestamp instead of an ID."""


def with_loss(record: RecoveryRecord, chosen: SourceRow) -> RecoveryRecord:
    """Return the recovery `record` with details of the data that is or may be lost by restoring the `chosen` source.
    These details appear in the report.
    """
    if chosen.lost_revisions == 0:
        return record
    return replace(record, source_time=chosen.time, lost_seconds=chosen.lost_seconds)


def row_of(comparison: SourceComparison, candidate: Candidate, chosen: Reading | None = None) -> SourceRow:
    """Build the table row for `candidate` from what is already known, without reading it."""
    reading = chosen or _compared_reading(comparison, candidate)
    state = reading.state if reading else comparison.states.get(candidate)
    source = reading or candidate
    base = reading.base.candidate if reading and reading.base else candidate
    is_backup = base.kind is Kind.BACKUP and base.backup is None and base.time is not None
    return SourceRow(
        name=source.name,
        title=_title(candidate, reading),
        kind="backup and log" if reading and reading.base else candidate.kind.value,
        options=source.options.typed,
        time=iso_time(source.time),
        revision=state.fingerprint.revision if state else candidate.revision,
        keys=state.fingerprint.key_count if state else candidate.keys,
        problem=comparison.problem_of(candidate),
        repository=base.options.text if is_backup else "",
        backup_time=iso_time(base.time) if is_backup else "",
        added_log=candidate.name if base is not candidate else "",
        needs_seconds=is_backup and any(_hides(other, base) for other in comparison.reader.candidates),
    )


def _title(candidate: Candidate, reading: Reading | None) -> str:
    if reading is None or reading.name == candidate.name:
        return candidate.title
    if reading.base is not None:
        return f"{reading.base.candidate.title} + the WAL in {candidate.name}"
    return reading.name


def _hides(other: Candidate, backup: Candidate) -> bool:
    if other.time is None or backup.time is None or other.options.text != backup.options.text:
        return False
    return other.time > backup.time and need_seconds((other.time, backup.time))


def options_of(comparison: SourceComparison, candidate: Candidate) -> SourceOptions:
    """Return the `recover` options that select `candidate`."""
    return (_compared_reading(comparison, candidate) or candidate).options


def _compared_reading(comparison: SourceComparison, candidate: Candidate) -> Reading | None:
    known = comparison.reader.known(candidate)
    return known if isinstance(known, Reading) and candidate in comparison.states else None


def iso_time(time: datetime | None) -> str:
    """Format `time` in ISO 8601, or return "" if it is None."""
    return time.isoformat(timespec="seconds") if time is not None else ""
