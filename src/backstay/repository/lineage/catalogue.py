"""Reads the manifests of a repository, lineage by lineage, and checks each against the one before it.

The manifests of a lineage are numbered without a gap. Each holds the SHA-256 of its predecessor, and is signed by a writer that
the repository trusts. The numbers begin at 1. After a sweep they may begin later, because old manifests may be deleted (`Floor`).
A break in the chain is an error (`chain-broken`, `signature-wrong`). The manifests after the break cannot be trusted.
`read_lineage` returns the manifests before the break, together with the error (`damage`).

Manifests that a writer signed after its revocation are ignored and do not break the chain, so a thief with the key cannot end a
lineage. Later manifests of other writers still count, because no point needs the runs of another writer's point.

A catalogue shows the result of all maintenance commits (`point_states`): `points` are the backups that stay, and merged
runs take the place of the runs that they replace. So readers need not handle maintenance.
"""

import itertools
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property, partial

from backstay import errors
from backstay.blobs.interface import list_after
from backstay.repository import object_names
from backstay.repository.lineage.manifest import BACKUP, Manifest, Parent, PointFacts, decode_manifest, open_facts
from backstay.repository.repository import Repository, sha256_text
from backstay.runtime.clock import SystemClock
from backstay.text.times import moment_text
lazy from backstay.repository.lineage.maintenance_changes import Floor, Sweep
lazy from backstay.repository.lineage.point_states import PointStates, as_stored, point_states_of, without_history
lazy from backstay.repository.losses import NO_LOSSES, Losses
lazy from backstay.repository.notes.write_offs import written_off

_MOST_NAMED = 10
_NEVER = datetime.min.replace(tzinfo=UTC)


@dataclass(frozen=True)
class Lineage:
    """One history: its manifests of all kinds, in order, and the error that broke the chain after the last of them.

    `ignored` manifests do not count: their writers were revoked, or may not make maintenance commits. `gaps` are missing numbers
    between complete parts of the chain. `bridged` are the manifests whose predecessors were written off: they continue the chain.
    """

    id: str
    manifests: tuple[Manifest, ...]
    damage: errors.BackstayError | None = None
    ignored: tuple[Manifest, ...] = ()
    gaps: tuple[int, ...] = ()
    bridged: tuple[int, ...] = ()

    @property
    def head(self) -> Manifest | None:
        """The newest manifest."""
        return self.manifests[-1] if self.manifests else None

    @property
    def last(self) -> int:
        """The highest sequence, also of ignored manifests; 0 if there are no manifests."""
        return max((manifest.sequence for manifest in (*self.manifests, *self.ignored)), default=0)

    @cached_property
    def branching(self) -> Manifest | None:
        """The first backup, if the lineage has branched off from another one. Only this manifest has a `parent`."""
        return next((manifest for manifest in self.manifests if manifest.parent is not None), None)

    @property
    def parent(self) -> Parent | None:
        """The point from which the lineage has branched off."""
        return None if self.branching is None else self.branching.parent

    @cached_property
    def states(self) -> PointStates:
        """The state of its points after all maintenance commits."""
        return point_states_of(self.manifests, self.ignored)


@dataclass(frozen=True)
class Catalogue:
    """All lineages of a repository."""

    lineages: tuple[Lineage, ...]

    @cached_property
    def points(self) -> tuple[Manifest, ...]:
        """Every backup that stays, oldest first. Within a lineage the sequence decides, because a clock may have been set back."""
        return self._ordered({lineage.id: lineage.states.points for lineage in self.lineages})

    def last_of(self, lineage: str) -> int:
        """The highest sequence of a lineage; 0 if there are no manifests."""
        return next((candidate.last for candidate in self.lineages if candidate.id == lineage), 0)

    def parents_among(self, points: Iterable[Manifest]) -> Mapping[str, str]:
        """For each lineage, the nearest one before it that has any of `points`. Lineages without such an ancestor are absent."""
        present = {point.lineage for point in points}
        parents = {lineage.id: lineage.parent.lineage for lineage in self.lineages if lineage.parent is not None}
        found = {}
        for lineage, parent in parents.items():
            at, passed = parent, {lineage}  # a thief can sign a circle
            while at not in present and at in parents and at not in passed:
                passed.add(at)
                at = parents[at]
            if at in present:
                found[lineage] = at
        return found

    def of_cluster(self, cluster: str) -> tuple[Manifest, ...]:
        """The backups of `cluster`, or all if it is empty. Raises `PointNotFound` if only other clusters have backups."""
        found = tuple(point for point in self.points if cluster in ("", point.cluster))
        if others := self.others_than(cluster) if not found else "":
            raise errors.PointNotFound(
                f"the repository does not contain any backups of the cluster `{cluster}`",
                why=f"it contains backups of {others}",
                next_step="use --cluster to specify a cluster that has backups",
            )
        return found

    def others_than(self, cluster: str) -> str:
        """The clusters that have backups, in one line; empty if `cluster` is among them, or if there are no backups."""
        names = sorted({point.cluster for point in self.points})
        return "" if not cluster or cluster in names else ", ".join(names[:_MOST_NAMED])

    @cached_property
    def expired(self) -> tuple[Manifest, ...]:
        """Backups that are marked and not swept yet, oldest first. They can be recalled."""
        return self._ordered({lineage.id: lineage.states.expired for lineage in self.lineages})

    @cached_property
    def swept(self) -> tuple[Manifest, ...]:
        """Swept backups whose manifests still exist, oldest first. Their runs may still exist too."""
        return self._ordered({lineage.id: lineage.states.swept for lineage in self.lineages})

    @cached_property
    def named_runs(self) -> frozenset[str]:
        """Every run that any manifest names."""
        return frozenset(
            run.name for lineage in self.lineages for manifest in lineage.manifests for run in manifest.runs
        )

    def _ordered(self, chosen: Mapping[str, Sequence[Manifest]]) -> tuple[Manifest, ...]:
        ranks = self._ranks
        return tuple(
            sorted((point for points in chosen.values() for point in points), key=lambda point: ranks[point.id])
        )

    @cached_property
    def _ranks(self) -> Mapping[str, tuple[datetime, int, str, int]]:
        """The sort key of each manifest, by its id.

        A clock may have been set back, so times decide only where no signed link does. A manifest comes after its predecessor,
        and a lineage comes after the point from which it has branched off.
        """
        found: dict[str, tuple[datetime, int, str, int]] = {}
        waiting = {lineage.id: lineage for lineage in self.lineages}

        def rank(lineage: Lineage) -> None:
            latest, depth, parent = _NEVER, 0, lineage.parent
            if parent is not None and parent.lineage in waiting:
                rank(waiting.pop(parent.lineage))
            if parent is not None and (above := found.get(f"{parent.lineage}-{parent.sequence}")):
                latest, depth = above[0], above[1] + 1
            for manifest in lineage.manifests:
                latest = max(latest, manifest.time)
                found[manifest.id] = latest, depth, lineage.id, manifest.sequence

        while waiting:
            rank(waiting.popitem()[1])
        return found

    @property
    def ignored(self) -> tuple[Manifest, ...]:
        """Manifests whose writers were already revoked, or may not make maintenance commits."""
        return tuple(manifest for lineage in self.lineages for manifest in lineage.ignored)

    @property
    def damage(self) -> tuple[errors.BackstayError, ...]:
        """The errors that broke chains."""
        return tuple(lineage.damage for lineage in self.lineages if lineage.damage is not None)

    def require_intact(self) -> Catalogue:
        """Return the catalogue, or raise the first damage."""
        for problem in self.damage:
            raise problem
        return self

    def is_named(self, wanted: str) -> bool:
        """Whether `wanted` is the complete id of a listed point. Such a point can be used despite damage elsewhere."""
        return any(point.id == wanted for point in self.points)


def read_catalogue(repository: Repository) -> Catalogue:
    """Read every manifest. Damage is in the catalogue; only the store's own errors are raised."""
    found = []
    for lineage, numbers in listed_manifests(repository).items():
        read = read_lineage(repository, lineage, numbers)
        if read.damage is not None:
            # A sweep may have removed the oldest manifests since they were listed.
            again = listed_manifests(repository, f"{lineage}/").get(lineage, [])
            if again and again != numbers:
                read = read_lineage(repository, lineage, again)
        found.append(read)
    return Catalogue(tuple(found))


def read_lineage(repository: Repository, lineage: str, sequences: Sequence[int]) -> Lineage:
    """The manifests of one lineage, up to the first that cannot be trusted.

    Numbers can be missing in a copy that was updated after months, or because somebody with a stolen key tries to hide all earlier
    points. The chain may begin after such a gap if a sweep has set a floor, or if a revoked writer made the gap. The manifests
    before the gap count only if they form a complete chain. Otherwise they are ignored: a writer that was suspended for a long time
    may have reused the number of a removed manifest. Manifests that were written off are no gap.
    """
    read = _read_parts(repository, lineage, sequences, repository.losses or NO_LOSSES)
    has_gap = bool(sequences) and sequences[-1] - sequences[0] >= len(sequences)
    if repository.losses is None and (has_gap or read.damage is not None) and written_off(repository).manifests:
        return _read_parts(repository, lineage, sequences, written_off(repository))
    return read


def _read_parts(repository: Repository, lineage: str, sequences: Sequence[int], losses: Losses) -> Lineage:
    sequences = [
        sequence
        for sequence in sequences
        if not losses.has_manifest(lineage, sequence) or _is_readable(repository, lineage, sequence)
    ]
    gaps = [
        index
        for index in range(1, len(sequences))
        if not losses.has_manifests(lineage, sequences[index - 1] + 1, sequences[index] - 1)
    ]
    if gaps:
        ends = itertools.pairwise((0, *gaps, len(sequences)))
        *parts, behind = (_read_chain(repository, lineage, sequences[a:b], losses, follows_gap=a > 0) for a, b in ends)
        if behind.manifests or behind.ignored:
            whole = [*(part for part in parts if part.manifests), behind]
            return Lineage(
                lineage,
                tuple(manifest for part in whole for manifest in part.manifests),
                next((part.damage for part in whole if part.damage is not None), None),
                tuple(manifest for part in whole for manifest in part.ignored),
                tuple(part.last + 1 for part in whole[:-1]),
                tuple(sequence for part in whole for sequence in part.bridged),
            )
    return _read_chain(repository, lineage, sequences, losses)


def _is_readable(repository: Repository, lineage: str, sequence: int) -> bool:
    try:
        read_manifest(repository, lineage, sequence, None)
    except errors.RepositoryNewer:
        return True  # a newer release can read it, so it must not be skipped
    except DAMAGE:
        return False
    return True


def read_end(repository: Repository, lineage: str, sequences: Sequence[int]) -> Lineage:
    """The last manifests of a lineage. `sequences` has their numbers, without a gap. Earlier manifests are not considered."""
    return _read_chain(repository, lineage, sequences, NO_LOSSES, is_end=True)


def _read_chain(
    repository: Repository,
    lineage: str,
    sequences: Sequence[int],
    losses: Losses,
    *,
    follows_gap: bool = False,
    is_end: bool = False,
) -> Lineage:
    manifests: list[Manifest] = []
    ignored: list[Manifest] = []
    before: Manifest | None = None
    damage: errors.BackstayError | None = None
    first = sequences[0] if sequences else 1
    read: dict[int, str] = {}
    bridged: list[int] = []
    try:
        names = [object_names.manifest(lineage, sequence) for sequence in sequences]
        fetched = repository.read_documents(names, partial(_decode, repository))
        for sequence, decoded in zip(sequences, fetched, strict=True):
            if before is not None and not losses.has_manifests(lineage, before.sequence + 1, sequence - 1):
                raise _absent(lineage, before.sequence + 1)
            if before is not None and losses.has_manifest(lineage, sequence - 1):
                bridged.append(sequence)
                before = None
            before = _require_follows(repository, before, decoded())
            read[sequence] = before.sha256
            try:
                is_accepted = is_authorized(repository, before)
            except errors.RepositoryRolledBack as problem:
                # The chain is intact up to here, so users can still restore this point by its id.
                damage, is_accepted = damage or problem, True
            (manifests if is_accepted else ignored).append(before)
    except DAMAGE as problem:
        damage = damage or problem
    lacks_beginning = not losses.has_manifests(lineage, 1, first - 1)
    if lacks_beginning and not is_end and not (follows_gap and ignored and ignored[0].sequence == first):
        floor = floor_of(manifests)
        if floor is None or floor.sequence < first or read.get(floor.sequence) != floor.sha256:
            if isinstance(damage, errors.RepositoryNewer):  # the floor may be in the manifests that were not read
                return Lineage(lineage, (), damage)
            return Lineage(lineage, (), _absent(lineage, first - 1))
    return Lineage(lineage, tuple(manifests), damage, tuple(ignored), bridged=tuple(bridged))


def floor_of(manifests: Sequence[Manifest]) -> Floor | None:
    """The floor that the newest sweep of a chain sets; None if the chain begins at 1."""
    for manifest in reversed(manifests):
        if isinstance(manifest.change, Sweep):
            return manifest.change.floor
    return None


def is_authorized(repository: Repository, manifest: Manifest) -> bool:
    """Whether the writer was allowed to sign this manifest.

    A writer must not sign anything after its revocation, and only maintainers may sign maintenance.

    Raises `RepositoryRolledBack` if an allowed manifest names a trust document that does not exist: somebody may have deleted
    that document to undo a revocation. A manifest by an untrusted writer is not evidence of this.
    """
    if not _is_trusted(repository, manifest):
        return False
    repository.require_trust(manifest.trust, manifest.where)
    return _is_trusted(repository, manifest)


def _is_trusted(repository: Repository, manifest: Manifest) -> bool:
    writer = repository.trust.writer(manifest.writer)
    return writer is not None and writer.is_authorized(
        manifest.lineage, manifest.sequence, is_maintenance=manifest.kind != BACKUP
    )


def read_manifest(repository: Repository, lineage: str, sequence: int, before: Manifest | None) -> Manifest:
    """Read one manifest. It must follow `before`, if given. The repository must know its writer, who may be revoked by now.

    Raises the reason why the manifest cannot be trusted. Manifest number 1 has no predecessor.
    """
    name = object_names.manifest(lineage, sequence)
    return _require_follows(repository, before, _decode(repository, name, repository.fetch(name)))


def _decode(repository: Repository, name: str, data: bytes) -> Manifest:
    _, lineage, sequence = name.split("/")
    sha256, checked = sha256_text(data), repository.checked
    manifest = decode_manifest(data, lineage, int(sequence), repository.id, sha256, is_checked=checked.has(sha256))
    checked.add(sha256)
    return manifest


def _require_follows(repository: Repository, before: Manifest | None, manifest: Manifest) -> Manifest:
    """Return `manifest`, if the repository knows its writer and it follows `before`."""
    if repository.trust.writer(manifest.writer) is None:
        repository.check_for_trust_document(manifest.trust)  # the writer may have been admitted a moment ago
    if repository.trust.writer(manifest.writer) is None:
        raise errors.SignatureWrong(
            f"`{manifest.where}` is signed by a key that the repository does not trust",
            where=manifest.where,
            why=f"the key is {manifest.writer}",
        )
    wanted = "" if manifest.sequence == 1 else before.sha256 if before is not None else manifest.previous
    if manifest.previous != wanted:
        raise errors.ChainBroken(
            f"the signed chain of backups is broken: `{manifest.where}` does not link to the previous entry",
            where=manifest.where,
            why="each entry must contain the hash of the previous entry, but this entry contains a different hash",
        )
    return manifest


def head_number(repository: Repository, lineage: str, known: int = 0) -> int:
    """The highest sequence among the stored manifests of a lineage; 0 if there are no manifests.

    If the manifest with the number `known` still exists, the older ones are not listed.
    """
    prefix = f"{object_names.MANIFESTS}{lineage}/"
    blobs = list_after(repository.store, prefix, object_names.manifest(lineage, known - 1)) if known else ()
    if all(blob.name != object_names.manifest(lineage, known) for blob in blobs):
        blobs = repository.store.list(prefix)
    positions = (object_names.parse_manifest_name(blob.name) for blob in blobs)
    return max((position[1] for position in positions if position is not None), default=0)


def without_lost_history(repository: Repository, point: Manifest) -> Manifest:
    """The point, but state-only if a sweep has deleted its history. A recall cannot bring that history back."""
    if point.is_state_only or not point.may_lack_history:
        return point
    sizes = {blob.name: blob.size for blob in repository.store.list(f"{object_names.RUNS}{point.lineage}/")}
    return without_history(point) if as_stored(point, sizes).is_state_only else point


def facts_of(repository: Repository, manifest: Manifest) -> PointFacts:
    """The facts of a point; a state-only point has no history. Raises `KeyUnavailable`, `ObjectDamaged`."""
    try:
        facts = open_facts(manifest, repository.id, repository.key_of)
    except errors.KeyUnavailable as problem:
        raise errors.KeyUnavailable(
            f"the backup from {moment_text(manifest.time, SystemClock().now())} UTC requires a private key, such as "
            "operator.key",
            where=problem.where,
            why=problem.why,
            next_step=problem.next_step,
        ) from problem
    return facts.of_state if manifest.is_state_only else facts


def readable_facts(repository: Repository, manifest: Manifest) -> PointFacts | None:
    """The facts of a point, or None if no identity opens it."""
    try:
        return facts_of(repository, manifest)
    except errors.KeyUnavailable:
        return None


BROKEN = (errors.ChainBroken, errors.SignatureWrong, errors.ObjectDamaged)
"""Errors of a document that exists but cannot be trusted."""

DAMAGE = (*BROKEN, errors.ObjectMissing, errors.RepositoryNewer)
"""Errors of a document itself, not of the connection to the storage."""


def _absent(lineage: str, sequence: int) -> errors.BackstayError:
    where = object_names.manifest(lineage, sequence)
    return errors.ChainBroken(
        f"the signed chain of backups has a gap: `{where}` is missing even though later entries exist", where=where
    )


def listed_manifests(repository: Repository, below: str = "") -> dict[str, list[int]]:
    """The sequences of the stored manifests, in order, by lineage."""
    sequences: dict[str, list[int]] = {}
    for blob in repository.store.list(object_names.MANIFESTS + below):
        position = object_names.parse_manifest_name(blob.name)
        if position is not None:
            sequences.setdefault(position[0], []).append(position[1])
    return {lineage: sorted(sequences[lineage]) for lineage in sorted(sequences)}
