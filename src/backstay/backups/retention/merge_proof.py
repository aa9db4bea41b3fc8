"""Proves merged runs by reading them: a signed commit alone is not enough to delete the runs that they replace.

A host remembers the rows that it has merged or proven (`backups.create.host_state`) and does not read them again. A host without an
identity cannot prove anything, so the replaced runs stay until a host with an identity has proven the merged run.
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
    """The ids of proven `rows`, the ids of rows that this host cannot decrypt (`unread`), and findings about wrong rows.

    `doubtful` has the ids of rows that are not proven, although the replaced runs still exist.
    """

    rows: frozenset[str]
    unread: frozenset[str] = frozenset()
    doubtful: frozenset[str] = frozenset()
    findings: tuple[Finding, ...] = ()


def prove_rows(
    repository: Repository, lineages: Sequence[Lineage], sizes: Mapping[str, int], known: Collection[str]
) -> MergeProofs:
    """Compare each merged run with its originals, if they still exist. Skips `known` rows. Raises the errors of the storage."""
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
            # A merged run can replace earlier merged runs. As long as an earlier merged run is not proven, the runs that it has
            # replaced are compared instead.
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
    """For each merged run, the points that use it."""
    states = lineage.states
    points = dict[str, list[Manifest]]()
    for point in (*states.points, *states.expired, *states.swept):
        for name in point.replaced:
            points.setdefault(name, []).append(point)
    return points


class Compactions:
    """The compact revisions of the points of a lineage. Each point is opened once."""

    def __init__(self, repository: Repository, lineage: Lineage, sizes: Mapping[str, int]) -> None:
        self._repository = repository
        self._sizes = sizes
        self._named = {manifest.sequence: manifest for manifest in lineage.manifests}
        self._known: dict[int, int] = {}

    def lowest(self, points: Sequence[Manifest]) -> int:
        """The lowest compact revision of `points`. Raises `KeyUnavailable`."""
        return min(self._of(point) for point in points)

    def _of(self, point: Manifest) -> int:
        if point.sequence not in self._known:
            # A faded history that is still stored may be recalled.
            faded = point.is_state_only and not has_history(self._named[point.sequence], self._sizes)
            facts = facts_of(self._repository, replace(point, is_state_only=faded))
            self._known[point.sequence] = facts.compact_revision
        return self._known[point.sequence]


def _require_recipients(repository: Repository, run: RunReference, originals: Sequence[RunReference]) -> None:
    """Raise `PointUnproven` if a recipient can open all originals, but has no slot for the merged run."""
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
