"""Computes the state of a repository for `status`: its newest point, and the results of verification."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from backstay.jobs.automation.copy import CopyState, Verified
from backstay.jobs.automation.heads import Heads
from backstay.repository.notes.facts import DRILLED, Fact, PointFact, rank
from backstay.snapshot.verify import Level


def copy_state_of(heads: Heads, facts: Sequence[Fact], now: datetime) -> CopyState:
    """The state of a repository, computed from its newest points and the recorded verifications."""
    own = [(fact, point) for fact in facts for point in fact.points if point.lineage in heads.lineages]
    order = {head.lineage: number for number, head in enumerate(heads.newest)}

    def newest_of(candidates: Sequence[tuple[Fact, PointFact]]) -> Verified | None:
        if not candidates:
            return None
        position = max((order[fact.lineage], fact.sequence) for _, fact in candidates)
        about = [
            (fact, point_fact)
            for fact, point_fact in candidates
            if (order[point_fact.lineage], point_fact.sequence) == position
        ]
        return _verified(*max(about, key=lambda both: (rank(both[1].level), both[0].time)))

    good = [(fact, point_fact) for fact, point_fact in own if rank(point_fact.level) >= rank(str(Level.INTACT))]
    restored = [(fact, point_fact) for fact, point_fact in own if rank(point_fact.level) >= rank(str(Level.REBUILT))]
    last_tried: dict[str, tuple[Fact, PointFact]] = {point_fact.point: (fact, point_fact) for fact, point_fact in own}
    bad = [
        both for both in last_tried.values() if rank(both[1].level) < rank(both[1].wanted) and both[1].wanted != DRILLED
    ]
    return CopyState(
        heads.newest[-1].id if heads.newest else "",
        newest_time(heads, now),
        newest_of(good),
        _verified(*max(restored, key=lambda both: both[0].time)) if restored else None,
        newest_of(bad),
    )


def _verified(fact: Fact, point: PointFact) -> Verified:
    seconds = None if point.milliseconds is None else point.milliseconds / 1000
    return Verified(point.point, point.level, fact.time, fact.engine, seconds)


def newest_time(heads: Heads, now: datetime) -> datetime | None:
    """The time of the newest point. Points with a time in the future count only if there are no others."""
    times = [manifest.time for manifest in heads.newest]
    return max((time for time in times if time <= now), default=max(times, default=None))
