"""Checks of the etcd version: known bugs, and data or flags that the current version or an upgrade target rejects."""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from backstay.cluster.etcd_binary import version_numbers
from backstay.cluster.flag_table import Minor, minor_of, missing_in
from backstay.doctor import recovery, service
from backstay.doctor.chain import Link
from backstay.doctor.facts import Facts, History
from backstay.doctor.rule import Advice, check, rule
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_cluster import (
    DATA_NEWER,
    LEARNERS_KEPT,
    LOG_TOO_OLD,
    MEMBERS_KEPT,
    MINOR_SKIPPED,
    RELEASE_APART,
    RELEASE_DEFECT,
    RELEASE_LOSES_DATA,
    RELEASE_MIXED,
    RELEASE_UNSUPPORTED,
    V2_CONTENT,
    V2_CONTENT_AHEAD,
    V2_REQUESTS,
)
from backstay.findings.doctor_host import CHECK_NOT_RUN, FLAG_UNKNOWN
from backstay.text.values import hex_id

Version = tuple[int, int, int]

OLDEST_SUPPORTED = (3, 5)
MOST_LEARNERS = 1
"""The number of learners that etcd allows unless `--max-learners` sets a higher limit."""


class Defect(NamedTuple):
    """A known bug in etcd versions from `first` up to, but not including, `fixed`."""

    first: Version
    fixed: Version
    kind: FindingKind
    story: str


_SKIPS_ENTRIES = "after a crash, one member can skip a write that the others have applied"
_LOSES_WRITE = "a single-member cluster can lose an acknowledged write in a crash"
_DEFRAGMENTS_BADLY = "a crash during defragmentation can leave the members with inconsistent data"
_GOES_BACK = "a crash during compaction can cause the revision to decrease"
_KEEPS_LEARNERS = "a promoted learner is still recorded as a learner on disk, which blocks the upgrade to 3.6"
_APPLIES_HALF = "a failed transaction can be partially applied"
_DEFRAGMENTS_WHILE_RECEIVING = (
    "a member's data can be corrupted if the member is defragmented while it receives a snapshot from the leader"
)
_KEEPS_REMOVED = "removed members are still recorded on disk and reappear after an upgrade to 3.6"
_TOO_OLD_FOR_3_6 = "upgrading from this release to 3.6 is not safe"
_TOO_OLD_FOR_3_7 = "upgrading from this release to 3.7 is not safe"
DEFECTS = (
    Defect((3, 5, 0), (3, 5, 3), RELEASE_LOSES_DATA, _SKIPS_ENTRIES),
    Defect((3, 5, 0), (3, 5, 5), RELEASE_LOSES_DATA, _LOSES_WRITE),
    Defect((3, 4, 0), (3, 4, 21), RELEASE_LOSES_DATA, _LOSES_WRITE),
    Defect((3, 5, 0), (3, 5, 6), RELEASE_DEFECT, _DEFRAGMENTS_BADLY),
    Defect((3, 5, 0), (3, 5, 14), RELEASE_DEFECT, _GOES_BACK),
    Defect((3, 4, 0), (3, 4, 32), RELEASE_DEFECT, _GOES_BACK),
    Defect((3, 5, 0), (3, 5, 17), RELEASE_DEFECT, _APPLIES_HALF),
    Defect((3, 4, 0), (3, 4, 35), RELEASE_DEFECT, _APPLIES_HALF),
    Defect((3, 6, 0), (3, 6, 5), RELEASE_DEFECT, _DEFRAGMENTS_WHILE_RECEIVING),
    Defect((3, 5, 0), (3, 5, 23), RELEASE_DEFECT, _DEFRAGMENTS_WHILE_RECEIVING),
    Defect((3, 4, 0), (3, 4, 38), RELEASE_DEFECT, _DEFRAGMENTS_WHILE_RECEIVING),
    Defect((3, 5, 1), (3, 5, 24), RELEASE_DEFECT, _KEEPS_LEARNERS),
    Defect((3, 5, 0), (3, 5, 26), RELEASE_DEFECT, _KEEPS_REMOVED),
    Defect((3, 5, 0), (3, 5, 32), RELEASE_DEFECT, _TOO_OLD_FOR_3_6),
    Defect((3, 6, 0), (3, 6, 11), RELEASE_DEFECT, _TOO_OLD_FOR_3_7),
)
"""Known etcd bugs, taken from the upstream changelogs and upgrade guides."""

_FIND_RELEASE = "check which etcd version is running, and upgrade only to the next minor version"
_CHANGE_FLAG = "when you upgrade, remove this flag from the etcd manifest or unit, or use its new name"
_WHILE_ETCD_RUNS = {
    V2_CONTENT.code: V2_CONTENT_AHEAD.remedy,
    V2_REQUESTS.code: "before upgrading, run etcd 3.5 without --enable-v2 until every member has written a Raft snapshot, which "
    'etcd logs as "saved snapshot". To trigger a snapshot sooner, lower --snapshot-count',
    DATA_NEWER.code: "use the etcd version that wrote the data, or a later version. To downgrade by one minor version, first run "
    "`backstay ctl downgrade enable VERSION`",
    LOG_TOO_OLD.code: 'before upgrading, run etcd 3.6 until every member has written a Raft snapshot (logged as "saved snapshot")',
    LEARNERS_KEPT.code: (
        "before upgrading, start every member once on etcd 3.5.24 or a later 3.5 release, which repairs the member list"
    ),
}
"""Remedies, keyed by finding code, for data that the target version of an upgrade would reject.

They replace the default remedies, which assume that etcd already fails to start.
"""


@check("releases", "etcd releases with known bugs")
def releases(facts: Facts) -> Iterator[Finding]:
    """Report known bugs in each etcd version that the members run. If no member responds, use the version in the image name."""
    running = (
        {f"member {health.endpoint}": status.version for health, status in facts.live.statuses} if facts.live else {}
    )
    etcd = facts.installation
    named = running or ({f"image {etcd.image}": etcd.version} if etcd is not None else {})
    for text, subject in {text: subject for subject, text in reversed(named.items())}.items():
        if (found := re.match(r"v?(\d+)\.(\d+)\.(\d+)", text)) is None:
            continue
        version = (int(found[1]), int(found[2]), int(found[3]))
        if defects := [defect for defect in DEFECTS if defect.first <= version < defect.fixed]:
            more = f", and {len(defects) - 1} more" if len(defects) > 1 else ""
            fixed = ".".join(map(str, max(defect.fixed for defect in defects)))
            yield defects[0].kind.at(subject, f"etcd {text}: {defects[0].story}{more} (fixed in {fixed})")
        if version[:2] < OLDEST_SUPPORTED:
            yield RELEASE_UNSUPPORTED.at(subject, f"etcd {text} no longer receives fixes")
    if len(set(running.values())) > 1:
        yield RELEASE_MIXED.at("the cluster", "; ".join(f"{subject}: {text}" for subject, text in running.items()))


@check("data-releases", "data written by a different etcd version")
def data_releases(facts: Facts) -> Iterator[Finding]:
    """Report data that this host's etcd version rejects. If etcd is running, report only v2 keys, which etcd 3.6 will reject."""
    if (minor := minor_of(facts.release)) is None or isinstance(history := facts.history, Unknown):
        return
    if not facts.serves and facts.own_answer is None:
        yield from _refused_by(minor, history, str(facts.data_dir))
    elif history.v2_keys and minor < (3, 6):
        yield V2_CONTENT_AHEAD.at(str(facts.data_dir), f"v2 keys under {', '.join(history.v2_keys)}")


@check("upgrade", "anything that blocks the next upgrade (only with --before-upgrade)")
def upgrade(facts: Facts) -> Iterator[Finding]:
    """Report anything that blocks an upgrade, if the user specified a target version. Items that could not be checked
    are reported as warnings.
    """
    etcd, present, history = facts.installation, minor_of(facts.release), facts.history
    if (wanted := minor_of(facts.upgrade_to)) is None:
        return
    if facts.data_dir is None or facts.unreadable:
        yield _not_checked("the etcd data and WAL", "doctor cannot read them on this host")
    elif why := history.why if isinstance(history, Unknown) else history.unread:
        yield _not_checked(f"the data in {facts.data_dir}", why)
    if etcd is None or etcd.data_dir is None:
        yield _not_checked("the etcd flags and current version", "doctor did not inspect an etcd installation")
    elif present is None:
        why = "the version could not be determined from the etcd image name or binary"
        yield _not_checked("the current etcd version", why, _FIND_RELEASE)
    elif wanted[0] == present[0] and wanted[1] > present[1] + 1:
        yield MINOR_SKIPPED.at(
            "the upgrade",
            f"this host runs etcd {facts.release}, and {facts.upgrade_to} is not the next minor version",
        )
    if etcd is not None:
        for name, why in missing_in(facts.upgrade_to, etcd.typed):
            yield FLAG_UNKNOWN.at(
                str(etcd.found_in), f"etcd {facts.upgrade_to} does not support --{name}: {why}", remedy=_CHANGE_FLAG
            )
    for found in () if isinstance(history, Unknown) else _refused_by(wanted, history, str(facts.data_dir)):
        yield replace(found, remedy=_WHILE_ETCD_RUNS[found.code])
    if isinstance(history, History) and (present or OLDEST_SUPPORTED) < (3, 6) <= wanted:
        yield from _outdated_members(history, facts)
    if present is not None and wanted > present:
        yield from _unsafe_origin(facts.release)


def _unsafe_origin(release: str) -> Iterator[Finding]:
    """Yield a warning if the etcd version `release` is too old for a safe upgrade to the next minor version. When no
    upgrade is being checked, this has only the severity `NOTE`.
    """
    version = version_numbers(release)
    for defect in DEFECTS:
        if defect.story in (_TOO_OLD_FOR_3_6, _TOO_OLD_FOR_3_7) and defect.first <= version < defect.fixed:
            evidence = f"{defect.story} (fixed in {'.'.join(map(str, defect.fixed))})"
            yield replace(RELEASE_DEFECT.at(f"etcd {release}", evidence), severity=Severity.WARNING)


def _outdated_members(history: History, facts: Facts) -> Iterator[Finding]:
    """Report former members that are still recorded in the database.

    The stored member list is compared with the live one. If etcd is not running, the problem can only be detected from
    a duplicate peer URL.
    """
    stored = {member.id for member in history.members}
    running = {member.member_id for member in facts.live.members} if facts.live is not None else set()
    urls = [url for member in history.members for url in set(member.peer_urls)]
    if running and (former := stored - running):
        evidence = (
            f"the member list in the database includes {', '.join(sorted(map(hex_id, former)))}, but the member list "
            "of the running cluster does not"
        )
        yield MEMBERS_KEPT.at(str(facts.data_dir), evidence)
    elif doubled := [url for url in urls if urls.count(url) > 1]:
        yield MEMBERS_KEPT.at(str(facts.data_dir), f"the database lists two members at {doubled[0]}")


def _not_checked(subject: str, why: str, remedy: str = "") -> Finding:
    remedy = remedy or "run this command with sudo on each etcd host"
    return replace(CHECK_NOT_RUN.at(subject, why, remedy=remedy), severity=Severity.WARNING)


def _refused_by(minor: Minor, history: History, where: str) -> Iterator[Finding]:
    name = f"etcd {minor[0]}.{minor[1]}"
    if history.v2_keys and minor == (3, 6):  # etcd 3.7 ignores v2 keys, so they do not prevent it from starting.
        yield V2_CONTENT.at(
            where, f"the data contains v2 keys under {', '.join(history.v2_keys)}, which {name} rejects"
        )
    if history.v2_entry and minor == (3, 6):
        yield V2_REQUESTS.at(where, f"WAL entry {history.v2_entry} is a v2 API request, which {name} rejects")
    written = max(filter(None, map(minor_of, (history.storage_version, history.cluster_version))), default=minor)
    if written > minor:
        yield DATA_NEWER.at(
            where, f"the data was written by etcd {written[0]}.{written[1]} and cannot be read by {name}"
        )
    if history.old_entry and minor >= (3, 7):
        yield LOG_TOO_OLD.at(
            where, f"WAL entry {history.old_entry} is in the etcd 3.5 format, which {name} cannot read"
        )
    if len(history.learners) > MOST_LEARNERS and minor >= (3, 6):
        yield LEARNERS_KEPT.at(
            where,
            f"members {', '.join(history.learners)} are recorded as learners in the stored data, but {name} "
            "allows only one learner",
        )


@rule(Link.MEMBER, "wrong-release", V2_CONTENT, V2_REQUESTS, DATA_NEWER, LOG_TOO_OLD, LEARNERS_KEPT)
def other_release(facts: Facts, proof: Finding) -> Advice:
    """Return the advice for data that the installed etcd version rejects.

    For a single member, a recovery rewrites the data for that version. In a multi-member cluster, the version must be
    changed instead. v2 requests in the WAL always require manual action.
    """
    if proof.code == V2_REQUESTS.code:
        return service.by_hand(facts, proof)
    if not facts.peers:
        return recovery.restore_alone(facts)
    wanted = "etcd 3.5.24 or later" if proof.code == LEARNERS_KEPT.code else "the version that it ran before"
    return service.by_hand(facts, replace(proof, remedy=f"switch this host's etcd image or binary back to {wanted}"))


release_apart = rule(Link.MEMBER, "wrong-release", RELEASE_APART)(service.by_hand)
