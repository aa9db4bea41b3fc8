"""Whether k3s or RKE2 ends before it starts etcd, by its own log."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.doctor.server_reasons import last_failure, reason_for
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

SERVER_REFUSES = findings.declare(
    "server-refuses",
    Severity.ERROR,
    "k3s or RKE2 ends at each start. Its log names the reason: a setting, its token, its files, or the members of its cluster.",
    "run `sudo backstay doctor` on this host, which shows the command for this reason",
)
SERVER_FAILED = findings.declare(
    "server-failed",
    Severity.ERROR,
    "k3s or RKE2 ends soon after its start, for a reason that doctor does not know.",
    "read the lines before this message in the journal of the server",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Report the message with which the server has ended, unless it works now."""
    server = facts.discovery.server if facts.discovery is not None else None
    if server is None or facts.serves or (facts.server_processes and not server.has_etcd):
        return
    if message := last_failure(facts.server_log, facts.now):
        kind = SERVER_REFUSES if reason_for(message) is not None else SERVER_FAILED
        yield kind.at(f"journal of {server.unit}", message)


CHECK = Check("servers", "the last messages of k3s and RKE2", examine)
