"""The rule that chooses the best source: the latest state of this host's cluster.

1. A source is left out if it is damaged, empty, of another cluster, or was given up by a recovery or a rollback.
2. The member's own directory leads. If it is left out, the newest source leads.
3. Another source takes the lead if it continues the leader; or if it is a later state of the same cluster after a restore; or if
   the leader is a nearly empty cluster that has started since.

A higher revision only makes a source worth reading. Most sources are never read, so they need neither a download nor a key.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, suggest
from backstay.recover.bootstrap.old_cluster import FRESH_SHARE
from backstay.recover.sources import history
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.earlier_recoveries import Period
from backstay.recover.sources.member import LocalMember
from backstay.recover.sources.reader import LOCKED, Reader, Reading, caught

FEW_OBJECTS = 100
"""A leader with fewer objects may be a new cluster into which somebody has written, so all sources are compared with it."""
MOST_RIVALS = 3
LARGE_BYTES = 32 << 20
"""The search ends after `MOST_RIVALS` large sources of other histories have lost against the leader, because reading takes time."""
MOST_COMPARED = 50
SETTLED = timedelta(days=7)
"""If people have filled a new cluster and kept it for this long, they have given up the cluster before it."""

EMPTY = "it is an empty cluster, which etcd has created on an empty disk"
NEARLY_EMPTY = "it is a new cluster with few objects, which etcd has created on an empty disk"
NEEDS_KEY = "not checked, because it needs a key"
_MOST_NAMED = 5
_LAG = timedelta(minutes=1)
"""An archive or a backup may be this much later than the last write in the log, and still have nothing more."""


@dataclass(slots=True)
class Ranking:
    """Ranks the candidates of `reader`."""

    reader: Reader
    member: LocalMember
    given_up: Sequence[Period] = ()
    among: Sequence[Candidate] = ()
    """If not empty, only these candidates are ranked."""
    left_out: dict[Candidate, str] = field(default_factory=dict)
    """The reason for each source that cannot be chosen."""

    @property
    def _candidates(self) -> list[Candidate]:
        return [candidate for candidate in self.reader.candidates if not self.among or candidate in self.among]

    def best(self) -> Reading:
        """The best source, verified.

        Raises `SOURCE_NOT_FOUND`, `SOURCE_UNCLEAR`, and the error of a source that needs a key if that source may be the best.
        """
        candidates = self._candidates
        own_first = sorted(candidates, key=self.is_own, reverse=True)
        leader = next(filter(self._is_sound, filter(None, map(self._usable, own_first))), None)
        if leader is None:
            raise self._missing_key(None) or self._nothing_found()
        compared = rivals = 0
        for candidate in candidates:
            if compared >= MOST_COMPARED or rivals >= MOST_RIVALS:
                break
            is_wanted = _is_worth_reading(candidate, leader) or self._is_untimed(leader)
            other = self._usable(candidate) if is_wanted and candidate is not leader.candidate else None
            if other is None:
                continue
            compared += 1
            if caught(partial(leader.continues, other)) is not False:
                continue
            if self._outranks(other, leader) and self._is_sound(other):
                leader = other
            elif other.store.file_size > LARGE_BYTES:
                rivals += 1
        if (problem := self._missing_key(leader)) is not None:
            raise problem
        return leader

    def is_own(self, candidate: Candidate) -> bool:
        """Whether `candidate` is the data directory of this host's member."""
        return candidate.files is not None and candidate.files == self.member.files

    def why_left_out(self, candidate: Candidate) -> str:
        """Why `candidate` cannot be chosen; "" if it can, or if it was not read."""
        known = self.reader.known(candidate)
        if known is not None or candidate.problem or self._why_given_up(candidate):
            self._usable(candidate)
        return self.left_out.get(candidate, "")

    def _usable(self, candidate: Candidate) -> Reading | None:
        if candidate in self.left_out:
            return None
        reason = candidate.problem or self._why_given_up(candidate)
        if not reason:
            reading = self.reader.attempt(candidate)
            verdict = caught(partial(self._why_unfit, reading)) if isinstance(reading, Reading) else reading
            if not verdict and isinstance(reading, Reading):
                return reading
            reason = NEEDS_KEY if isinstance(verdict, LOCKED) else str(verdict)
        self.left_out[candidate] = reason
        return None

    def _why_given_up(self, candidate: Candidate) -> str:
        time = None if self.is_own(candidate) else candidate.time
        return next((why for begin, end, why in self.given_up if time is not None and begin < time < end), "")

    def _why_unfit(self, reading: Reading) -> str:
        if reading.is_empty():
            return EMPTY
        return "" if self.is_own(reading.candidate) else self.member.why_foreign(reading.store)

    def _is_sound(self, reading: Reading) -> bool:
        verified = caught(partial(self.reader.verify, reading))
        if isinstance(verified, BackstayError):
            self.left_out[reading.candidate] = str(verified)
        return verified is reading

    def _outranks(self, other: Reading, leader: Reading) -> bool:
        if caught(partial(other.continues, leader)) is True:
            return True
        is_later = _is_later(other.time, leader.time)
        if caught(partial(history.share_history, leader.store, other.store)) is not False:
            if not self.is_own(leader.candidate) and (self._is_untimed(leader) or self._is_untimed(other)):
                return caught(lambda: history.last_written(other.store) > history.last_written(leader.store)) is True
            return is_later and other.candidate.is_dated
        if _is_much_smaller(other, leader):
            self.left_out[other.candidate] = "it belongs to another cluster of this host, which has far fewer objects"
            return False
        # The time of a file may be that of a copy, so it does not count against data that the leader lacks almost completely.
        is_timed = other.candidate.is_dated or leader.objects >= FRESH_SHARE * other.objects
        is_beside = is_timed and (is_later or self._predates(leader, other))
        if is_beside or other.time is None or self.member.is_older_than_cluster(other.time):
            self.left_out[other.candidate] = "it belongs to another cluster, which had the same addresses"
            return False
        if _is_much_smaller(leader, other):
            self.left_out[leader.candidate] = NEARLY_EMPTY
            return True
        if leader.time is not None and leader.time - other.time < SETTLED:
            raise _unclear(leader, other)
        self.left_out[other.candidate] = "it belongs to an earlier cluster of this host"
        return False

    def _is_untimed(self, reading: Reading) -> bool:
        """Whether `reading` is a restore that was never used. Its files are new, and its revision high, but its data may be old."""
        is_timed = self.is_own(reading.candidate) or reading.candidate.is_dated
        return not is_timed and caught(partial(history.is_unused_restore, reading.store)) is True

    def _predates(self, leader: Reading, other: Reading) -> bool:
        """Whether the cluster of `leader` existed before `other` was saved. Then it has not started in the place of `other`."""
        older = [found for found in self._candidates if _is_later(other.time, found.time)][:MOST_RIVALS]
        readings = filter(None, [leader.base, *map(self._usable, older)])
        return any(
            _is_later(other.time, found.time) and caught(partial(leader.continues, found)) is True for found in readings
        )

    def _missing_key(self, leader: Reading | None) -> BackstayError | None:
        """The error of the newest source that needs a key and may be better than `leader`."""
        for candidate in self._candidates:
            problem = self.reader.known(candidate)
            if isinstance(problem, LOCKED) and (leader is None or self._may_be_better(candidate, leader)):
                instead = f"; or, to recover older data without a key, run `{command_for(leader)}`" if leader else ""
                return problem.kind.error(
                    f"the best source to recover from is {candidate.name}, but backstay needs a key to decrypt it",
                    where=problem.where,
                    why=problem.why or problem.what,
                    next_step=problem.next_step + instead,
                )
        return None

    def _may_be_better(self, locked: Candidate, leader: Reading) -> bool:
        is_later = _is_later(locked.time, leader.time)
        if locked.revision is None:
            lag = timedelta() if leader.why_incomplete else _LAG
            return locked.time is not None and _is_later(locked.time - lag, leader.time)
        is_too_old = locked.time is not None and self.member.is_older_than_cluster(locked.time)
        may_be_new = leader.objects < FEW_OBJECTS and not is_too_old
        return locked.revision > leader.revision and (is_later or may_be_new)

    def _nothing_found(self) -> BackstayError:
        reasons = [f"{candidate.name}: {reason}" for candidate, reason in self.left_out.items()]
        more = [f"and {len(reasons) - _MOST_NAMED} more"] if len(reasons) > _MOST_NAMED else []
        return errors.SOURCE_NOT_FOUND.error(
            "this host has no usable data to recover from",
            why="\n".join([*reasons[:_MOST_NAMED], *more])
            or "there is no data directory, no repository in backstay.toml, and no snapshot in the usual directories",
            next_step="specify a snapshot file or a repository: `sudo backstay recover --from SOURCE`; if other hosts have "
            "members with data, `sudo backstay doctor` shows whether this host can join them",
        )


def command_for(reading: Reading) -> Command:
    """The command that recovers from exactly this source."""
    return suggest(OWN, "sudo backstay recover {}", options_for(reading))


def options_for(reading: Reading) -> Command:
    """The options of `recover` that choose exactly this source."""
    is_part = reading.candidate.files is not None and (
        reading.local.rolled_with is not None or reading.local.path != reading.candidate.files.directory
    )
    return Command((reading.base or reading).candidate.options + (" --roll-forward" if is_part else ""))


def _is_worth_reading(candidate: Candidate, leader: Reading) -> bool:
    if leader.objects < FEW_OBJECTS:
        return True
    is_later = _is_later(candidate.time, leader.time)
    if candidate.revision is None:
        return is_later or candidate.kind is Kind.DIRECTORY
    return candidate.revision > leader.revision or (
        is_later and candidate.is_dated and candidate.revision != leader.revision
    )


def _is_much_smaller(one: Reading, other: Reading) -> bool:
    return 2 * one.objects < other.objects


def _is_later(time: datetime | None, than: datetime | None) -> bool:
    return time is not None and than is not None and time > than


def _unclear(later: Reading, earlier: Reading) -> BackstayError:
    return errors.SOURCE_UNCLEAR.error(
        "this host has the data of two different clusters, and you have to choose one",
        why=f"{later.name} ({later.objects} keys) is newer than {earlier.name} ({earlier.objects} keys), but does not "
        "continue its history",
        next_step=f"for the newer data, run `{command_for(later)}`; for the older data, `{command_for(earlier)}`",
    )
