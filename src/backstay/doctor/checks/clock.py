"""The clock: certificates, leases and logs depend on it."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

CLOCK_UNSYNCHRONIZED = findings.declare(
    "clock-unsynchronized",
    Severity.WARNING,
    "No program synchronizes the clock of this host. If the clock is wrong, valid certificates are refused, and leases "
    "end early or late.",
    "install and start chrony or systemd-timesyncd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check whether the kernel considers its clock synchronized."""
    if facts.clock is not None and facts.clock.is_synchronized is False:
        yield CLOCK_UNSYNCHRONIZED.at("this host", "the kernel reports that its clock is not synchronized")


CHECK = Check("clock", "synchronization of the clock", examine)
