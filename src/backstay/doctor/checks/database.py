"""Reports damage in a snapshot, or in the database and the log of a member that does not serve clients."""

from __future__ import annotations

from collections.abc import Iterator

from backstay import errors
from backstay.doctor.check import CHECK_NOT_RUN, Check
from backstay.doctor.facts import Facts, StoredFacts
from backstay.errors import BackstayError, findings
from backstay.errors.findings import Finding, Severity
from backstay.formats.data_directory import DIRECTORY_NO_MEMBER
from backstay.snapshot.consistency import ALARM_INSIDE, VALUES_SEALED

DATABASE_DAMAGED = findings.declare(
    "database-damaged",
    Severity.ERROR,
    "A database of etcd is damaged: etcd panics when it reads the file, or would serve wrong data.",
    "do not delete the data directory; if other members run, copy their data with `sudo backstay recover --join "
    "URL`, where URL is the client address of one of them; otherwise restore the newest intact backup with `sudo "
    "backstay recover --from FILE`; on a host without Kubernetes, restore it with `backstay snapshot restore FILE "
    "--data-dir NEW`, where NEW is a new directory",
)

_STOP_FIRST = "to check the files, stop etcd, then run `sudo backstay doctor` again"


def examine(facts: Facts) -> Iterator[Finding]:
    """One finding for all damage of the database, and the findings about the log."""
    stored = facts.stored
    if stored is None:
        return
    remedy = errors.FORMAT_INVALID.next_step if facts.is_of_snapshot else ""
    if stored.problem is not None:
        yield from _not_opened(stored, stored.problem, remedy)
    damage = [finding for finding in stored.findings if finding.severity is Severity.ERROR]
    if damage:
        more = f", and {len(damage) - 1} more" if len(damage) > 1 else ""
        first = damage[0]
        evidence = f"{first.code}: {first.subject}: {first.evidence}{more}"
        yield DATABASE_DAMAGED.at(str(stored.path), evidence, offset=first.offset, remedy=remedy)
    else:  # warnings about a damaged database only follow from the damage; `snapshot verify` lists them
        yield from (
            finding
            for finding in stored.findings
            if finding.code == VALUES_SEALED.code
            or (finding.severity is Severity.WARNING and finding.code != ALARM_INSIDE.code)
        )
    is_expected = (DIRECTORY_NO_MEMBER.code,) if facts.is_new else ()
    yield from (finding for finding in stored.log_findings if finding.code not in is_expected)


def _not_opened(stored: StoredFacts, problem: BackstayError, remedy: str) -> Iterator[Finding]:
    """Report why the database or the log could not be read. `remedy` is the next step for a damaged file.

    Reports nothing if a file does not exist, because other checks report that.
    """
    if problem.kind in (errors.SOURCE_UNREADABLE, errors.DIRECTORY_IN_USE):
        stop = _STOP_FIRST if problem.kind is errors.DIRECTORY_IN_USE else ""
        yield CHECK_NOT_RUN.at("database and log", str(problem), remedy=stop)
    elif problem.kind is not errors.SOURCE_NOT_FOUND:
        yield DATABASE_DAMAGED.at(str(stored.path), str(problem), remedy=remedy)


CHECK = Check("database", "database and log of a member that does not serve", examine)
