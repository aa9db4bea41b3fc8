"""Types used to create a backup: its metadata, its writer, its position in the cluster's chain of backups (lineage) and
the committed result.
"""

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
    """Do nothing. This is the default for `BackupDraft.confirm`."""


def _no_archive(memory: WriterMemory, revision: int) -> None:
    """Return no archived records. This is the default for `BackupDraft.archived`."""


@dataclass(frozen=True, slots=True)
class BackupDraft:
    """The metadata and options for a backup that is about to be created."""

    cluster: str
    file: FileFacts
    hash_kv: HashFacts
    source: Mapping[str, str]
    tags: tuple[str, ...] = ()
    companions: CompanionsDraft | None = None
    lineage: str = ""
    """The chain of backups (lineage) to add this backup to, if the host has no record of its previous backup. If empty,
    the newest lineage is normally used.
    """
    differs: str = ""
    """The reason why etcd's data does not follow on from the previous backup, if the caller knows one. If set, the
    backup normally starts a new chain (lineage).
    """
    next_lineage: str = ""
    """The chain of backups (lineage) to use if etcd's data does not follow on from the previous backup (see `differs`).
    Another host may already have started this chain. If empty, a new chain is created.
    """
    public: PublicFacts = NO_FACTS
    """The results of the caller's checks on the backup, to be stored unencrypted in the manifest.

    They may include a comparison with an earlier backup. Without one, the backup may be marked as not compared if this
    host has no record of the previous backup.
    """
    archived: Callable[[WriterMemory, int], Archived | None] = _no_archive
    """A callback that reads the change archive from the previous backup up to a given revision. It returns the records,
    or None if any are missing.
    """
    confirm: Callable[[], None] = _nothing
    """A callback that raises an exception if the backup must be aborted. It is called just before the commit, and again
    after a concurrent commit.
    """

    @property
    def cluster_id(self) -> str:
        """The etcd cluster ID in hex, or an empty string if the source is a file."""
        return self.source.get("cluster", "")


@dataclass(frozen=True, slots=True)
class Writer:
    """The context for writing a backup, including the signing key and a directory for encrypted temporary data. `epoch`
    is None for a plaintext repository.
    """

    key: SigningKey
    epoch: EpochKey | None
    now: datetime
    entropy: Entropy
    spill: Path
    progress: Progress
    rule: BaseRule = field(default_factory=BaseRule)


@dataclass(frozen=True, slots=True)
class LineageTip:
    """The position in a lineage (chain of backups) at which a new backup is appended. `since` is the highest manifest
    sequence number that the writer has read.
    """

    lineage: str
    since: int
    parent: Parent | None = None


@dataclass(frozen=True, slots=True)
class CommittedPoint:
    """A committed backup. `memory` is the state that the writer must persist for the next backup."""

    manifest: Manifest
    facts: PointFacts
    memory: WriterMemory
    new_bytes: int
    new_runs: frozenset[str]
    base_reason: str
    """The reason for taking a full backup, or an empty string for an incremental backup."""
    is_complete: bool = False
    """Whether the backup contains every key-value record since the previous backup, including records that etcd has compacted."""
