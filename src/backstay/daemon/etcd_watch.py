"""Looks at etcd after the backups of a run, about every five minutes, and sends the alert that is due.

It holds no lock, has a deadline, and raises nothing, so that no backup waits for it or fails because of it.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alerts import ETCD, read_etcd_health
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.problems import Problem, Trouble
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.durable import LocalDisk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding, catalogue
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.clock import Clock
from backstay.runtime.workers import ThreadedWorkers

_log = logging.getLogger(__name__)

INTERVAL = timedelta(minutes=4, seconds=30)
"""A little less than five minutes, so that a timer with that period never comes too early."""
SHORT_INTERVAL = timedelta(seconds=45)
DEADLINE_SECONDS = 30.0
HASHES_SHOW = (timedelta(minutes=10), timedelta(minutes=20))
"""After a backup, Kubernetes takes up to 10 minutes to compact its newest write, and 5 more until the hashes can be compared."""

_UNSAVED_SECONDS = 3600


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdWatch:
    """`root` is that of the host. `alerts` are its own, because an unsent one must not change the exit status of the run."""

    cluster: Cluster
    reach: Callable[[], ConnectionOptions]
    state: Path
    root: Path
    alerts: Alerts
    clock: Clock

    def keep(self, *, at_once: bool, is_outage_told: bool, last_backup: datetime | None) -> None:
        """Look if it is time. `is_outage_told`: a failed backup has already said that etcd cannot be read."""
        last = read_etcd_health(self.state, self.cluster.name)
        told = last.problems if last is not None else ()
        is_in_trouble = last is not None and (bool(told) or last.has_outage)
        has_compared_members = StateDirectory(self.state).hashes.exists()
        backup_age = self.clock.now() - last_backup if last_backup is not None and has_compared_members else None
        interval = interval_of_looks(is_in_trouble=is_in_trouble, backup_age=backup_age)
        if not self.cluster.watch:
            self.alerts.tell(ETCD, Trouble() if told else None)
        elif at_once or last is None or not timedelta() <= self.clock.now() - last.checked < interval:
            (found,) = (
                ThreadedWorkers().work({"watch": lambda: self._look(told, is_outage_told)}, DEADLINE_SECONDS).values()
            )
            if isinstance(found, errors.BackstayError):
                _log.info("etcd could not be examined: %s", found)
                self.alerts.tell(ETCD, _after_failed_look(found, last))
            elif found is not None:
                self.alerts.tell(ETCD, found)

    def _look(self, told: tuple[Problem, ...], is_outage_told: bool) -> Trouble | None:
        # Most runs have nothing to do, and doctor is slow to import.
        from backstay.doctor.probes.watch import compare_members, gather_for_watch
        from backstay.doctor.subjects.process import CREDENTIALS_REFUSED
        from backstay.doctor.subjects.quorum import MEMBER_UNREACHABLE
        from backstay.doctor.vitals.history import read_history
        from backstay.doctor.watch import judge
        from backstay.host import LocalHost
        from backstay.text.typed_json import to_json

        paths = StateDirectory(self.state).cluster(self.cluster.name)
        history = read_history(paths.etcd_history)
        facts = gather_for_watch(self.reach(), history.samples, LocalHost(self.root), self.clock)
        hashes = compare_members(facts, self.state, self.clock)
        outcome = judge(replace(facts, accepted_codes=self.cluster.accept_warnings), history, hashes)
        try:
            rewrite(LocalDisk(), paths.etcd_history, json.dumps(to_json(outcome.history)).encode(), mode=0o600)
        except errors.BackstayError:
            if not self._take_hourly_turn(paths.unsaved_etcd_history):
                return None
        of_outage = {MEMBER_UNREACHABLE.code, CREDENTIALS_REFUSED.code}
        left_out = of_outage - {problem.code for problem in told} if is_outage_told else set()
        due = (problem for problem in _problems_of(outcome.findings) if problem.code not in left_out)
        trouble = Trouble.of((*due, *(problem for problem in told if problem.code in outcome.undecided)))
        seen = _problems_of((*outcome.findings, *outcome.pending))
        return replace(trouble, pending=tuple(problem for problem in seen if problem.code not in trouble.codes))

    def _take_hourly_turn(self, mark: Path) -> bool:
        """On a full disk, no run can note that the alert was sent, so each would repeat it. An empty file needs no space."""
        with contextlib.suppress(OSError):
            if mark.exists() and abs(self.clock.now().timestamp() - mark.stat().st_mtime) < _UNSAVED_SECONDS:
                return False
            mark.touch()
        return True


def interval_of_looks(*, is_in_trouble: bool, backup_age: timedelta | None) -> timedelta:
    """The time between two looks. `backup_age` is that of the last backup, if the cluster has members to compare.

    With the usual interval, a timer of two minutes looks every six, and may miss the compaction that covers this backup.
    """
    earliest, latest = HASHES_SHOW
    awaits_hashes = backup_age is not None and earliest <= backup_age < latest
    return SHORT_INTERVAL if is_in_trouble or awaits_hashes else INTERVAL


def _after_failed_look(error: errors.BackstayError, last: EtcdHealth | None) -> Trouble:
    """The `last` look must not pass for the present state. An etcd that is too slow for two looks in a row deserves an alert."""
    is_late = isinstance(error, errors.CopyLate)
    why = f"it took over {DEADLINE_SECONDS:g} seconds" if is_late else str(error)
    failure = Problem(code="checks-unfinished", evidence=f"etcd could not be examined: {why}")
    if last is None:
        return Trouble(pending=(failure,))
    if is_late and failure in last.seen:
        return Trouble.of((*last.problems, failure))
    return Trouble(last.problems, pending=(failure,))


def _problems_of(findings: Sequence[Finding]) -> Iterator[Problem]:
    """One problem for all findings of a kind: the certificates of a host usually end on the same day."""
    for code in dict.fromkeys(finding.code for finding in findings):
        first, *others = (finding for finding in findings if finding.code == code)
        more = f"; and {len(others)} more" if others else ""
        evidence = f"{catalogue()[code].headline} ({first.sentence}{more})"
        yield Problem(code=code, evidence=evidence, remedy=first.remedy)
