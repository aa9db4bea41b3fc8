"""The active alarms, from the running members or from the database file."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.formats.schema import AlarmType
from backstay.text.values import hex_id

ALARM_NOSPACE = findings.declare(
    "alarm-nospace",
    Severity.ERROR,
    "etcd refuses writes, because its database has reached the quota and the alarm NOSPACE is active. The alarm stays "
    "active until somebody disarms it, even if there is free space again.",
    "run `sudo backstay doctor --fix`, which compacts and defragments the database, then disarms the alarm",
)
ALARM_CORRUPT = findings.declare(
    "alarm-corrupt",
    Severity.ERROR,
    "etcd refuses writes, because its members hold different data (alarm CORRUPT).",
    "save a snapshot of every member; find the member whose hash differs from the others with `backstay ctl endpoint "
    "hashkv --cluster`; remove this member, and add it again with an empty data directory; then run `backstay ctl "
    "alarm disarm`",
)
ALARM_UNKNOWN = findings.declare(
    "alarm-unknown",
    Severity.WARNING,
    "etcd has raised an alarm that this release of backstay does not know.",
    "search the release notes of your etcd release for this alarm",
)

_KINDS: dict[int, FindingKind] = {AlarmType.NOSPACE: ALARM_NOSPACE, AlarmType.CORRUPT: ALARM_CORRUPT}


def examine(facts: Facts) -> Iterator[Finding]:
    """One finding for each alarm, even if several members report it."""
    raised: dict[tuple[int, int], str] = {}
    if facts.live is not None:
        for health in facts.live.healths:
            for alarm in health.alarms:
                raised.setdefault((int(alarm.alarm), alarm.member_id), f"reported by {health.endpoint}")
    if facts.stored is not None and facts.stored.inspection is not None:
        for stored in facts.stored.inspection.contents.alarms:
            raised.setdefault((stored.kind, stored.member_id), f"stored in {facts.stored.path}")
    for (kind, member), origin in raised.items():
        name = AlarmType(kind).name if kind in _KINDS else f"type {kind}"
        evidence = f"alarm {name}, {origin}"
        yield _KINDS.get(kind, ALARM_UNKNOWN).at(f"member {hex_id(member)}", evidence)


CHECK = Check("alarms", "raised alarms", examine)
