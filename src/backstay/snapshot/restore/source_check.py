"""Examine the source of a restore before planning, and reject it if it is corrupt.

A source is a snapshot file, a bare `member/snap/db` or a whole data directory. A snapshot ends with its SHA-256, but a
bare `db` does not, so restoring one requires `--skip-hash-check`. The content is always verified, because etcd starts
despite almost any corruption and the data loss might not be noticed for weeks.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import TracebackType
from typing import Protocol

from backstay import errors
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, suggest
from backstay.formats import schema
from backstay.formats.hashkv import RecordPage, user_key
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES, OBJECT_PREFIXES
from backstay.formats.membership import Member
from backstay.runtime import file_status
from backstay.snapshot.contents import Contents
from backstay.snapshot.inspect import Trailer, inspect
from backstay.snapshot.opened import OpenedStore, Unpacking, open_store
from backstay.snapshot.opened.file_type import is_unfinished, last_resort, other_copy
from backstay.snapshot.restore.leases import LeaseGroup, group_leases
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import judge
from backstay.telemetry import Progress
from backstay.text.values import Revision
lazy from backstay.snapshot.hash import BackgroundDigest
lazy from backstay.snapshot.opened.downloads import shown

_HARMLESS = frozenset(("bbolt-freelist-damaged", "bbolt-page-lost"))
"""Findings about the bbolt freelist, which are ignored because a restore does not read the freelist."""

_MAX_LISTED = 5


@dataclass(frozen=True, slots=True)
class SourceFacts:
    """The properties of a restore source. Sizes are in bytes, and IDs are integers."""

    description: str
    is_directory: bool
    trailer: Trailer
    file_size: int
    revision: Revision
    compact_revision: Revision
    storage_version: str
    cluster_version: str
    kubernetes_prefix: str
    lease_count: int
    attached_lease_count: int
    missing_leases: tuple[int, ...]
    """The IDs of leases that are missing from the source but still have keys attached."""
    alarms: tuple[str, ...]
    auth_enabled: bool
    user_count: int
    member_names: tuple[str, ...]
    has_downgrade: bool
    findings: tuple[Finding, ...]
    members: tuple[Member, ...] = ()
    """The members of the original cluster."""
    needed_bytes: int = 0
    """The minimum size of a database file with the same content."""
    state: tuple[tuple[int, ...], ...] = ()
    """The identity, size and timestamps that the source's files had when they were examined (`OpenedStore.state`). If
    the files change, the other fields of this object are out of date.
    """
    encrypted_with: tuple[str, ...] = ()
    """The names of the encryption keys with which `backstay serve` encrypted the values."""
    lease_groups: tuple[LeaseGroup, ...] = ()
    """The leases, grouped by TTL. This is empty for Kubernetes data, which does not use etcd leases as locks."""
    key_count: int = 0
    sha256: str = ""
    """The hex-encoded SHA-256 against which the source is verified, or an empty string if there is none."""
    last_version_gap: int = 0
    """The highest revision at which a key's history has a gap, or 0 if no key has such a gap."""


def open_source(
    path: Path, *, skip_hash_check: bool, wal_directory: Path | None = None, unpacking: Unpacking | None = None
) -> OpenedStore:
    """Open the source of a restore, which the caller must close. Pass `wal_directory` if the WAL is outside the data
    directory.

    Raises the errors of `open_store`, and `TrailerMissing` if a file has no SHA-256 trailer and `skip_hash_check` is
    not set.
    """
    store = open_store(path, wal_directory=wal_directory, unpacking=unpacking)
    try:
        if store.trailer is None and not skip_hash_check and not file_status.is_dir(store.path):
            raise _missing_trailer(store.path, store.database.missing_bytes)
    except BaseException:
        store.close()
        raise
    return store


def _missing_trailer(path: Path, missing_bytes: int) -> errors.BackstayError:
    what = "snapshot missing hash but --skip-hash-check=false"
    if missing_bytes:
        return errors.TrailerMissing(
            what,
            where=shown(path),
            why=f"the file is truncated: {missing_bytes} bytes are missing",
            next_step="copy the file again, or use another backup",
        )
    directory = data_directory_of(path)
    if directory is None:
        return errors.TrailerMissing(what, where=shown(path))
    return errors.TrailerMissing(
        what,
        where=shown(path),
        why=f"this is the database file in data directory `{directory}`; the latest writes may exist only in that "
        "directory's WAL",
        next_step=f"specify `{directory}` to restore the entire directory, or add --skip-hash-check to restore the "
        "database without its WAL",
    )


def data_directory_of(path: Path) -> Path | None:
    """Return `DIR` if `path` is the database file `DIR/member/snap/db` and `DIR/member/wal` exists, or None otherwise."""
    whole = path.absolute()
    if whole.name != "db" or whole.parent.name != "snap" or whole.parent.parent.name != "member":
        return None
    return whole.parents[2] if file_status.is_dir(whole.parents[1] / "wal") else None


class PendingDigest(Protocol):
    """A checksum verification that runs in the background while the source is examined and restored."""

    def require(self) -> None:
        """Wait for the verification to finish, and raise an error if it failed."""
        ...


class SourceDigest:
    """A context manager that computes the source's SHA-256 in the background, while the source is examined and
    restored.

    When given this object, `examine` does not wait for the checksum. The caller must therefore verify the checksum by
    calling `require` before it publishes anything derived from the source.
    """

    def __init__(self, store: OpenedStore) -> None:
        self._store = store
        self._digest = BackgroundDigest(store.database.buffer, store.content_size)

    def __enter__(self) -> SourceDigest:
        self._digest.__enter__()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._digest.__exit__(kind, problem, trace)

    def require(self) -> None:
        """Wait for the digest, and raise `TrailerMismatch` if it differs from the file's SHA-256 trailer."""
        found = self._digest.result()
        if self._store.trailer is not None and found != self._store.trailer:
            raise _wrong_trailer(self._store, found)


def examine(
    store: OpenedStore, *, skip_hash_check: bool, progress: Progress, digest: PendingDigest | None = None
) -> SourceFacts:
    """Read and check the whole source. Raises `SnapshotInvalid` if it is corrupt. Raises `TrailerMismatch` if its
    SHA-256 is wrong, unless `skip_hash_check` is set.

    If `digest` is given, the SHA-256 is assumed to be correct, and the caller must verify it later with
    `digest.require`.
    """
    is_directory = file_status.is_dir(store.path)
    with_trailer = not skip_hash_check and digest is None
    inspection = inspect(store, with_trailer=with_trailer, with_hash=False, progress=progress)
    if inspection.trailer is Trailer.WRONG:
        with SourceDigest(store) as second:
            second.require()  # Recompute the SHA-256 so that the error can show both values.
    if digest is not None and inspection.trailer is Trailer.NOT_COMPARED:
        inspection = replace(inspection, trailer=Trailer.RIGHT)
    checks = judge(inspection, Level.COHERENT, opening=store.findings)
    found = tuple(finding for check in checks if check.level != Level.AUTHENTIC for finding in check.findings)
    try:
        _refuse_damaged(store.path, found)
    except errors.BackstayError:
        if digest is not None:
            digest.require()  # Report a checksum mismatch first, because it explains any other corruption.
        raise
    contents = _contents(store)
    facts = facts_of_contents(
        contents,
        description=store.describe(),
        file_size=store.file_size,
        revision=store.revision,
        compact_revision=store.compact_revision,
    )
    prefix = find_kubernetes_prefix(store.pages())
    has_objects = prefix and find_kubernetes_prefix(store.pages(), OBJECT_PREFIXES)
    records = store.all_elements() if inspection.attached_leases else ()
    return replace(
        facts,
        is_directory=is_directory,
        trailer=inspection.trailer,
        needed_bytes=inspection.element_bytes,
        kubernetes_prefix=prefix,
        lease_groups=() if has_objects else group_leases(contents.leases, records),
        attached_lease_count=len(inspection.attached_leases),
        missing_leases=tuple(sorted(inspection.attached_leases - contents.leases.keys())),
        findings=found,
        last_version_gap=inspection.records.last_version_gap,
        key_count=inspection.records.key_count,
        state=store.state,
        sha256=(store.trailer or b"").hex() if inspection.trailer is Trailer.RIGHT else "",
    )


def facts_of_contents(
    contents: Contents, *, description: str, file_size: int, revision: Revision, compact_revision: Revision
) -> SourceFacts:
    """Describe a source using only what is known without reading its records. The checksum is reported as correct
    without being checked, so it must be verified separately.
    """
    return SourceFacts(
        description=description,
        is_directory=False,
        trailer=Trailer.RIGHT,
        file_size=file_size,
        revision=revision,
        compact_revision=compact_revision,
        storage_version=contents.storage_version,
        cluster_version=contents.cluster_version,
        kubernetes_prefix="",
        lease_count=len(contents.leases),
        attached_lease_count=0,
        missing_leases=(),
        alarms=tuple(_alarm_name(alarm.kind) for alarm in contents.alarms),
        auth_enabled=contents.auth_enabled,
        user_count=contents.user_count,
        member_names=tuple(member.name or f"{member.id:x}" for member in contents.members),
        has_downgrade=bool(contents.downgrade_target),
        findings=(),
        members=tuple(contents.members),
        encrypted_with=contents.sealed_with,
    )


def _wrong_trailer(store: OpenedStore, digest: bytes) -> errors.BackstayError:
    expected, found = list(store.trailer or b""), list(digest)
    # Format the digests as bracketed decimal bytes to match the message from etcd's tools.
    what = f"expected sha256 {expected}, got {found}".replace(", ", " ").replace("] got", "], got")
    return errors.TrailerMismatch(what, where=shown(store.path))


def _refuse_damaged(path: Path, found: Iterable[Finding]) -> None:
    damage = [finding for finding in found if finding.severity is Severity.ERROR and finding.code not in _HARMLESS]
    if not damage:
        return
    listed = "\n".join(str(finding) for finding in damage[:_MAX_LISTED])
    more = f"\nand {len(damage) - _MAX_LISTED} more" if len(damage) > _MAX_LISTED else ""
    raise errors.SnapshotInvalid(
        "the source is corrupt, so it was not restored",
        where=shown(path),
        why=listed + more,
        next_step=f"`{suggest(OWN, 'backstay snapshot verify {}', path)}` lists all errors; "
        + (other_copy(path.name) if is_unfinished(path.name) else damage[0].remedy)
        + f"; {last_resort(path)}",
    )


def _contents(store: OpenedStore) -> Contents:
    """Decode the metadata buckets, including changes in the WAL if the source is a data directory."""
    contents = Contents()
    for name in store.bucket_names():
        if name != schema.KEY:
            for key, value in store.bucket_items(name):
                contents.take(name, key, value)
    return contents


def find_kubernetes_prefix(pages: Iterable[RecordPage], prefixes: Sequence[bytes] = KUBERNETES_PREFIXES) -> str:
    """Return the first of `prefixes` found at the start of a key in `pages`, or an empty string if there is none."""
    for data, spans in pages:
        # Search the raw page first, so that the records of pages without any of the prefixes need not be decoded.
        present = [prefix for prefix in prefixes if data.find(prefix) >= 0]
        if not present:
            continue
        for _, _, value, end in spans:
            key = user_key(data, value, end)
            for prefix in present:
                if key.startswith(prefix):
                    return prefix.decode()
    return ""


def _alarm_name(kind: int) -> str:
    return schema.AlarmType(kind).name if kind in schema.AlarmType.__members__.values() else f"number {kind}"
