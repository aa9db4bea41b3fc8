"""The types for making a point: its facts, its writer, its place in a lineage, and the committed point."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from backstay.crypto.object_encryption import EpochKey
from backstay.crypto.signatures import SigningKey
from backstay.repository.archive.history import Archived
from backstay.repository.lineage.manifest import FileFacts, HashFacts, Manifest, Parent, PointFacts
from backstay.repository.lineage.public_facts import NO_FACTS, PublicFacts
from backstay.repository.points.companions import CompanionsDraft
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Entropy
from backstay.telemetry import Progress


def _nothing() -> None:
    """The default of `BackupDraft.confirm`."""


def _no_archive(memory: WriterMemory, revision: int) -> None:
    """The default of `BackupDraft.archived`."""


@dataclass(frozen=True, slots=True)
class BackupDraft:
    """The facts about a point that is to be made."""

    cluster: str
    file: FileFacts
    hash_kv: HashFacts
    source: Mapping[str, str]
    tags: tuple[str, ...] = ()
    companions: CompanionsDraft | None = None
    lineage: str = ""
    """The lineage to continue if the writer remembers no backup. If empty, it is the newest lineage of the cluster."""
    differs: str = ""
    """Why the source does not continue the last point, if the caller knows this. Then the new point begins a new lineage."""
    next_lineage: str = ""
    """The lineage of a point that `differs`. Other hosts may have begun it already. If empty, it is a new one."""
    public: PublicFacts = NO_FACTS
    """What the caller has found. Without a comparison, a point counts as compared if the writer remembers the point before it."""
    archived: Callable[[WriterMemory, int], Archived | None] = _no_archive
    """Returns the archive's records between the last point and a revision; None if the archive lacks some of them."""
    confirm: Callable[[], None] = _nothing
    """Called right before the commit, and again if another writer was faster; raises if the point must not be made."""

    @property
    def cluster_id(self) -> str:
        """etcd's id of the cluster, in hex; empty if the source is a file."""
        return self.source.get("cluster", "")


@dataclass(frozen=True, slots=True)
class Writer:
    """The writer of a point, with its key and a directory for temporary sealed data. `epoch` is None for a plaintext repository."""

    key: SigningKey
    epoch: EpochKey | None
    now: datetime
    entropy: Entropy
    spill: Path
    progress: Progress
    rule: BaseRule = field(default_factory=BaseRule)


@dataclass(frozen=True, slots=True)
class LineageTip:
    """The end of a lineage, where the new point is added. `since` is the highest sequence that the writer has read."""

    lineage: str
    since: int
    parent: Parent | None = None


@dataclass(frozen=True, slots=True)
class CommittedPoint:
    """A point that was committed. `memory` is what the writer must remember for the next backup."""

    manifest: Manifest
    facts: PointFacts
    memory: WriterMemory
    new_bytes: int
    new_runs: frozenset[str]
    base_reason: str
    """Why a base was made; empty when only new records were written."""
    is_complete: bool = False
    """Whether it has every record since the last point, also those that were compacted away."""
