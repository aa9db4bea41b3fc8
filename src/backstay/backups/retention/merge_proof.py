"""Verify the contents of a merged data file before the files that it replaces are deleted. The signed commit that
records the merge does not prove that the contents are correct.

Verification requires a private key, so the original files are kept until a host with such a key has verified the merged
file. Each host records the merges that it has performed or verified (see `backups.create.host_state`), and does not
read those files again.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from backstay import errors
from backstay.crypto.object_encryption import HEADER_SIZE, decode_header
from backstay.errors.findings import Finding
from backstay.findings.repositories import MERGE_WRONG
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Lineage, facts_of
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.lineage.point_states import has_history, replaced_by
from backstay.repository.repository import Repository
from backstay.repository.retention.run_merge import prove_row

_WRONG = (
    errors.PointUnproven,
    errors.ChainBroken,
    errors.ObjectDamaged,
    errors.ObjectMissing,
    errors.SignatureWrong,
    errors.RepositoryNewer,
)


@dataclass(frozen=True, slots=True)
class MergeProofs:
    """The verification status of merged data files.

    * `rows`: the IDs of the verified merges.
    * `unread`: the merges that this host cannot decrypt.
    * `doubtful`: the unverified merges whose original files still exist.
    * `findings`: descriptions of the incorrect merges.
    """

    rows: frozenset[str]
    unread: frozenset[str] = frozenset()
    doubtful: frozenset[str] = frozenset()
    findings: tuple[Finding, ...] = ()


def prove_rows(
    repository: Repository, lineages: Sequence[Lineage], sizes: Mapping[str, int], known: Collection[str]
) -> MergeProofs:
    """Verify each merged data file by comparing it with the files that it was merged from, if they still exist. Merges
    listed in `known` have already been verified and are skipped. Storage errors are propagated.
    """
    proven = set(known)
    unread = set[str]()
    wrong = set[str]()
    findings = list[Finding]()
    for lineage in lineages:
        compactions = Compactions(repository, lineage, sizes)
        points_by_run = _by_merged_run(lineage)
        for row in lineage.states.rows:
            if row.id in proven:
                continue
            # A merged file is verified against the files that it replaced. One of those may itself be a merged file
            # that has not been verified yet. In that case, use the files from which that earlier merge was built.
            points = points_by_run.get(row.run.name, ())
            originals_by_point = [(point, runs) for point in points if (runs := replaced_by(row, point, sizes, proven))]
            if not originals_by_point:
                continue
            try:
                floor = compactions.lowest([manifest for manifest, _ in originals_by_point])
                for originals in dict.fromkeys(runs for _, runs in originals_by_point):
                    prove_row(repository, lineage.id, originals, row.run, floor)
                    _require_recipients(repository, row.run, originals)
            except errors.KeyUnavailable:
                unread.add(row.id)
            except _WRONG as problem:
                wrong.add(row.id)
                findings.append(MERGE_WRONG.at(f"{lineage.id}-{row.sequence}", str(problem)))
            else:
                proven.add(row.id)
    return MergeProofs(
        rows=frozenset(proven), unread=frozenset(unread), doubtful=frozenset(unread | wrong), findings=tuple(findings)
    )


def _by_merged_run(lineage: Lineage) -> Mapping[str, Sequence[Manifest]]:
    """Map each merged data file to the backups that use it."""
    states = lineage.states
    points = dict[str, list[Manifest]]()
    for point in (*states.points, *states.expired, *states.swept):
        for name in point.replaced:
            points.setdefault(name, []).append(point)
    return points


class Compactions:
    """Looks up and caches the compact revision of each backup in a backup chain."""

    def __init__(self, repository: Repository, lineage: Lineage, sizes: Mapping[str, int]) -> None:
        self._repository = repository
        self._sizes = sizes
        self._named = {manifest.sequence: manifest for manifest in lineage.manifests}
        self._known: dict[int, int] = {}

    def lowest(self, points: Sequence[Manifest]) -> int:
        """Return the lowest compact revision among the backups in `points`. Raise `KeyUnavailable` if a backup cannot
        be decrypted.
        """
        return min(self._of(point) for point in points)

    def _of(self, point: Manifest) -> int:
        if point.sequence not in self._known:
            # A backup's revision history can still be undeleted after it has been marked for deletion. Treat the
            # history as removed only if its files no longer exist.
            faded = point.is_state_only and not has_history(self._named[point.sequence], self._sizes)
            facts = facts_of(self._repository, replace(point, is_state_only=faded))
            self._known[point.sequence] = facts.compact_revision
        return self._known[point.sequence]


def _require_recipients(repository: Repository, run: RunReference, originals: Sequence[RunReference]) -> None:
    """Check that merging does not lock out any recipient. Every recipient that can decrypt all of the original files
    must also have a key slot (an encrypted copy of the key) for the merged file. Otherwise, raise `PointUnproven`.
    """
    if not repository.is_sealed:
        return
    trusted = {recipient.id for recipient in repository.trust.recipients}

    def readers(of: RunReference) -> set[str]:
        header = b"".join(repository.store.get(of.name, length=HEADER_SIZE))
        slots = repository.store.list(f"{object_names.KEYS}{decode_header(header, of.name).epoch}/")
        return trusted & {object_names.slot_recipient(slot.name) for slot in slots}

    lost = set.intersection(*(readers(original) for original in originals)) - readers(run)
    if lost:
        raise errors.PointUnproven(
            f"a host merged several backup data files to save space, but {len(lost)} of the repository's recipients "
            "cannot decrypt the merged file",
            where=run.name,
            why="backstay ignores the merged file and keeps the originals for these recipients, so no backups are lost",
        )
