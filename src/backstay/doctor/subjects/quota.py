"""Checks of the database size: quota, alarms, fragmentation, compaction and oversized values."""

from collections.abc import Iterator
from datetime import timedelta

from backstay.doctor.chain import Link
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.repairs.steps import Compact, Defragment, Repair
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.doctor.vitals.history import forecast
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, advice, suggest
from backstay.errors.unknown import Unknown, known
from backstay.findings.doctor_cluster import ALARM_CORRUPT
from backstay.findings.doctor_storage import (
    ALARM_NOSPACE,
    ALARM_UNKNOWN,
    COMPACTION_STALLED,
    FRAGMENTED,
    KEY_LARGE,
    QUOTA_EXCEEDED,
    QUOTA_FORECAST,
    QUOTA_LARGE,
    QUOTA_LOW,
)
from backstay.formats.schema import AlarmType
from backstay.store.quota import quota_in
from backstay.text.values import hex_id, size_text

LOW_SHARE = 0.80
CRITICAL_SHARE = 0.95
FRAGMENTED_SHARE = 0.45
FRAGMENTED_MIN_BYTES = 100 << 20
LARGEST_SENSIBLE_QUOTA = 8 << 30
STALLED_REVISIONS = 500_000
FORECAST_DAYS = 14
FORECAST_MIN_DAYS = 0.5
CRITICAL_VALUE_BYTES = 1_400_000


@check("quota", "quota, fragmentation and compaction")
def quota(facts: Facts) -> Iterator[Finding]:
    """Check the database size of each running member, or of the database file on disk."""
    for subject, size, in_use, limit in _sizes(facts):
        if limit and size >= LOW_SHARE * limit:
            nearly = "; etcd will soon reject writes" if limit > size >= CRITICAL_SHARE * limit else ""
            evidence = f"the database is {size_text(size)} and its quota is {size_text(limit)}{nearly}"
            yield (QUOTA_EXCEEDED if size >= limit else QUOTA_LOW).at(subject, evidence)
        if size >= FRAGMENTED_MIN_BYTES and in_use and in_use < (1 - FRAGMENTED_SHARE) * size:
            yield FRAGMENTED.at(subject, f"only {size_text(in_use)} of {size_text(size)} is in use")
        if limit and limit > LARGEST_SENSIBLE_QUOTA:
            yield QUOTA_LARGE.at(subject, f"the quota is {size_text(limit)}")
    yield from list(_forecast_by_samples(facts)) or _forecast_by_backups(facts)
    if not isinstance(facts.hashes, Unknown) and facts.hashes:
        lag = (facts.revision or 0) - max(0, *(hashed.compact_revision for hashed in facts.hashes.values()))
        if lag > STALLED_REVISIONS:
            remedy = _who_should_compact(facts)
            remedy = remedy and advice("{}; to compact now, run `sudo backstay defragment --compact`", remedy)
            yield COMPACTION_STALLED.at("the cluster", f"{lag} revisions since the last compaction", remedy=remedy)


@check("alarms", "active alarms")
def alarms(facts: Facts) -> Iterator[Finding]:
    """Report each active alarm once, even if several members return it."""
    raised: dict[tuple[int, int], str] = {}
    if isinstance(stored := facts.stored, StoredFacts) and stored.inspection is not None:
        raised = {
            (alarm.kind, alarm.member_id): f"stored in {stored.path}" for alarm in stored.inspection.contents.alarms
        }
    for health in reversed(facts.live.healths) if facts.live is not None else ():
        raised |= {(int(alarm.alarm), alarm.member_id): f"reported by {health.endpoint}" for alarm in health.alarms}
    kinds = {int(AlarmType.NOSPACE): ALARM_NOSPACE, int(AlarmType.CORRUPT): ALARM_CORRUPT}
    for (kind, member), origin in raised.items():
        name = AlarmType(kind).name if kind in kinds else f"type {kind}"
        yield kinds.get(kind, ALARM_UNKNOWN).at(f"member {hex_id(member)}", f"alarm {name}, {origin}")


@check("large-keys", "values that are too large")
def large_keys(facts: Facts) -> Iterator[Finding]:
    """Report each oversized value."""
    for large in known(facts.large_keys):
        nearly = ", close to etcd's 1.5 MiB limit" if large.size >= CRITICAL_VALUE_BYTES else ""
        yield KEY_LARGE.at(large.key, f"{size_text(large.size)} in {large.found_in}{nearly}")


def is_known(facts: Facts) -> bool:
    """Check whether the size and quota of at least one database are known."""
    return any(limit for _, _, _, limit in _sizes(facts))


def free_space(facts: Facts) -> Repair | None:
    """Return a repair equivalent to `backstay defragment --compact`, or `None` unless all members are responding."""
    live = facts.live
    if live is None or not live.serves or len(live.statuses) < len(live.healths):
        return None
    steps = (Compact(min(status.header.revision for _, status in live.statuses)), Defragment(len(live.healths)))
    return Repair(
        "reclaim the space used by old revisions; current values are not affected",
        steps,
        is_safe=True,
        prevention=_who_should_compact(facts),
    )


@rule(
    Link.QUORUM,
    "quota-exceeded",
    QUOTA_EXCEEDED,
    ALARM_NOSPACE,
    summary=lambda facts: "The database has reached its quota, so etcd is rejecting new data",
)
def exceeded(facts: Facts, proof: Finding) -> Advice:
    """Compact and defragment the database. If it is still full after compaction, advise raising the quota or deleting objects."""
    hashes = {} if isinstance(facts.hashes, Unknown) else facts.hashes
    is_compacted = bool(hashes) and all(hashed.compact_revision >= hashed.revision for hashed in hashes.values())
    if is_compacted and any(limit and in_use >= CRITICAL_SHARE * limit for _, _, in_use, limit in _sizes(facts)):
        task = (
            "compaction cannot free enough space because live keys fill the database; increase --quota-backend-bytes "
            "or delete objects, then run doctor again"
        )
        return Decision(task, suggest(OWN, "sudo backstay keys live --sizes"))
    task = advice(
        "start all members first, then run `sudo backstay doctor --fix` to reclaim space and disarm the alarm"
    )
    return free_space(facts) or Decision(task, suggest(OWN, "sudo backstay ctl endpoint status --cluster -w table"))


def _who_should_compact(facts: Facts) -> str:
    """Return advice on the setting that prevents the database from filling up again. The result is empty on a
    Kubernetes control-plane host, because the API server compacts etcd.
    """
    if (
        facts.is_pod
        or facts.api_server is not None
        or (facts.discovery is not None and (facts.server or facts.discovery.k0s))
    ):
        return ""
    if (kept := facts.flags.get("auto-compaction-retention", "0")) != "0":
        return f"reduce --auto-compaction-retention (currently {kept}) or increase --quota-backend-bytes on each member"
    return (
        "automatic compaction is disabled, so the database grows with every write. Set "
        "--auto-compaction-retention=1h on each member, unless this etcd is used by Kubernetes, which runs its own "
        "compaction"
    )


def _sizes(facts: Facts) -> Iterator[tuple[str, int, int, int | None]]:
    """Yield (label for findings, database size, bytes in use, quota) for each member that responded, and for the
    database file if it was inspected.
    """
    limit = quota_in(facts.flags) if facts.installation is not None else None
    measured = {member.id: member.reading.quota_bytes for member in facts.vitals if member.reading is not None}
    for health, status in facts.live.statuses if facts.live is not None else ():
        yield (
            f"member {health.endpoint}",
            status.database_size_bytes,
            status.database_in_use_bytes,
            status.quota_bytes or measured.get(hex_id(status.header.member_id)) or limit,
        )
    if isinstance(stored := facts.stored, StoredFacts) and (found := stored.inspection) is not None:
        yield f"database {stored.path}", found.data_size, found.reachable_pages * found.page_size, limit


def _forecast_by_samples(facts: Facts) -> Iterator[Finding]:
    """Forecast when the member with the least remaining quota will run out, based on recorded samples."""
    if free := facts.sample.free_quota:
        member = min(free, key=free.__getitem__)
        samples = (sample for sample in (*facts.samples, facts.sample) if member in sample.free_quota)
        if trend := forecast([(sample.time, sample.free_quota[member]) for sample in samples]):
            yield QUOTA_FORECAST.at(
                "the database",
                f"{size_text(free[member])} of its quota remains; {trend}",
                remedy=advice(QUOTA_LOW.remedy),
            )


def _forecast_by_backups(facts: Facts) -> Iterator[Finding]:
    """Forecast when the quota will be reached, using the growth rate between the oldest and the newest backup."""
    files = [backup for backup in facts.own_backups if not backup.problem]
    if facts.installation is None or not (limit := quota_in(facts.flags)) or not files:
        return
    days, grown = (files[-1].modified - files[0].modified) / timedelta(days=1), files[-1].size - files[0].size
    if (
        days >= FORECAST_MIN_DAYS
        and grown > 0
        and 0 <= (left := (limit - files[-1].size) / (grown / days)) < FORECAST_DAYS
    ):
        evidence = f"the backups grew by {size_text(grown)} in {days:.1f} days; the quota will be reached in about {left:.1f} days"
        yield QUOTA_FORECAST.at(f"backups in {files[-1].path.parent}", evidence)
