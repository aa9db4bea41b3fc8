"""The hosts of one cluster take turns, through the repositories that trust several of them.

    order      the host whose own backup is the oldest has a head start, so each host keeps proving that it can make one
    claim      a host claims a backup before it begins; the others wait, but only for as long as a backup may take
    heartbeat  after each due backup, a host notes that it is alive, and which alerts it has sent

In doubt, two backups are better than none: a host that cannot read or write these notes makes its backup.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.backups.agent.journal import RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.runtime.workers import Workers
from backstay.telemetry.log import describe_failure
lazy from backstay.backups.agent.repository_destination import RepositoryCopy
lazy from backstay.history.repository_holds import break_findings
lazy from backstay.repository.notes.turns import Claim, Heartbeat, TurnNotes

_log = logging.getLogger(__name__)
_SHORTEST_SILENCE = timedelta(hours=1)
"""A host may be off for this long without an alert, for example to be upgraded."""


@dataclass(frozen=True, slots=True)
class DueBackup:
    """A backup that is due `since` a time, and follows the one of the time `after`. It may take as long as `allowance`."""

    copy: str
    after: datetime
    since: datetime
    allowance: timedelta


@dataclass(frozen=True, slots=True)
class _Shared:
    """What this `host` has read in a repository that trusts other hosts too."""

    host: str
    own: Heartbeat | None
    others: Mapping[str, Heartbeat]
    has_break: bool


class Turns:
    """The turns of one run. In the `troubled` copies, this host makes each backup itself, to see the end of its trouble."""

    def __init__(
        self, promised: Promised, copies: Sequence[RepositoryCopy], workers: Workers, failing: Collection[str] = ()
    ) -> None:
        self._promised = promised
        self._copies = {copy.name: copy for copy in copies}
        self._workers = workers
        self._failing = failing
        self._read: dict[str, _Shared | None] = {}

    def read(self, names: Iterable[str]) -> None:
        """Read the heartbeats in these copies, once in each run."""
        self._read |= self._in_each(_read_shared, [name for name in names if name not in self._read])

    def is_shared(self, name: str) -> bool:
        """Whether other hosts may write to this copy."""
        return name in self._shared

    def hosts(self, name: str) -> int:
        """How many hosts take turns in this copy."""
        return 1 + len(self._shared[name].others) if name in self._shared else 1

    def may_skip(self, name: str) -> bool:
        """Whether another host's backup can replace this host's. After a break, each host must hold its own last backup."""
        return name not in self._failing and not (name in self._shared and self._shared[name].has_break)

    def take(self, backups: Sequence[DueBackup], now: datetime, *, may_wait: bool) -> str:
        """Claim these backups in shared copies. Returns the host for which this one has to wait instead, if any."""
        first, *others = backups
        if may_wait and (host := self._host_with_head_start(first, now)):
            return host
        host = self._claim(first, now)
        if host and may_wait:
            return host
        for backup in others:
            self._claim(backup, now)
        return ""

    def put_heartbeats(self, memory: RunMemory, alerts: Iterable[str], now: datetime, *, may_join: bool) -> None:
        """Tell the other hosts about this run. Without `may_join`, only if they already expect this host."""
        sent = tuple(sorted(alerts))

        def put(copy: RepositoryCopy) -> None:
            with copy.opened() as repository:
                heartbeat = Heartbeat(time=now, saved=memory.of(copy.name).own, alerts=sent, rpo=self._promised.rpo)
                TurnNotes(repository, copy.cluster).put_heartbeat(heartbeat, copy.state_of(repository).signing_key())

        self._in_each(put, [name for name, shared in self._shared.items() if may_join or shared.own is not None])

    def alerts_of_others(self, now: datetime) -> frozenset[str]:
        """The alerts that living hosts have sent, and not ended."""
        living = (other for other in self._newest_of_others() if abs(now - other.time) <= self._promised.rpo)
        return frozenset(alert for other in living for alert in other.alerts)

    def silent_hosts(self, now: datetime) -> list[Heartbeat] | None:
        """The last heartbeats of the hosts that have missed two backups. None if this run cannot tell."""
        own = [shared.own.time for shared in self._shared.values() if shared.own is not None]
        if not own:
            return [] if self._read and self._read.keys() == self._copies.keys() else None
        # Only a host that was there can miss another one: all of them may have been off.
        missed = (other for other in self._newest_of_others() if max(own) - other.time > self._promised.interval / 2)
        return [other for other in missed if now - other.time > self._longest_silence(other)]

    def _longest_silence(self, other: Heartbeat) -> timedelta:
        """A host is judged by the schedule that it had, so that a shorter one on this host does not make it silent."""
        rpo = max(self._promised.rpo, other.rpo or self._promised.rpo)
        return max(rpo * 1.5, _SHORTEST_SILENCE)

    @property
    def _shared(self) -> Mapping[str, _Shared]:
        return {name: shared for name, shared in self._read.items() if shared is not None}

    def _newest_of_others(self) -> Iterable[Heartbeat]:
        every = (other for shared in self._shared.values() for other in shared.others.values())
        return {other.host: other for other in sorted(every, key=lambda other: other.time)}.values()

    def _host_with_head_start(self, backup: DueBackup, now: datetime) -> str:
        shared = self._shared[backup.copy]
        if shared.own is None or shared.own.saved is None or now >= backup.since + backup.allowance / 3:
            return ""
        # Those that were there at the last backup, and have not yet tried this one.
        ready = [
            (other.saved, other.host)
            for other in shared.others.values()
            if other.saved is not None and backup.after - backup.allowance <= other.time < backup.since
        ]
        _, host = min([(shared.own.saved, shared.host), *ready])
        return "" if host == shared.host else host

    def _claim(self, backup: DueBackup, now: datetime) -> str:
        """Returns the other host that works on this backup, if any."""
        shared = self._shared[backup.copy]

        def claim(copy: RepositoryCopy) -> str:
            with copy.opened() as repository:
                state = copy.state_of(repository)
                notes = TurnNotes(repository, copy.cluster)
                for number in range(self.hosts(copy.name)):
                    earlier = notes.claim(state.lineage(copy.cluster), backup.after, number, now, state.signing_key())
                    if earlier is None or earlier.host == shared.host:
                        break
                    if abs(now - earlier.time) < backup.allowance and not _has_failed(earlier, shared.others):
                        return earlier.host
            return ""

        return self._in_each(claim, [backup.copy]).get(backup.copy, "")

    def _in_each[Result](self, work: Callable[[RepositoryCopy], Result], names: Iterable[str]) -> dict[str, Result]:
        """The results of those repositories that answer in time."""
        jobs = {name: partial(work, self._copies[name]) for name in names if name in self._copies}
        results: dict[str, Result] = {}
        if not jobs:
            return results
        for name, result in self._workers.work(jobs, self._promised.reach.total_seconds()).items():
            if isinstance(result, errors.BackstayError):
                _log.info("cannot coordinate with other hosts in %s: %s", name, describe_failure(result))
            else:
                results[name] = result
        return results


def _read_shared(copy: RepositoryCopy) -> _Shared | None:
    with copy.opened() as repository:
        if sum(writer.revoked is None for writer in repository.trust.writers) < 2:
            return None
        writer = repository.trust.writer(copy.state_of(repository).signing_key().public)
        if writer is None or writer.revoked is not None:
            return None
        others = dict(TurnNotes(repository, copy.cluster).read_heartbeats())
        own = others.pop(writer.label, None)
        has_break = bool([*break_findings(repository, copy.name, copy.cluster)])
        return _Shared(host=writer.label, own=own, others=others, has_break=has_break)


def _has_failed(claim: Claim, heartbeats: Mapping[str, Heartbeat]) -> bool:
    """Whether the run that made `claim` has ended without a backup."""
    last = heartbeats.get(claim.host)
    return last is not None and last.time >= claim.time and (last.saved is None or last.saved < claim.time)
