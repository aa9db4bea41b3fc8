"""Manifests: the signed documents that describe a backup or a maintenance commit (docs/formats/repository.md, section
3).

Anyone with access to the storage can read the lineage, sequence number and time, and the names and sizes of the data
files. Revisions, digests, the source and the tags are stored in an encrypted section that only the repository's
recipients can decrypt.
"""

import base64
import binascii
import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from operator import attrgetter

from backstay import errors
from backstay.crypto.object_encryption import (
    HEADER_SIZE,
    LENGTH_SIZE,
    TRAILER_SIZE,
    EpochKey,
    ObjectClass,
    SealReader,
    SealWriter,
    damaged,
    decode_header,
    decode_trailer,
)
from backstay.crypto.signatures import SigningKey, parse_object, read_document, sign_document
from backstay.repository import format_1, object_names
from backstay.repository.document_fields import FORMAT_1, NEWEST_FORMAT, Fields, head_of, open_document, time_text
from backstay.repository.lineage.public_facts import NO_FACTS, PublicFacts, decode_public_facts
from backstay.repository.lineage.references import RunReference as RunReference
from backstay.repository.lineage.references import SlotReference as SlotReference
from backstay.repository.lineage.references import parse_manifest, runs_in, slots_in
from backstay.repository.typed_fields import encode_fields
lazy from backstay.formats.assessment import Assessment
lazy from backstay.formats.comparison import Comparison, ComparisonResult
lazy from backstay.repository.compression import pack, unpack
lazy from backstay.repository.lineage.maintenance_changes import KINDS, Change, Merge, decode_change, encode_change
lazy from backstay.repository.points.merge import CompactionRule
lazy from backstay.repository.run.reader import Keys

BACKUP = "backup"
_CLUSTER = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_ANY_CLUSTER = r"[^\x00-\x1f\x7f]+"
"""The pattern for cluster names in existing manifests. It is permissive because releases up to commit 6084967 allowed any name."""
_HASH = "[0-9a-f]{64}"
_KIND, _SIZE = attrgetter("kind"), attrgetter("size")


@dataclass(frozen=True, slots=True)
class FileFacts:
    """The expected size and hashes of the bbolt file that results from restoring a backup unmodified, with its revision
    history.

    `pages_sha256` is the SHA-256 of the file's pages, with pages 0 and 1 hashed last. `hash` is the HASH reported by
    `snapshot status`.
    """

    pages_sha256: str
    size: int
    page_size: int
    hash: int


@dataclass(frozen=True, slots=True)
class HashFacts:
    """The HashKV of the source at `revision`. The hash also depends on `compact_revision`."""

    hash: int
    revision: int
    compact_revision: int


@dataclass(frozen=True, slots=True)
class PointFacts:
    """The private section of a manifest, which contains the backup's revisions, digests and counts."""

    revision: int
    compact_revision: int
    keeps_tombstones: bool
    normalised: int
    keys: int
    records: int
    state_digest: str
    records_digest: str
    entries_digest: str
    file: FileFacts
    hash_kv: HashFacts
    source: Mapping[str, str]
    tags: tuple[str, ...] = ()

    @property
    def of_state(self) -> PointFacts:
        """The metadata after the revision history has been removed, as if the source had been compacted at the backup's
        revision.

        `file`, `records_digest` and `hash_kv` still describe the original source.
        """
        return replace(self, compact_revision=self.revision, keeps_tombstones=True, normalised=0, records=self.keys)

    @property
    def rule(self) -> CompactionRule:
        """The compaction to apply when reading this backup's data files. It drops the key-value records that etcd had
        already compacted when the backup was taken.
        """
        return CompactionRule(self.compact_revision, self.keeps_tombstones)


@dataclass(frozen=True, slots=True)
class Parent:
    """The backup in another lineage from which a lineage branched."""

    lineage: str
    sequence: int


@dataclass(frozen=True, slots=True)
class Manifest:
    """A repository manifest, with its public fields and its encrypted private section. `sha256` is the hash of the
    whole document.

    A manifest records either a backup or a maintenance operation. A backup has a private section and no `change`. A
    maintenance operation has a `change` and no private section.

    If `is_state_only` is set (see `point_states`), the files with the backup's revision history are marked for deletion
    or no longer exist, so it can be restored only to its own revision.
    """

    lineage: str
    sequence: int
    previous: str
    parent: Parent | None
    kind: str
    cluster: str
    time: datetime
    trust: int
    runs: tuple[RunReference, ...]
    slots: tuple[SlotReference, ...]
    sealed: bytes = field(repr=False)
    writer: str = ""
    sha256: str = field(default="", compare=False)
    change: Change | None = None
    format: int = NEWEST_FORMAT
    public: PublicFacts = NO_FACTS
    is_state_only: bool = field(default=False, compare=False)
    may_lack_history: bool = field(default=False, compare=False)
    """Whether a prune has selected this backup's revision history files for deletion. They may still exist if the
    deletion was cancelled in time.
    """
    replaced: Mapping[str, tuple[RunReference, ...]] = field(default_factory=dict, compare=False, repr=False)
    """The original data files that each merged file replaced, indexed by the merged file's name."""
    fallback: Manifest | None = field(default=None, compare=False, repr=False)
    """A version of this manifest to use if the backup's original data files have been deleted.

    Unlike this manifest, it may refer to files that were merged by a host whose signing key has since been revoked. The
    records in those files are verified against digests.
    """

    @property
    def id(self) -> str:
        """The user-visible backup ID."""
        return f"{self.lineage}-{self.sequence}"

    @property
    def where(self) -> str:
        """The name of the object that contains the manifest."""
        return object_names.manifest(self.lineage, self.sequence)

    @property
    def comparison(self) -> Comparison | None:
        """The result of the writer's comparison of this backup with its previous backup. None if the manifest does not
        record one, as with backups from earlier releases.
        """
        return self.public.comparison

    @property
    def assessment(self) -> Assessment:
        """The writer's assessment of whether this backup is up to date, readable and complete."""
        return self.public.assessment

    @property
    def original(self) -> tuple[str, int]:
        """The position of this backup: its lineage (chain of backups) and sequence number. If this backup replaces a
        lost one, this is the lost backup's position.
        """
        comparison = self.comparison
        if comparison is None or comparison.outcome is not ComparisonResult.REPLACES or not comparison.other:
            return self.lineage, self.sequence
        lineage, _, sequence = comparison.other.partition("-")
        return lineage, int(sequence)

    @property
    def stored_bytes(self) -> int:
        """The total size of the backup's data files, including files shared with other backups."""
        return sum(map(_SIZE, self.runs))

    @property
    def objects(self) -> tuple[RunReference | SlotReference, ...]:
        """All data files and key slots that the backup requires."""
        return (*self.runs, *self.slots)

    def is_after(self, other: Manifest) -> bool:
        """Check whether this backup was taken after `other`. Within a lineage, sequence numbers are compared because
        the clock may have been set back.
        """
        lineage, sequence = self.original
        other_lineage, other_sequence = other.original
        return sequence > other_sequence if lineage == other_lineage else self.time > other.time

    def of_kind(self, *kinds: ObjectClass) -> tuple[RunReference, ...]:
        """Return the data files of the given classes in manifest order."""
        return tuple(run for run in self.runs if run.kind in kinds)

    def has_kind(self, kind: ObjectClass) -> bool:
        """Check whether the manifest references a data file of class `kind`."""
        return kind in map(_KIND, self.runs)


def require_cluster(name: str) -> str:
    """Return `name`, or raise `Usage` if it is not a valid cluster name."""
    if not _CLUSTER.fullmatch(name):
        better = re.sub(r"[^A-Za-z0-9._-]+", "-", name).strip("-._")[:63]
        raise errors.Usage(
            f"`{name[:100]}` is not a valid cluster name",
            why="a name must begin with a letter or digit and can be up to 63 characters long, using only letters, "
            "digits, `.`, `_` and `-`",
            next_step=f"use the name {better}" if better else "",
        )
    return name


def seal_facts(facts: PointFacts, repository: str, epoch: EpochKey | None, salt: bytes) -> bytes:
    """Encode and encrypt the private section of a manifest."""
    content = json.dumps(asdict(facts), sort_keys=True, separators=(",", ":")).encode()
    seal = SealWriter(ObjectClass.MANIFEST, repository, epoch, salt)
    return seal.header + seal.finish(pack(content))


def open_facts(manifest: Manifest, repository: str, keys: Keys) -> PointFacts:
    """Decrypt and decode the private section of a manifest. Raises `KeyUnavailable`, `ObjectDamaged` or `RepositoryNewer`."""
    where, data = manifest.where, manifest.sealed
    header = decode_header(data, where)
    trailer = decode_trailer(data[-TRAILER_SIZE:], len(data), where)
    if header.kind is not ObjectClass.MANIFEST or trailer.offset != HEADER_SIZE or trailer.number != 0:
        raise damaged(where, "its private section is not an encrypted manifest")
    seal = SealReader(header, repository, keys(header.epoch, where), where)
    content = seal.open(0, data[HEADER_SIZE + LENGTH_SIZE : -TRAILER_SIZE], is_last=True)
    return _facts(Fields(parse_object(unpack(content, where), where), where, manifest.format))


def encode_manifest(manifest: Manifest, repository: str, key: SigningKey) -> bytes:
    """Serialise the manifest and sign it with the writer's key."""
    parent = manifest.parent
    change = {} if manifest.change is None else {"change": encode_change(manifest.change)}
    public = encode_fields(manifest.public) if manifest.kind == BACKUP else {}
    return sign_document(
        head_of("manifest", repository)
        | {
            "lineage": manifest.lineage,
            "sequence": manifest.sequence,
            "previous": manifest.previous,
            "parent": None if parent is None else {"lineage": parent.lineage, "sequence": parent.sequence},
            "kind": manifest.kind,
            "cluster": manifest.cluster,
            "time": time_text(manifest.time),
            "trust": manifest.trust,
            "runs": [{"class": run.kind.label, "name": run.name, "size": run.size} for run in manifest.runs],
            "slots": [{"name": slot.name, "size": slot.size, "sha256": slot.sha256} for slot in manifest.slots],
            "private": base64.b64encode(manifest.sealed).decode(),
        }
        | change
        | public,
        key,
    )


def decode_manifest(
    data: bytes, lineage: str, sequence: int, repository: str, sha256: str, *, is_checked: bool = False
) -> Manifest:
    """Decode a manifest and verify its signature. Raises `SignatureWrong`, `ChainBroken`, `ObjectDamaged` or
    `RepositoryNewer`.

    `is_checked` indicates that the signature of the same bytes has already been verified (see `signature_cache`). The
    caller must check whether `writer` was authorised to sign the manifest (see `catalogue`).
    """
    where = object_names.manifest(lineage, sequence)
    document = read_document(data, where, parse=parse_manifest, is_checked=is_checked)
    fields = open_document(document.fields, "manifest", where, repository)
    if fields.text("lineage", object_names.LINEAGE) != lineage or fields.number("sequence", 1) != sequence:
        raise errors.ChainBroken(
            f"`{where}` contains the manifest for a different file name, which means that the file has been renamed "
            "or replaced",
            where=where,
        )
    parent = fields.optional_object("parent")
    kind = fields.text("kind", "[a-z-]{1,40}")
    if kind != BACKUP and kind not in KINDS.values():
        raise errors.RepositoryNewer(
            f"this version of backstay cannot read `{where}`",
            where=where,
            why=f"the file is of an unknown kind: `{kind}`",
        )
    sealed = _base64(fields)
    public = format_1.decode_salt(sealed[format_1.SALT]) if fields.format == FORMAT_1 else decode_public_facts(fields)
    manifest = Manifest(
        lineage,
        sequence,
        fields.text("previous", f"({_HASH})?"),
        None if parent is None else Parent(parent.text("lineage", object_names.LINEAGE), parent.number("sequence", 1)),
        kind,
        fields.text("cluster", _ANY_CLUSTER),
        fields.time("time"),
        fields.number("trust", 1),
        runs_in(fields),
        slots_in(fields),
        sealed,
        document.key,
        sha256,
        None if kind == BACKUP else decode_change(kind, sequence, fields.object("change")),
        fields.format,
        public,
    )
    if parent is not None:
        parent.finish()
    fields.finish()
    _check_runs(manifest)
    return manifest


def _check_runs(manifest: Manifest) -> None:
    """Raise `ObjectDamaged` if the list of data files is not valid for this kind of manifest."""
    where = manifest.where
    kinds = list(map(_KIND, manifest.runs))
    if manifest.change is not None:
        merged = [row.run for row in manifest.change.rows] if isinstance(manifest.change, Merge) else []
        if [run.name for run in manifest.runs] != merged or set(kinds) - {ObjectClass.MERGED}:
            raise damaged(where, "its list of data files does not match the files that were merged")
        if manifest.sealed or manifest.parent is not None:
            raise damaged(where, "it does not describe a backup, but contains fields that are only valid for backups")
        return
    if kinds[-1:] == [ObjectClass.COMPANIONS]:
        kinds.pop()
    if kinds[:1] != [ObjectClass.BASE] or kinds[-1:] != [ObjectClass.ENTRIES]:
        raise damaged(
            where,
            "its list of data files is invalid: the first must be a full backup file and the last must be a metadata file",
        )
    if ObjectClass.COMPANIONS in kinds:
        raise damaged(where, "the control-plane files are not stored in the backup's last data file")


def _base64(fields: Fields) -> bytes:
    try:
        return base64.b64decode(fields.text("private", longest=1 << 24), validate=True)
    except binascii.Error, ValueError:
        raise damaged(fields.where, "its private section is not valid base64") from None


def _facts(fields: Fields) -> PointFacts:
    file, hash_kv, source = fields.object("file"), fields.object("hash_kv"), fields.mapping("source")
    if not all(isinstance(value, str) for value in source.values()):
        raise damaged(fields.where, "the `source` field contains a value that is not a string")
    facts = PointFacts(
        revision=fields.number("revision", 1),
        compact_revision=fields.number("compact_revision", -1),
        keeps_tombstones=fields.flag("keeps_tombstones"),
        normalised=fields.number("normalised"),
        keys=fields.number("keys"),
        records=fields.number("records"),
        state_digest=fields.text("state_digest", _HASH),
        records_digest=fields.text("records_digest", _HASH),
        entries_digest=fields.text("entries_digest", _HASH),
        file=FileFacts(
            file.text("pages_sha256", _HASH),
            file.number("size"),
            file.number("page_size", 512, 1 << 16),
            file.number("hash", 0, (1 << 32) - 1),
        ),
        hash_kv=HashFacts(
            hash_kv.number("hash", 0, (1 << 32) - 1),
            hash_kv.number("revision", 1),
            hash_kv.number("compact_revision", -1),
        ),
        source=source,
        tags=fields.texts("tags", longest=200),
    )
    for section in (file, hash_kv, fields):
        section.finish()
    return facts
