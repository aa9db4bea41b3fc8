"""What a report makes of a record."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from backstay.backups.agent.report import Report, make_report
from backstay.backups.agent.report_summary import incidents_text, objectives
from backstay.backups.agent.status import judge
from backstay.jobs.status.repository import unconfigured_copy
from backstay.repository.record.entries import Entry, Kind, Promise, RecordedProblem, RepositoryRpo
from backstay.repository.record.segments import Record
from tests.support.backups.copy_states import sample_state

BEGIN, DAY, RPO = datetime(2026, 9, 1, 2, tzinfo=UTC), timedelta(days=1), timedelta(hours=25)
PROMISE = Promise(
    rpo=RPO,
    rto=timedelta(minutes=15),
    retention="7d",
    repositories=(RepositoryRpo("near", RPO), RepositoryRpo("far", RPO)),
)
ALL = range(10)


def entry(kind: Kind, day: float, result: str = "ok") -> Entry:
    return Entry(kind=kind, time=BEGIN + day * DAY, host="cp1", result=result)


def nights(days: Iterable[int]) -> list[Entry]:
    times = [BEGIN + day * DAY for day in days]
    backups = (
        Entry(kind=Kind.BACKUP, time=time, previous=before) for before, time in zip([None, *times], times, strict=False)
    )
    return [replace(entry(Kind.VERDICT, 0), promise=PROMISE), *backups]


def report_of(near: list[Entry], far: list[Entry] | None = None, *, since: float = 0) -> Report:
    """At noon of day 9."""
    records = {"near": near, "far": near if far is None else far}
    newest = {name: max(own.time for own in entries if own.kind is Kind.BACKUP) for name, entries in records.items()}
    copies = [unconfigured_copy(name, sample_state("", time, None, None)) for name, time in newest.items()]
    status = judge("prod", None, copies, BEGIN + 9.4 * DAY)
    return make_report(status, {name: Record(tuple(own)) for name, own in records.items()}, BEGIN + since * DAY)


def events(report: Report) -> list[tuple[str, float, float]]:
    return [(event.kind.value, (event.begin - BEGIN) / DAY, (event.end - BEGIN) / DAY) for event in report.events]


def outcomes(report: Report) -> list[str]:
    return [objective.outcome.value for objective in objectives(report)]


def test_only_what_the_record_proves_is_called_kept() -> None:
    report = report_of(nights(ALL))
    assert (events(report), outcomes(report)) == ([], ["kept", "unknown", "kept", "kept"])


def test_an_outage_is_one_gap_with_its_failed_attempts() -> None:
    failed = [entry(Kind.BACKUP, day, "endpoint-unreachable") for day in (4, 5)]
    report = report_of([*nights((0, 1, 2, 3, 6, 7, 8, 9)), *failed])
    assert events(report) == [("gap", 3, 6)]
    assert (report.events[0].count, report.events[0].results) == (2, ("endpoint-unreachable",))
    assert outcomes(report)[0] == "missed"


def test_an_outage_that_lasts_is_a_gap_up_to_now() -> None:
    assert events(report_of(nights(range(5)))) == [("gap", 4, 9.4)]


def test_the_time_before_the_record_is_unknown() -> None:
    report = report_of(nights(ALL), since=-5)
    assert (events(report), outcomes(report)[0]) == ([("unknown", -5, 0)], "partly unknown")


def test_backups_that_an_earlier_release_has_made_are_unknown_and_no_gap() -> None:
    recorded = [own for own in nights(ALL) if not 3 < (own.time - BEGIN) / DAY < 7]
    assert events(report_of(recorded)) == [("unknown", 3, 6)]


def test_a_gap_in_one_repository_misses_the_copies_and_not_the_rpo() -> None:
    report = report_of(nights(ALL), nights((0, 1, 2, 5, 6, 7, 8, 9)))
    assert (events(report), report.events[0].repositories) == ([("repository-gap", 2, 5)], ("far",))
    assert (outcomes(report)[0], outcomes(report)[2]) == ("kept", "missed")


def test_a_repository_without_a_record_is_not_called_kept() -> None:
    assert outcomes(report_of(nights(ALL), nights((8, 9))))[2] == "partly unknown"


def test_each_time_is_judged_by_the_promise_of_that_time() -> None:
    weekly = replace(PROMISE, rpo=7 * DAY, repositories=(("near", 7 * DAY), ("far", 7 * DAY)))
    report = report_of([*nights((0, 3, 4, 9)), replace(entry(Kind.VERDICT, 4), promise=weekly)])
    assert events(report) == [("gap", 0, 3), ("new-promise", 4, 4)]


def test_an_event_in_two_repositories_is_listed_once() -> None:
    incidents = [
        entry(Kind.DRILL, 1, "drill-failed"),
        entry(Kind.DRILL, 2),
        entry(Kind.BREAK, 3, "keys were lost"),
        replace(entry(Kind.RECOVERY, 4), milliseconds=60_000),
        replace(entry(Kind.RECOVERY, 4.001), subject="member"),
        replace(entry(Kind.VERDICT, 5), troubles=(RecordedProblem(code="deletion-overdue", repository="far"),)),
        entry(Kind.VERDICT, 7),
    ]
    report = report_of([*nights(ALL), *incidents])
    assert events(report) == [("failed-drill", 1, 1), ("break", 3, 3), ("recovery", 4, 4), ("trouble", 5, 7)]
    assert incidents_text(report) == "1 data loss incident, 1 recovery, 1 failed drill, 1 other problem"
    assert outcomes(report) == ["kept", "missed", "kept", "missed"]


def test_a_recovery_that_discards_more_than_the_rpo_has_missed_it() -> None:
    def after(discarded: timedelta) -> Report:
        recovery = entry(Kind.RECOVERY, 5.5)
        restored = replace(recovery, subject="8e9e", restored=recovery.time - discarded, last_discarded=recovery.time)
        return report_of([*nights(ALL), recovery, restored])

    kept, missed = (objectives(after(timedelta(hours=hours)))[0] for hours in (3, 27))
    assert (kept.outcome.value, missed.outcome.value) == ("kept", "missed")
    assert "27 h" in missed.happened


def test_a_backup_that_is_written_off_has_missed_the_retention() -> None:
    lost = replace(entry(Kind.DELETION, 5, "written-off"), subject="5d1c-2")
    report = report_of([*nights(ALL), lost, replace(entry(Kind.DELETION, 7), subject="5d1c-2")], nights(ALL))
    assert (incidents_text(report), objectives(report)[3].outcome.value) == ("1 lost backup", "missed")
    assert not report.succeeded(Kind.DELETION)


def test_the_headline_counts_all_gaps_as_one_number() -> None:
    assert (
        incidents_text(report_of(nights([0, 1, 3, 4, 5, 6, 7, 8, 9]), nights([0, 1, 3, 4, 5, 7, 8, 9])))
        == "1 RPO violation, 1 backup gap in one repository"
    )
