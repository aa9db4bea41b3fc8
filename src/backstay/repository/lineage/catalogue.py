"""Read the manifests of a repository and validate the hash chain of each backup lineage.

The manifests of a lineage are numbered consecutively. Each contains the SHA-256 of its predecessor and is signed by a
writer that the repository trusts. Numbering starts at 1, but the first stored manifest may have a higher number because
pruning can delete old manifests (see `Floor`). A broken chain is an error (`chain-broken`, `signature-wrong`), and the
manifests after that position cannot be trusted. `read_lineage` returns the preceding manifests together with the error
(`damage`).

Manifests that a writer signed after its revocation are ignored and do not break the chain, so that an attacker with a
revoked key cannot cut off a lineage. Later manifests from other writers remain valid because a backup does not depend
on the data files of another writer's backup.

A catalogue already reflects all maintenance commits (see `point_states`), so callers do not have to handle them:
`points` contains the retained backups, with merged data files substituted for the originals.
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
    """A chain of consecutive backups, with its backup and maintenance manifests in sequence order.

    * `damage`: the error that broke the chain after these manifests, if any
    * `ignored`: manifests from hosts that were revoked or are not authorised to perform maintenance
    * `gaps`: the first missing sequence number of each gap between intact parts of the chain
    * `bridged`: the sequence numbers at which the chain resumes after manifests that were acknowledged as lost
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
        """The highest sequence number, including ignored manifests, or 0 if there are no manifests."""
        return max((manifest.sequence for manifest in (*self.manifests, *self.ignored)), default=0)

    @cached_property
    def branching(self) -> Manifest | None:
        """The manifest with which this chain of backups branched off from another chain, normally its first backup.
        None if the chain did not branch off or the manifest was pruned.
        """
        return next((manifest for manifest in self.manifests if manifest.parent is not None), None)

    @property
    def parent(self) -> Parent | None:
        """The backup from which this lineage branched, if any."""
        return None if self.branching is None else self.branching.parent

    @cached_property
    def states(self) -> PointStates:
        """The current status of each backup in this chain, such as marked for deletion or pruned. It is the result of
        applying all recorded maintenance changes.
        """
        return point_states_of(self.manifests, self.ignored)


@dataclass(frozen=True)
class Catalogue:
    """All backup lineages in a repository."""

    lineages: tuple[Lineage, ...]

    @cached_property
    def points(self) -> tuple[Manifest, ...]:
        """The retained backups, oldest first. Backups within a lineage are ordered by sequence number because the clock
        may have been set back.
        """
        return self._ordered({lineage.id: lineage.states.points for lineage in self.lineages})

    def last_of(self, lineage: str) -> int:
        """Return the highest sequence number in a lineage, or 0 if it has no manifests."""
        return next((candidate.last for candidate in self.lineages if candidate.id == lineage), 0)

    def parents_among(self, points: Iterable[Manifest]) -> Mapping[str, str]:
        """Map each chain of backups (lineage) to its nearest ancestor, considering only ancestors that have a backup in
        `points`. Chains without such an ancestor are omitted.
        """
        present = {point.lineage for point in points}
        parents = {lineage.id: lineage.parent.lineage for lineage in self.lineages if lineage.parent is not None}
        found = {}
        for lineage, parent in parents.items():
            # Track the backup chains already visited. An attacker could sign manifests whose parent links form a cycle.
            at, passed = parent, {lineage}
            while at not in present and at in parents and at not in passed:
                passed.add(at)
                at = parents[at]
            if at in present:
                found[lineage] = at
        return found

    def of_cluster(self, cluster: str) -> tuple[Manifest, ...]:
        """Return the backups of `cluster`, or all backups if `cluster` is empty. Raises `PointNotFound` if only other
        clusters have backups.
        """
        found = tuple(point for point in self.points if cluster in ("", point.cluster))
        if others := self.others_than(cluster) if not found else "":
            raise errors.PointNotFound(
                f"the repository does not contain any backups of the cluster `{cluster}`",
                why=f"it contains backups of {others}",
                next_step="use --cluster to specify a cluster that has backups",
            )
        return found

    def others_than(self, cluster: str) -> str:
        """Suggest alternatives if `cluster` has no backups: return a comma-separated list of up to ten clusters that
        do. The result is an empty string if `cluster` has backups or no name was given.
        """
        names = sorted({point.cluster for point in self.points})
        return "" if not cluster or cluster in names else ", ".join(names[:_MOST_NAMED])

    @cached_property
    def expired(self) -> tuple[Manifest, ...]:
        """The backups that are marked for deletion but not yet pruned, oldest first. They can still be unmarked."""
        return self._ordered({lineage.id: lineage.states.expired for lineage in self.lineages})

    @cached_property
    def swept(self) -> tuple[Manifest, ...]:
        """The pruned backups whose manifests still exist, oldest first. Their data files may also still exist."""
        return self._ordered({lineage.id: lineage.states.swept for lineage in self.lineages})

    @cached_property
    def named_runs(self) -> frozenset[str]:
        """The names of all data files referenced by a manifest, not counting ignored manifests."""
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
        """Maps each manifest ID to a key that sorts the manifests chronologically.

        Timestamps alone are unreliable because the clock may have been set back, so the signed links between manifests
        take precedence. A manifest always sorts after its predecessor, and a backup chain sorts after the backup from
        which it branched.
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
        """The manifests signed by writers that were already revoked or are not authorised to make maintenance commits."""
        return tuple(manifest for lineage in self.lineages for manifest in lineage.ignored)

    @property
    def damage(self) -> tuple[errors.BackstayError, ...]:
        """The errors of all lineages whose manifest chain is broken."""
        return tuple(lineage.damage for lineage in self.lineages if lineage.damage is not None)

    def require_intact(self) -> Catalogue:
        """Return the catalogue, or raise the first error if a manifest chain is broken."""
        for problem in self.damage:
            raise problem
        return self

    def is_named(self, wanted: str) -> bool:
        """Check whether `wanted` is the full ID of a retained backup. A backup selected by its full ID can be used even
        if other manifests are corrupt.
        """
        return any(point.id == wanted for point in self.points)


def read_catalogue(repository: Repository) -> Catalogue:
    """Read all manifests into a catalogue. Corruption is recorded in the catalogue, and storage errors are propagated."""
    found = []
    for lineage, numbers in listed_manifests(repository).items():
        read = read_lineage(repository, lineage, numbers)
        if read.damage is not None:
            # The oldest manifests may have been pruned since they were listed.
            again = listed_manifests(repository, f"{lineage}/").get(lineage, [])
            if again and again != numbers:
                read = read_lineage(repository, lineage, again)
        found.append(read)
    return Catalogue(tuple(found))


def read_lineage(repository: Repository, lineage: str, sequences: Sequence[int]) -> Lineage:
    """Read the manifests of one lineage (a chain of backups), stopping at the first manifest that cannot be trusted.

    A gap in the sequence numbers can be harmless, for example in a replica that was not updated for months. However, an
    attacker with a stolen key could also create one to hide all earlier backups.

    The chain may therefore start after a gap only if a prune recorded that the older manifests may be deleted (see
    `Floor`), or if a revoked writer created the gap. Manifests that an operator has acknowledged as lost do not count
    as a gap.

    Manifests before a gap are accepted only if they form a complete chain, because a writer that was suspended for a
    long time may have reused the number of a deleted manifest.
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
        return True  # A newer release can read this manifest, so it must not be skipped.
    except DAMAGE:
        return False
    return True


def read_end(repository: Repository, lineage: str, sequences: Sequence[int]) -> Lineage:
    """Read the last manifests of a lineage, ignoring earlier ones. `sequences` must contain consecutive sequence numbers."""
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
                # The chain is intact up to this manifest, so users can still restore the backup by its ID.
                damage, is_accepted = damage or problem, True
            (manifests if is_accepted else ignored).append(before)
    except DAMAGE as problem:
        damage = damage or problem
    lacks_beginning = not losses.has_manifests(lineage, 1, first - 1)
    if lacks_beginning and not is_end and not (follows_gap and ignored and ignored[0].sequence == first):
        floor = floor_of(manifests)
        if floor is None or floor.sequence < first or read.get(floor.sequence) != floor.sha256:
            # Do not report the oldest manifests as missing if a later one needs a newer backstay release. That manifest
            # may record that they were pruned.
            if isinstance(damage, errors.RepositoryNewer):
                return Lineage(lineage, (), damage)
            return Lineage(lineage, (), _absent(lineage, first - 1))
    return Lineage(lineage, tuple(manifests), damage, tuple(ignored), bridged=tuple(bridged))


def floor_of(manifests: Sequence[Manifest]) -> Floor | None:
    """Return the oldest manifest that must still exist, as recorded by the latest prune. Return None if no prune has
    recorded one, in which case the chain of manifests starts at sequence number 1.
    """
    for manifest in reversed(manifests):
        if isinstance(manifest.change, Sweep):
            return manifest.change.floor
    return None


def is_authorized(repository: Repository, manifest: Manifest) -> bool:
    """Check whether the manifest's writer was authorised to sign it. The writer must not have been revoked by then, and
    only maintenance hosts may sign maintenance commits.

    An attacker could undo a revocation by deleting the newest list of trusted writers (a trust document). To detect
    this, `RepositoryRolledBack` is raised if an authorised manifest refers to a trust document that does not exist.
    Unauthorised manifests cannot trigger this error.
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
    """Read one manifest and, if `before` is given, check that it links to that predecessor. Manifest 1 has no
    predecessor.

    The writer must be known to the repository, but may have been revoked. Raises an error if the manifest cannot be
    trusted.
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
    """Check that `manifest` is signed by a key that the repository knows and contains the hash of the previous manifest
    (`before`). Return `manifest` unchanged.
    """
    if repository.trust.writer(manifest.writer) is None:
        repository.check_for_trust_document(manifest.trust)  # The writer may have been granted access very recently.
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
    """Return the highest sequence number among the stored manifests of a lineage, or 0 if there are none.

    If manifest number `known` still exists, older manifests are not listed.
    """
    prefix = f"{object_names.MANIFESTS}{lineage}/"
    blobs = list_after(repository.store, prefix, object_names.manifest(lineage, known - 1)) if known else ()
    if all(blob.name != object_names.manifest(lineage, known) for blob in blobs):
        blobs = repository.store.list(prefix)
    positions = (object_names.parse_manifest_name(blob.name) for blob in blobs)
    return max((position[1] for position in positions if position is not None), default=0)


def without_lost_history(repository: Repository, point: Manifest) -> Manifest:
    """Return the backup's manifest, flagged as having no revision history if pruning has deleted the history files.

    Cancelling a backup's pending deletion does not bring back history files that were already deleted.
    """
    if point.is_state_only or not point.may_lack_history:
        return point
    sizes = {blob.name: blob.size for blob in repository.store.list(f"{object_names.RUNS}{point.lineage}/")}
    return without_history(point) if as_stored(point, sizes).is_state_only else point


def facts_of(repository: Repository, manifest: Manifest) -> PointFacts:
    """Decrypt and return a backup's private metadata, adjusted if its revision history has been removed.

    Raises `KeyUnavailable` or `ObjectDamaged`.
    """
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
    """Return a backup's private metadata, or None if no available key can decrypt it."""
    try:
        return facts_of(repository, manifest)
    except errors.KeyUnavailable:
        return None


BROKEN = (errors.ChainBroken, errors.SignatureWrong, errors.ObjectDamaged)
"""The errors raised for a document that exists but cannot be trusted."""

DAMAGE = (*BROKEN, errors.ObjectMissing, errors.RepositoryNewer)
"""The errors caused by a document itself rather than by the connection to the storage backend."""


def _absent(lineage: str, sequence: int) -> errors.BackstayError:
    where = object_names.manifest(lineage, sequence)
    return errors.ChainBroken(
        f"the signed chain of backups has a gap: `{where}` is missing even though later entries exist", where=where
    )


def listed_manifests(repository: Repository, below: str = "") -> dict[str, list[int]]:
    """Return the sorted sequence numbers of the stored manifests, grouped by lineage."""
    sequences: dict[str, list[int]] = {}
    for blob in repository.store.list(object_names.MANIFESTS + below):
        position = object_names.parse_manifest_name(blob.name)
        if position is not None:
            sequences.setdefault(position[0], []).append(position[1])
    return {lineage: sorted(sequences[lineage]) for lineage in sorted(sequences)}
