"""One source as a row of a plan."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from backstay.recover.sources.candidate import Candidate
from backstay.recover.sources.comparison import Comparison
from backstay.recover.sources.reader import Reading
from backstay.verdict.source_options import SourceOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceRow:
    """One source in the plan. `options` are the options of `recover` that choose it. Unknown numbers are None.

    `time` is when the cluster had this data, in ISO 8601. The loss is counted up to the last write of this host's member.
    `problem` says why the source was left out.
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


def row_of(comparison: Comparison, candidate: Candidate, chosen: Reading | None = None) -> SourceRow:
    """What is known about `candidate`, without reading it."""
    reading = chosen or _compared_reading(comparison, candidate)
    state = reading.state if reading else comparison.states.get(candidate)
    source = reading or candidate
    return SourceRow(
        name=source.name,
        kind="backup and log" if reading and reading.base else candidate.kind.value,
        options=source.options.typed,
        time=iso_time(source.time),
        revision=state.fingerprint.revision if state else candidate.revision,
        keys=state.fingerprint.key_count if state else candidate.keys,
        problem=comparison.problem_of(candidate),
    )


def options_of(comparison: Comparison, candidate: Candidate) -> SourceOptions:
    """The options that choose `candidate`."""
    return (_compared_reading(comparison, candidate) or candidate).options


def _compared_reading(comparison: Comparison, candidate: Candidate) -> Reading | None:
    known = comparison.reader.known(candidate)
    return known if isinstance(known, Reading) and candidate in comparison.states else None


def iso_time(time: datetime | None) -> str:
    """Empty if `time` is unknown."""
    return time.isoformat(timespec="seconds") if time is not None else ""
