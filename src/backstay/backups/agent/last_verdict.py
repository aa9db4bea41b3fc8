"""Cache the last backup status that `backstay run` computed on this host. When no backup is due, a run can then export
the known problems as metrics without querying storage.
"""

import contextlib
import json
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent.objectives import PROBLEM_RECHECK_INTERVAL, Promised, report_lifetime
from backstay.backups.agent.status import ClusterStatus
from backstay.durable import Disk
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.record.entries import OK, Entry, Kind, Promise, RecordedProblem, decode_entry, encode_entry


@dataclass(frozen=True, slots=True, kw_only=True)
class LastVerdict:
    """The cached backup status. `troubles` contains a (repository, code) pair for each problem, and `recorded` is the
    last status entry written to the audit log.
    """

    time: datetime
    basis: str
    """A digest of the configuration and the host's local problems when the status was computed."""
    troubles: tuple[tuple[str, str], ...]
    recorded: Entry


def is_outdated(last: LastVerdict | None, basis: str, promised: Promised, now: datetime) -> bool:
    """Check whether the cached status is stale. If it is, the repositories must be queried even when no backup is due."""
    if last is None or last.basis != basis or last.time > now:
        return True
    return now - last.time >= (
        min(PROBLEM_RECHECK_INTERVAL, promised.check_every) if last.troubles else promised.check_every
    )


def entry_of(status: ClusterStatus, promise: Promise, *, is_outage: bool = False) -> Entry:
    """Convert `status` to an audit log entry. Problems logged by other hosts are omitted so that hosts do not echo them
    back and forth indefinitely.
    """
    problems = []
    for finding in status.problems:
        cause = status.causes.get(finding)
        if cause is None or not cause.host:
            repository = status.repository_of(finding)
            problems.append(
                RecordedProblem(code=finding.code, repository=repository, cause=cause.code if cause else "")
            )
    return Entry(
        kind=Kind.VERDICT,
        time=status.now,
        result=problems[0].code if problems else OK,
        promise=promise,
        troubles=tuple(dict.fromkeys(problems)),
        outage=is_outage,
        auth_changed=None if status.auth_change is None else status.auth_change.noticed,
        auth_saved=None if status.auth_change is None else status.auth_change.saved_until,
    )


def is_news(entry: Entry, recorded: Entry) -> bool:
    """Check whether the status `entry` should be written to the audit log. `recorded` is the last entry that was
    written.

    Most changes are written at once, and an unchanged status once a day. During an outage, or while a problem has a
    recorded cause, the status is written more often so that other hosts do not treat it as expired.
    """
    assert entry.promise is not None
    if (entry.promise, set(entry.troubles), entry.outage) != (
        recorded.promise,
        set(recorded.troubles),
        recorded.outage,
    ):
        return True
    if entry.auth_changed not in (None, recorded.auth_changed):
        return True
    lifetime = report_lifetime(entry.promise.rpo)
    if entry.outage or any(problem.cause for problem in entry.troubles):
        return abs(entry.time - recorded.time) >= (lifetime - 2 * PROBLEM_RECHECK_INTERVAL) / 2
    return entry.time.date() != recorded.time.date()


def read_last_verdict(state: Path, cluster: str) -> LastVerdict | None:
    """Read the cached backup status. Returns None if the file is missing or corrupt."""
    file = StateDirectory(state).cluster(cluster).verdict
    try:
        stored = json.loads(read_note(file))
        fields = Fields(stored, str(file))
        return LastVerdict(
            time=fields.time("time"),
            basis=fields.text("basis"),
            troubles=tuple((str(repository), str(code)) for repository, code in fields.list("troubles")),
            recorded=decode_entry(fields.object("recorded")),
        )
    except OSError, ValueError, TypeError, errors.BackstayError:
        return None


def store_last_verdict(state: Path, cluster: str, last: LastVerdict, disk: Disk) -> None:
    """Save the cached backup status. Write errors are ignored because the next run can query the repositories again."""
    value = {
        "time": time_text(last.time),
        "basis": last.basis,
        "troubles": last.troubles,
        "recorded": encode_entry(last.recorded),
    }
    with contextlib.suppress(errors.BackstayError):
        write_note(disk, StateDirectory(state).cluster(cluster).verdict, json.dumps(value).encode())
