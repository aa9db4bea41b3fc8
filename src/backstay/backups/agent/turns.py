"""Coordinate backups between the hosts of one cluster, using the repositories that they share.

* Order: the host whose last backup is oldest gets a head start, so that every host regularly shows that it can take
  one.
* Claim: a host claims a backup before starting it. The others wait, but only for as long as a backup is allowed to
  take.
* Heartbeat: after each due backup, a host records that it is alive and which alerts it has sent.

A host that cannot read or write this coordination data takes the backup anyway, because a duplicate is better than a
missed backup.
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
"""The minimum time for which a host can be offline, for example for an upgrade, without triggering an alert."""


@dataclass(frozen=True, slots=True)
class DueBackup:
    """A backup that is due. `since` is the time when it became due, `after` is the time of the preceding backup, and
    `allowance` is how long the backup may take.
    """

    copy: str
    after: datetime
    since: datetime
    allowance: timedelta


@dataclass(frozen=True, slots=True)
class _Shared:
    """The data that hosts use to coordinate their backups, as read from a repository that they share. `host` is this
    host's label.
    """

    host: str
    own: Heartbeat | None
    others: Mapping[str, Heartbeat]
    has_break: bool


class Turns:
    """Decides which host takes each backup during one scheduled run. For the destinations in `failing`, this host
    normally takes the backup itself, so that it can detect when they work again.
    """

    def __init__(
        self, promised: Promised, copies: Sequence[RepositoryCopy], workers: Workers, failing: Collection[str] = ()
    ) -> None:
        self._promised = promised
        self._copies = {copy.name: copy for copy in copies}
        self._workers = workers
        self._failing = failing
        self._read: dict[str, _Shared | None] = {}

    def read(self, names: Iterable[str]) -> None:
        """Read the heartbeats from the named destinations, at most once per run."""
        self._read |= self._in_each(_read_shared, [name for name in names if name not in self._read])

    def is_shared(self, name: str) -> bool:
        """Check whether other hosts are authorised to write to the destination."""
        return name in self._shared

    def hosts(self, name: str) -> int:
        """Return the number of hosts that take turns backing up to the destination."""
        return 1 + len(self._shared[name].others) if name in self._shared else 1

    def may_skip(self, name: str) -> bool:
        """Check whether this host may skip its backup when another host has taken one.

        It must not skip a destination with which it has an unresolved problem. It must not skip the backup after a
        possible data loss either, because each host then has to protect its own last backup from deletion.
        """
        return name not in self._failing and not (name in self._shared and self._shared[name].has_break)

    def take(self, backups: Sequence[DueBackup], now: datetime, *, may_wait: bool) -> str:
        """Claim the backups that are due in shared destinations, so that other hosts do not take them too. Return an
        empty string if this host should take the backups, or else the name of the host that it should wait for.
        """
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
        """Write this host's heartbeat to the repositories that it shares with other hosts. If `may_join` is false, only
        existing heartbeats are updated.
        """
        sent = tuple(sorted(alerts))

        def put(copy: RepositoryCopy) -> None:
            with copy.opened() as repository:
                heartbeat = Heartbeat(time=now, saved=memory.of(copy.name).own, alerts=sent, rpo=self._promised.rpo)
                TurnNotes(repository, copy.cluster).put_heartbeat(heartbeat, copy.state_of(repository).signing_key())

        self._in_each(put, [name for name, shared in self._shared.items() if may_join or shared.own is not None])

    def alerts_of_others(self, now: datetime) -> frozenset[str]:
        """Return the unresolved alerts that other active hosts have sent."""
        living = (other for other in self._newest_of_others() if abs(now - other.time) <= self._promised.rpo)
        return frozenset(alert for other in living for alert in other.alerts)

    def silent_hosts(self, now: datetime) -> list[Heartbeat] | None:
        """Return the last heartbeat of each host that is considered missing (see `_longest_silence`), or None if this
        run does not have enough information to decide.
        """
        own = [shared.own.time for shared in self._shared.values() if shared.own is not None]
        if not own:
            return [] if self._read and self._read.keys() == self._copies.keys() else None
        # Report another host as missing only if this host has kept sending heartbeats since the other host stopped.
        # Otherwise, all hosts may have been offline together.
        missed = (other for other in self._newest_of_others() if max(own) - other.time > self._promised.interval / 2)
        return [other for other in missed if now - other.time > self._longest_silence(other)]

    def _longest_silence(self, other: Heartbeat) -> timedelta:
        """Return how long another host may go without a heartbeat. Its own RPO is taken into account so that a shorter
        RPO on this host does not cause a false alert.
        """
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
        # Find the other hosts that could take this backup: they were active at the time of the last backup and have not
        # attempted this one yet.
        ready = [
            (other.saved, other.host)
            for other in shared.others.values()
            if other.saved is not None and backup.after - backup.allowance <= other.time < backup.since
        ]
        _, host = min([(shared.own.saved, shared.host), *ready])
        return "" if host == shared.host else host

    def _claim(self, backup: DueBackup, now: datetime) -> str:
        """Claim a due backup for this host, so that the other hosts do not also take it. If another host is already
        taking it, return that host's name. Otherwise, return an empty string.
        """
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
        """Run `work` on the named repositories, and return the results of the calls that succeed within the timeout."""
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
    """Check whether the host that claimed the backup has since finished its run without taking one."""
    last = heartbeats.get(claim.host)
    return last is not None and last.time >= claim.time and (last.saved is None or last.saved < claim.time)
