"""The fsync probe (--probe): is the data disk fast enough for etcd?"""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

WANTED_SECONDS = 0.010
CRITICAL_SECONDS = 0.100

SYNC_SLOW = findings.declare(
    "sync-slow",
    Severity.WARNING,
    "The disk is too slow for etcd: 99 of 100 small writes should be on the disk within 10 ms. Slow writes cause "
    "timeouts and new elections.",
    "put etcd's data on a disk that no other program uses, preferably an SSD whose write cache survives a power cut",
)
SYNC_CRITICAL = findings.declare(
    "sync-critical",
    Severity.ERROR,
    "The disk is far too slow for etcd: small writes take 100 ms or longer, so the members can lose their leader.",
    "look for a failing or overloaded disk (`sudo dmesg`, `iostat -x 1`); put etcd's data on a disk that no other "
    "program uses",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Judge the 99th percentile of the measurements."""
    if not facts.sync_seconds:
        return
    slow = (
        facts.sync_seconds[int(len(facts.sync_seconds) * 0.99)]
        if len(facts.sync_seconds) > 1
        else facts.sync_seconds[0]
    )
    evidence = f"99 % of {len(facts.sync_seconds)} test writes were on the disk within {slow * 1000:.1f} ms"
    if slow >= CRITICAL_SECONDS:
        yield SYNC_CRITICAL.at("data disk", evidence)
    elif slow >= WANTED_SECONDS:
        yield SYNC_SLOW.at("data disk", evidence)


CHECK = Check("sync-latency", "fsync latency of the data disk (only with --probe)", examine)
