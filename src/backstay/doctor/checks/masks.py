"""Whether somebody has masked etcd's unit, so that systemd cannot start it."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.discovery import InstallationKind

UNIT_MASKED = findings.declare(
    "unit-masked",
    Severity.ERROR,
    "systemd does not start etcd, because somebody has masked etcd's unit. Its data still exists.",
    "allow the unit with `sudo systemctl unmask etcd`, then start etcd; do this only if no other unit or pod shall run etcd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """A finding only if this host has data of etcd, and nothing else that starts etcd."""
    chosen = facts.installation
    has_starter = chosen is not None and chosen.kind is not InstallationKind.SETTINGS_FILE
    has_data = bool(facts.other_stores) or (facts.stored is not None and not facts.has_no_data)
    if facts.masked_unit and has_data and not (has_starter or facts.etcd_processes or facts.server_processes):
        yield UNIT_MASKED.at(facts.masked_unit, "the unit is a link to /dev/null")


CHECK = Check("masks", "a masked unit of etcd", examine)
