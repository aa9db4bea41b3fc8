"""Check etcd's health after a run's backups and send any alert. The check normally runs every five minutes, and
whenever etcd is not accepting requests.

It does not hold a lock, has a deadline and does not raise errors, so it cannot delay a backup or cause one to fail.
"""

import contextlib
import json
import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alerts import ETCD, read_etcd_health
from backstay.backups.agent.etcd_health import ABSENCES, TIMED_OUT, UNREACHABLE, EtcdHealth
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.durable import LocalDisk
from backstay.durable.notes import write_note
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions
from backstay.jobs.backup.etcd_answer import EtcdAnswer
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.workers import ThreadedWorkers
lazy from backstay.backups.agent.backup_times import backup_times
lazy from backstay.doctor.accepted_warnings import acceptable
lazy from backstay.doctor.probes.watch import compare_members, gather_for_watch, marked_facts
lazy from backstay.doctor.subjects.quorum import TIMEOUT
lazy from backstay.doctor.vitals.history import read_history
lazy from backstay.doctor.watch import judge
lazy from backstay.findings.catalogue import catalogue
lazy from backstay.findings.doctor_host import CREDENTIALS_REFUSED
lazy from backstay.host import LocalHost
lazy from backstay.text.typed_json import to_json

_log = logging.getLogger(__name__)

INTERVAL = timedelta(minutes=4, seconds=30)
"""The normal interval between health checks. It is just under five minutes so that a five-minute timer always finds a
check due.
"""
SHORT_INTERVAL = timedelta(seconds=45)
DEADLINE_SECONDS = 30.0
HASHES_SHOW = (timedelta(minutes=10), timedelta(minutes=20))
"""The range of backup ages at which the members' hashes are expected to become comparable. Kubernetes takes up to 10
minutes to compact etcd's history up to the last write in the backup, and the hashes can take another 5 minutes to
become comparable.
"""
_WITHOUT_CAUSE = (*ABSENCES, "etcd-unstable", "etcd-crashes", "process-starved", "slow-disk", "slow-network")
_MOST_FACTS = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdWatch:
    """The periodic etcd health check. `root` is the host's root directory.

    The check has its own alert sender (`alerts`) instead of sharing the run's, so that a failed delivery does not
    affect the run's exit status.
    """

    cluster: Cluster
    reach: Callable[[], ConnectionOptions]
    state: Path
    root: Path
    alerts: Alerts
    clock: Clock

    def keep(self, answer: EtcdAnswer, *, at_once: bool, is_outage_alerted: bool, last_backup: datetime | None) -> None:
        """Check etcd's health if a check is due or if this run's probe result (`answer`) indicates a problem.

        `is_outage_alerted` is true if a failed backup has already reported that etcd is unreachable.
        """
        last = read_etcd_health(self.state, self.cluster.name)
        had_outage = last is not None and last.has_outage
        reported = last.problems if last is not None else ()
        if not self.cluster.watch:
            silence = () if answer.serves_here else (_silence(answer),)
            problem_set = ProblemSet(pending=silence, is_switched_off=True)
            self.alerts.send(ETCD, problem_set if reported or silence or had_outage else None)
        elif at_once or had_outage or not answer.is_intact or self._is_time(last, last_backup):
            check = partial(self._check, reported, answer, is_outage_alerted)
            (found,) = ThreadedWorkers().work({"watch": check}, DEADLINE_SECONDS).values()
            if isinstance(found, errors.BackstayError):
                _log.info("the etcd health check could not be completed: %s", found)
                found = _after_failed_check(found, last)
            self.alerts.send(ETCD, with_answer(found, answer, reported, is_outage_alerted=is_outage_alerted))

    def _is_time(self, last: EtcdHealth | None, last_backup: datetime | None) -> bool:
        if last is None:
            return True
        has_compared_members = file_status.exists(StateDirectory(self.state).hashes)
        backup_age = self.clock.now() - last_backup if last_backup is not None and has_compared_members else None
        interval = check_interval(has_open_problem=bool(last.problems), backup_age=backup_age)
        return not timedelta() <= self.clock.now() - last.checked < interval

    def _check(self, reported: tuple[Problem, ...], answer: EtcdAnswer, is_outage_alerted: bool) -> ProblemSet:
        paths = StateDirectory(self.state).cluster(self.cluster.name)
        history = read_history(paths.etcd_history)
        host = LocalHost(self.root)
        facts = gather_for_watch(
            self.reach(), history.samples, host, self.clock, backup_times(self.state, self.cluster.name)
        )
        hashes = compare_members(facts, self.state, self.clock)
        outcome = judge(replace(facts, accepted_codes=self.cluster.accept_warnings), history, hashes)
        with contextlib.suppress(errors.BackstayError):
            write_note(LocalDisk(), paths.etcd_history, json.dumps(to_json(outcome.history)).encode())
        cells = marked_facts(facts, host) if outcome.findings or outcome.pending else []
        marked = [(f"{cell.row} of {cell.member}", cell.text) for cell in cells]
        of_outage = {UNREACHABLE, CREDENTIALS_REFUSED.code}
        left_out = of_outage - {problem.code for problem in reported} if is_outage_alerted else set()
        seen = list(_problems_of((*outcome.findings, *outcome.pending), marked))
        due = {finding.code for finding in outcome.findings} - left_out
        kept = {problem.code for problem in reported} & outcome.undecided
        present = {problem.code: problem for problem in (*reported, *seen)}
        problem_set = ProblemSet.of(present[code] for code in due | kept)
        return replace(
            problem_set,
            pending=tuple(problem for problem in seen if problem.code not in problem_set.codes),
            is_switched_off=any(problem.code in acceptable(self.cluster.accept_warnings) for problem in reported),
        )


def with_answer(
    problem_set: ProblemSet, answer: EtcdAnswer, reported: Sequence[Problem], *, is_outage_alerted: bool
) -> ProblemSet:
    """Add the result of this run's etcd probe to `problem_set`, even if the health check failed.

    An outage normally triggers an alert only after it has persisted. If it coincides with a problem that has not been
    reported before, the alert is sent immediately, because that problem may be the cause. `is_outage_alerted` prevents
    a second alert about the same outage.
    """
    if answer.serves_here or any(problem.code in ABSENCES for problem in problem_set.problems):
        return problem_set
    absences = [problem for problem in problem_set.pending if problem.code in ABSENCES]
    others = tuple(problem for problem in problem_set.pending if problem not in absences)
    if not absences and (answer.is_outage or not others):
        absences = [_silence(answer)]
    has_news = not {problem.code for problem in reported}.issuperset(problem_set.codes)
    if (answer.is_lasting_outage or (answer.is_outage and has_news)) and not is_outage_alerted:
        return replace(ProblemSet.of((*problem_set.problems, *absences)), pending=others)
    return replace(problem_set, pending=(*absences, *others))


def _silence(answer: EtcdAnswer) -> Problem:
    what = "All etcd members are unavailable" if answer.is_outage else "etcd is not accepting requests from this host"
    if answer.has_timed_out:
        what = TIMED_OUT
    return Problem(code=UNREACHABLE, evidence=f"{what} ({answer.evidence})")


def check_interval(*, has_open_problem: bool, backup_age: timedelta | None) -> timedelta:
    """Return the interval between etcd health checks. `backup_age` is the age of the latest backup, or None if there
    are no members to compare.

    Checks are more frequent while a problem is open. They are also more frequent for a period after each backup,
    because the members' hashes become comparable when Kubernetes compacts the backed-up revisions. At the normal
    interval, a timer that fires every two minutes would run a check only every six minutes and could miss that
    compaction.
    """
    earliest, latest = HASHES_SHOW
    awaits_hashes = backup_age is not None and earliest <= backup_age < latest
    return SHORT_INTERVAL if has_open_problem or awaits_hashes else INTERVAL


def _after_failed_check(error: errors.BackstayError, last: EtcdHealth | None) -> ProblemSet:
    """Return the problems to report when a health check could not be completed. The failure itself is included, so that
    the previous check's result is not mistaken for the current state. Two consecutive timeouts trigger an alert.
    """
    is_late = isinstance(error, errors.CopyLate)
    why = f"it timed out after {DEADLINE_SECONDS:g} seconds" if is_late else str(error)
    failure = Problem(code="checks-unfinished", evidence=f"the etcd health check could not be completed: {why}")
    if last is None:
        return ProblemSet(pending=(failure,))
    if is_late and failure in last.seen:
        return ProblemSet.of((*last.problems, failure))
    return ProblemSet(last.problems, pending=(failure,))


def _problems_of(findings: Sequence[Finding], marked: Sequence[tuple[str, str]]) -> Iterator[Problem]:
    """Yield one problem per finding code. Findings with the same code are combined because they often occur together.
    For example, a host's certificates usually expire on the same day.

    If a finding does not identify a cause, the unusual readings that `doctor` highlighted are added to it as details.
    `marked` contains these readings as (location, text) pairs.
    """
    for code in dict.fromkeys(finding.code for finding in findings):
        first, *others = (finding for finding in findings if finding.code == code)
        more = f"; and {len(others)} more" if others else ""
        is_timeout = code == UNREACHABLE and all(one.evidence.startswith(TIMEOUT) for one in (first, *others))
        evidence = f"{TIMED_OUT if is_timeout else catalogue()[code].headline} ({first.sentence}{more})"
        unreported = [f"{place}: {text}" for place, text in marked if text.strip('"') not in evidence]
        if code in _WITHOUT_CAUSE and unreported:
            evidence += f". Diagnostic details: {'. '.join(unreported[:_MOST_FACTS])}"
        yield Problem(code=code, evidence=evidence, remedy=first.remedy)
