"""Finds flags and data of this host that another release of etcd refuses (--before-upgrade)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor.check import CHECK_NOT_RUN, Check
from backstay.doctor.checks.data_releases import (
    DATA_NEWER,
    LEARNERS_KEPT,
    LOG_TOO_OLD,
    V2_CONTENT,
    V2_CONTENT_AHEAD,
    refused_by,
)
from backstay.doctor.checks.settings import FLAG_UNKNOWN
from backstay.doctor.etcd_flags import minor_of, missing_in
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

MINOR_SKIPPED = findings.declare(
    "minor-skipped",
    Severity.ERROR,
    "This upgrade skips a minor version of etcd. etcd supports only upgrades to the next minor version: after a larger "
    "step, a member may not start, or not work with the others.",
    "first upgrade all members to the next minor version, and run that version until each member has written a raft "
    'snapshot (its log then says "saved snapshot")',
)

_FIND_RELEASE = "find out which release of etcd runs, and upgrade only to the next minor version"
_CHANGE_FLAG = "when you upgrade, delete this flag from etcd's manifest or unit, or use its new name"
_WHILE_ETCD_RUNS = {
    V2_CONTENT.code: V2_CONTENT_AHEAD.remedy,
    DATA_NEWER.code: "choose the release that has written the data, or a later one; to go back by one minor version, first "
    "run `backstay ctl downgrade enable VERSION`",
    LOG_TOO_OLD.code: "before the upgrade, run etcd 3.6 until each member has written a raft snapshot (its log then says "
    '"saved snapshot")',
    LEARNERS_KEPT.code: "before the upgrade, run every member once with etcd 3.5.24 or a later 3.5 release, which corrects "
    "the list",
}
"""The next steps for data that the wanted release refuses, by the code of the finding.

They replace the usual next steps of these findings, which are for an etcd that already fails to start.
"""


def examine(facts: Facts) -> Iterator[Finding]:
    """Report nothing unless the user named a release with --before-upgrade."""
    start, installation = facts.start, facts.installation
    wanted = minor_of(start.upgrade_to)
    if wanted is None or installation is None:
        return
    present = minor_of(start.release)
    if present is None:
        yield CHECK_NOT_RUN.at(
            "the present release of etcd",
            "neither the name of etcd's image nor its program shows the release",
            remedy=_FIND_RELEASE,
        )
    elif wanted[0] == present[0] and wanted[1] > present[1] + 1:
        yield MINOR_SKIPPED.at(
            "the upgrade",
            f"etcd {start.release} runs here, and {start.upgrade_to} is not the next minor version after it",
        )
    for name, why in missing_in(start.upgrade_to, installation.typed):
        yield FLAG_UNKNOWN.at(
            str(installation.found_in), f"etcd {start.upgrade_to} has no --{name}: {why}", remedy=_CHANGE_FLAG
        )
    for found in refused_by(wanted, start.history, f"{facts.data_dir}"):
        yield replace(found, remedy=_WHILE_ETCD_RUNS[found.code])


CHECK = Check("upgrade", "what the next release refuses (only with --before-upgrade)", examine)
