"""Releases of etcd that are known to lose or corrupt data, or that are no longer maintained."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, FindingKind, Severity

Version = tuple[int, int, int]

RELEASE_LOSES_DATA = findings.declare(
    "release-loses-data",
    Severity.ERROR,
    "This release of etcd has a known defect: without any error message, a member can lose data, or its data can "
    "differ from that of the other members.",
    "upgrade to the newest patch release of the same minor version, one member after the other; then compare the data of "
    "the members with `backstay ctl endpoint hashkv --cluster`",
)
RELEASE_DEFECT = findings.declare(
    "release-defect",
    Severity.WARNING,
    "This release of etcd has a known defect that can damage data or prevent an upgrade.",
    "upgrade to the newest patch release of the same minor version",
)
RELEASE_MIXED = findings.declare(
    "release-mixed",
    Severity.WARNING,
    "The members run different releases of etcd.",
    "upgrade all members to the same release; members with different releases should run together only during an "
    "upgrade",
)
RELEASE_UNSUPPORTED = findings.declare(
    "release-unsupported",
    Severity.NOTE,
    "This version of etcd gets no more fixes, not even for security problems.",
    "upgrade to a supported version, one minor version at a time",
)


class Defect(NamedTuple):
    """A defect in all releases from `first` up to but not including `fixed`."""

    first: Version
    fixed: Version
    kind: FindingKind
    story: str


_SKIPS_ENTRIES = "after a crash, one member can skip a write that the others have"
_LOSES_WRITE = "a single-member cluster can lose an acknowledged write in a crash"
_DEFRAGMENTS_BADLY = "after a crash during defragmentation, the members can hold different data"
_GOES_BACK = "after a crash during a compaction, the revision can go back"
_KEEPS_LEARNERS = "a promoted learner remains a learner on disk, which blocks the upgrade to 3.6"
_APPLIES_HALF = "a part of a transaction can be applied when the rest fails"
_DEFRAGMENTS_WHILE_RECEIVING = "a defragmentation while a snapshot arrives from the leader can corrupt the data"
_KEEPS_REMOVED = "removed members stay on disk, and return with the upgrade to 3.6"
_TOO_OLD_FOR_3_6 = "an upgrade from this release to 3.6 is not safe"
_TOO_OLD_FOR_3_7 = "an upgrade from this release to 3.7 is not safe"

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
"""From the changelogs and upgrade guides of etcd's makers."""
OLDEST_SUPPORTED = (3, 5)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check the release of every member; if none answers, the release in the name of the image."""
    releases = _releases(facts)
    for subject, text in releases.items():
        version = parse(text)
        if version is None:
            continue
        for defect in DEFECTS:
            if defect.first <= version < defect.fixed:
                fixed = ".".join(map(str, defect.fixed))
                yield defect.kind.at(subject, f"etcd {text}: {defect.story} (fixed in {fixed})")
        if version[:2] < OLDEST_SUPPORTED:
            yield RELEASE_UNSUPPORTED.at(subject, f"etcd {text} gets no more fixes")
    if len(set(releases.values())) > 1 and facts.live is not None and facts.live.answers:
        yield RELEASE_MIXED.at("the cluster", "; ".join(f"{subject}: {text}" for subject, text in releases.items()))


def parse(text: str) -> Version | None:
    """`3.5.1` or `v3.5.1` as numbers."""
    found = re.fullmatch(r"v?(\d+)\.(\d+)\.(\d+).*", text)
    return (int(found[1]), int(found[2]), int(found[3])) if found else None


def _releases(facts: Facts) -> dict[str, str]:
    if facts.live is not None and facts.live.answers:
        return {
            f"member {health.endpoint}": health.status.version
            for health in facts.live.healths
            if health.status is not None
        }
    if facts.installation is not None and facts.installation.version:
        return {f"image {facts.installation.image}": facts.installation.version}
    return {}


CHECK = Check("releases", "known-bad releases of etcd", examine)
