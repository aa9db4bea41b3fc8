"""Verifies a newly received snapshot before it is moved to its final path.

`save` calls `prove` on the temporary file. `prove` raises an error if the file must be discarded. Otherwise it returns
the check results, the findings and the members that could not be compared. The etcd members compute their hashes while
the file is being read.
"""

import dataclasses
import functools
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.errors.findings import Finding, Severity
from backstay.findings.snapshots import HASH_NOT_COMPARED, MEMBER_NOT_COMPARED, MEMBER_RELEASE_SUSPECT, RELEASE_SUSPECT
from backstay.formats.hashkv import CURRENT_RULE, HashRule
from backstay.runtime.clock import Clock
from backstay.snapshot import consistency
from backstay.snapshot.inspect import Inspection, Trailer, inspect
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.snapshot.save import hash_check
from backstay.snapshot.save.hash_check import Comparison, HashSource, Verdict
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import Check, judge, reached
from backstay.telemetry import Progress
from backstay.text.values import Revision
lazy from backstay.snapshot.hash import hash_kv_at

_SHOWN = 10


@dataclass(frozen=True, slots=True)
class SaveProof:
    """The result of verifying a new snapshot: the inspection, the checks and the hash comparisons with etcd members. If
    the source member was queried, its comparison is listed first.
    """

    inspection: Inspection
    reached: Level
    checks: tuple[Check, ...]
    comparisons: tuple[Comparison, ...]
    findings: tuple[Finding, ...]


def prove(
    path: Path,
    *,
    source: HashSource,
    others: Sequence[HashSource],
    etcd_version: str,
    clock: Clock,
    progress: Progress,
    classifies: bool = False,
    asks_source: bool = True,
    refuses_differences: bool = True,
) -> SaveProof:
    """Verify the snapshot at `path`, whose SHA-256 checksum has already been checked.

    If `classifies` is true, the records are also classified for a backup while they are hashed (see `inspect`). If
    `asks_source` is false, the member that sent the snapshot is not asked for its hash; only the members in `others`
    are.

    Raises `SnapshotInvalid` if the file is corrupt or its hash differs from the source member's hash. If
    `refuses_differences` is true, raises `MembersDisagree` when another member has different keys.
    """
    try:
        with open_file(path) as store:
            proof = _prove(
                store, source, others, etcd_version, clock, progress, classifies=classifies, asks_source=asks_source
            )
    except FormatError as problem:
        raise _refused(f"{problem.what} ({problem.where})", source) from problem
    if refuses_differences and (refusal := hash_check.refusal_of(source, proof.comparisons)):
        raise refusal
    return proof


def _prove(
    store: OpenedStore,
    source: HashSource,
    others: Sequence[HashSource],
    etcd_version: str,
    clock: Clock,
    progress: Progress,
    *,
    classifies: bool,
    asks_source: bool,
) -> SaveProof:
    revision, compact_revision = store.revision, store.compact_revision
    asked = (source, *others) if asks_source else others
    with hash_check.asking(asked, revision, compact_revision, clock) as answers:
        inspection = inspect(
            store, with_trailer=False, with_hash_kv=CURRENT_RULE, classifies=classifies, progress=progress
        )
        inspection = dataclasses.replace(inspection, trailer=Trailer.RIGHT)
        checks = judge(inspection, Level.COHERENT, opening=store.findings)
        found = [finding for check in checks for finding in check.findings]
        damage = [finding for finding in found if finding.severity is Severity.ERROR]
        if damage:
            more = [f"... and {len(damage) - _SHOWN} more"] if len(damage) > _SHOWN else []
            raise _refused("\n".join([*map(str, damage[:_SHOWN]), *more]), source)
        file_hash = _hashes_of(store, inspection)
        compared = [hash_check.compare(answer.result(), revision, compact_revision, file_hash) for answer in answers]
    own = compared[0] if asks_source else None
    _refuse_own_difference(source, own)
    found = [finding for finding in found if finding.code != RELEASE_SUSPECT.code]
    found += _doubts(source, inspection, etcd_version, own, compared)
    return SaveProof(inspection, reached(checks, Level.COHERENT), tuple(checks), tuple(compared), tuple(found))


def _hashes_of(store: OpenedStore, inspection: Inspection) -> hash_check.FileHash:
    known = inspection.hash_kv

    @functools.cache
    def file_hash(revision: Revision, compact_revision: Revision, rule: HashRule) -> int:
        if known is not None and (known.revision, known.compact_revision, CURRENT_RULE) == (
            revision, compact_revision, rule,
        ):  # fmt: skip
            return known.hash
        return hash_kv_at(store, revision, compact_revision, rule).hash

    return file_hash


def _refuse_own_difference(source: HashSource, own: Comparison | None) -> None:
    if own is not None and own.verdict is Verdict.DIFFERENT:
        raise errors.SnapshotInvalid(
            "the keys in the new snapshot differ from the keys on the member that sent the snapshot",
            where=str(source),
            why=own.why,
            next_step="save the snapshot from another member, and check that all members have the same data by "
            "running `sudo backstay doctor` on a member's host",
        )


def _doubts(
    source: HashSource,
    inspection: Inspection,
    etcd_version: str,
    own: Comparison | None,
    compared: Sequence[Comparison],
) -> list[Finding]:
    doubts: list[Finding] = []
    if etcd_version and any(consistency.check_release(inspection, etcd_version)):
        doubts.append(MEMBER_RELEASE_SUSPECT.at(str(source), f"the member runs etcd {etcd_version}"))
    for comparison in compared:
        if comparison.verdict is Verdict.NOT_COMPARED:
            kind = HASH_NOT_COMPARED if comparison is own else MEMBER_NOT_COMPARED
            doubts.append(kind.at(comparison.endpoint, comparison.why))
    return doubts


def _refused(why: str, source: HashSource) -> errors.BackstayError:
    return errors.SnapshotInvalid(
        "the member's database is corrupt, so the snapshot was discarded",
        where=str(source),
        why=why,
        next_step="save the snapshot from another member; if all members are corrupt, keep the latest snapshot that "
        "passes `backstay snapshot verify BACKUP`. Before restarting this etcd, run `sudo backstay doctor` on its "
        "host",
    )
