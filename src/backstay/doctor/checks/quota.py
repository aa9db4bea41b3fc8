"""How close the database is to its quota, how much of it is empty, and whether it is compacted."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.text.values import size_text

LOW_SHARE = 0.80
CRITICAL_SHARE = 0.95
FRAGMENTED_SHARE = 0.45
FRAGMENTED_MIN_BYTES = 100 << 20
LARGEST_SENSIBLE_QUOTA = 8 << 30
STALLED_REVISIONS = 500_000
FORECAST_DAYS = 14
FORECAST_MIN_DAYS = 0.5

QUOTA_EXCEEDED = findings.declare(
    "quota-exceeded",
    Severity.ERROR,
    "The database has reached its quota: etcd refuses every write until somebody frees space and disarms the alarm.",
    "run `sudo backstay doctor --fix`, which compacts and defragments the database, then disarms the alarm; `backstay "
    "keys live --sizes` shows what fills the database",
)
QUOTA_LOW = findings.declare(
    "quota-low",
    Severity.WARNING,
    "The database is close to its quota. When it reaches the quota, etcd refuses every write.",
    "free space with `sudo backstay defragment --compact`, or raise --quota-backend-bytes; `backstay keys live --sizes` "
    "shows what fills the database",
)
FRAGMENTED = findings.declare(
    "fragmented",
    Severity.WARNING,
    "Much of the database file is empty, and the empty space counts towards the quota too.",
    "free the empty space with `sudo backstay defragment`, which defragments one member after the other",
)
QUOTA_LARGE = findings.declare(
    "quota-large",
    Severity.NOTE,
    "The quota of the database is above 8 GiB, the highest value that etcd's documentation recommends. With a larger "
    "database, starts and recoveries can take too long.",
    "set --quota-backend-bytes to 8 GiB or less, or test how long a restart and a recovery take",
)
QUOTA_FORECAST = findings.declare(
    "quota-forecast",
    Severity.WARNING,
    "The database grows so fast that it will reach its quota within two weeks. Then etcd refuses every write.",
    "run `backstay keys FILE --sizes` on an old and a new backup to see what grows; then free space with `sudo backstay "
    "defragment --compact`, or raise --quota-backend-bytes",
)
COMPACTION_STALLED = findings.declare(
    "compaction-stalled",
    Severity.WARNING,
    "Nobody has compacted etcd for a long time, so the database grows with every write. Normally, the API server "
    "compacts etcd every five minutes.",
    "check that an API server runs and reaches this etcd; to compact now, run `sudo backstay defragment --compact`",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check the sizes of the running members, or of the database on disk."""
    for subject, size, in_use, quota in _sizes(facts):
        if quota and size >= quota:
            yield QUOTA_EXCEEDED.at(subject, f"the database has {size_text(size)}, its quota is {size_text(quota)}")
        elif quota and size >= LOW_SHARE * quota:
            nearly = "; etcd will refuse writes soon" if size >= CRITICAL_SHARE * quota else ""
            yield QUOTA_LOW.at(subject, f"the database has {size_text(size)}, its quota is {size_text(quota)}{nearly}")
        if size >= FRAGMENTED_MIN_BYTES and in_use and in_use < (1 - FRAGMENTED_SHARE) * size:
            yield FRAGMENTED.at(subject, f"only {size_text(in_use)} of {size_text(size)} are in use")
        if quota and quota > LARGEST_SENSIBLE_QUOTA:
            yield QUOTA_LARGE.at(subject, f"the quota is {size_text(quota)}")
    yield from _forecast(facts)
    if facts.live is not None and facts.live.compact_lag is not None and facts.live.compact_lag > STALLED_REVISIONS:
        yield COMPACTION_STALLED.at("the cluster", f"{facts.live.compact_lag} revisions since the last compaction")


def _forecast(facts: Facts) -> Iterator[Finding]:
    """Warn if the database will soon reach its quota, assuming that it grows as fast as between the oldest and newest backup."""
    files = [backup for backup in facts.own_backups if not backup.problem]
    if not facts.quota_bytes or len(files) < 2:
        return
    days = (files[-1].modified - files[0].modified) / timedelta(days=1)
    grown = files[-1].size - files[0].size
    if days < FORECAST_MIN_DAYS or grown <= 0:
        return
    left = (facts.quota_bytes - files[-1].size) / (grown / days)
    if 0 <= left < FORECAST_DAYS:
        yield QUOTA_FORECAST.at(
            f"backups in {files[-1].path.parent}",
            f"the backups grew by {size_text(grown)} in {days:.1f} days; the database reaches its quota in about {left:.1f} days",
        )


def _sizes(facts: Facts) -> Iterator[tuple[str, int, int, int | None]]:
    """(subject, database size, bytes in use, quota) of every member that is known."""
    if facts.live is not None:
        for health in facts.live.healths:
            if health.status is not None:
                quota = health.status.quota_bytes or facts.quota_bytes
                yield (
                    f"member {health.endpoint}",
                    health.status.database_size_bytes,
                    health.status.database_in_use_bytes,
                    quota,
                )
    stored = facts.stored
    if stored is not None and stored.inspection is not None:
        in_use = stored.inspection.reachable_pages * stored.inspection.page_size
        yield f"database {stored.path}", stored.inspection.data_size, in_use, facts.quota_bytes


CHECK = Check("quota", "quota, fragmentation and compaction", examine)
