"""Store the audit log as signed segments, each containing entries for one cluster.

    record/5d1c9f3a77e2b014/0000000017-0-3f9a0c5be1f2d4a6      the 17th appended segment
    record/5d1c9f3a77e2b014/0000000016-2-77aa01ce5f3a9c21      level 2: the entries of 16 segments, up to number 16

Hosts only add files, so they need neither a lock nor delete permission. A host that appends also merges four segments
of one level into a segment of the next level, as in a log-structured merge tree. A year of hourly backups can therefore
be read with about twenty requests.

A merged segment lists the segments that it covers, which readers skip and pruning deletes. A merge therefore preserves
even the fields that only a later release understands. A segment that uses an unknown feature raises `RepositoryNewer`.
"""

import hashlib
import itertools
import json
import logging
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from backstay import errors
from backstay.crypto.object_encryption import damaged
from backstay.crypto.signatures import LARGEST_DOCUMENT, SigningKey, read_document, sign_document
from backstay.repository import format_1, object_names
from backstay.repository.document_fields import FORMAT_1, Fields, open_document
from backstay.repository.lineage.catalogue import DAMAGE
from backstay.repository.lineage.commit import put_once
from backstay.repository.record.entries import Entry, Kind, decode_entry, encode_entry
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import Trust

_log = logging.getLogger(__name__)
MERGED_AT_ONCE = 4
_LARGEST_MERGE = LARGEST_DOCUMENT // 2
_DOCUMENT = "record"
_KINDS = tuple(kind.value for kind in Kind)
_FILE = r"([0-9]{10})-([0-9]{1,2})-[0-9a-f]{16}"
_NAME = re.compile(rf"({object_names.RECORD}[0-9a-f]{{16}}/)({_FILE})")


@dataclass(frozen=True, slots=True)
class Record:
    """A cluster's audit log entries in one repository, oldest first. `lost` is the number of appended segments that are
    missing or corrupt.
    """

    entries: tuple[Entry, ...] = ()
    lost: int = 0
    trust_history: tuple[Trust, ...] = field(default=(), compare=False)
    """The repository's trust documents, oldest first. Only the audit report populates this field."""


class _File(NamedTuple):
    """A segment file in a storage listing. A merged segment sorts after the segments that it was merged from."""

    number: int
    level: int
    name: str
    directory: str
    size: int


class _StoredEntry(NamedTuple):
    """An audit log entry in both raw and decoded form. `fields` contains all stored fields, named as in repository
    format 2. `entry` is the decoded entry, or None if this version of backstay does not recognise its kind.
    """

    time: datetime
    fields: Mapping[str, Any]
    entry: Entry | None


class _Segment(NamedTuple):
    file: _File
    cluster: str
    stored: tuple[_StoredEntry, ...]
    covers: tuple[str, ...]

    @property
    def entries(self) -> list[Entry]:
        return [stored.entry for stored in self.stored if stored.entry is not None]


def append(repository: Repository, cluster: str, entries: Iterable[Entry], key: SigningKey) -> None:
    """Store `entries` as one audit log segment. Entries without a host are attributed to the owner of `key`.

    Raises `SigningKeyInvalid` or a storage error.
    """
    _append(repository, cluster, map(encode_entry, entries), key)


def _append(repository: Repository, cluster: str, entries: Iterable[Mapping[str, Any]], key: SigningKey) -> None:
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None:
        raise errors.SigningKeyInvalid("the repository does not trust this host's signing key")
    files = _list(repository, _directory(cluster))
    own = [{"host": writer.label, **entry} for entry in entries]
    number = files[-1].number + 1 if files else 1
    files.append(_put(repository, cluster, number, 0, own, (), key))
    try:
        for level in itertools.count():
            if (merged := _merge(repository, files, level, key)) is None:
                break
            files.append(merged)
    except errors.BackstayError as problem:
        # A failed merge is harmless. The entries are already stored, and the next host that appends to the log will
        # merge them.
        _log.info("failed to merge the audit log: %s", problem)


def read_record(repository: Repository, cluster: str) -> Record:
    """Return the audit log of `cluster`. Storage errors are propagated."""
    files = _list(repository, _directory(cluster))
    return _record_of(files, list(_uncovered(repository, files)))


def read_records(repository: Repository) -> dict[str, Record]:
    """Return the audit log of each cluster that has one. Storage errors are propagated."""
    read = ((files, list(_uncovered(repository, files))) for files in _files_by_cluster(repository))
    return {segments[0].cluster: _record_of(files, segments) for files, segments in read if segments}


def read_recent(repository: Repository, cluster: str, since: datetime) -> tuple[Entry, ...]:
    """Return the audit log entries from `since` onwards, plus the last health assessment before that time. Storage
    errors are propagated.
    """
    segments = []
    for segment in _uncovered(repository, _list(repository, _directory(cluster))):
        segments.append(segment)
        is_old = all(entry.time < since for entry in segment.entries)
        if is_old and any(entry.kind is Kind.VERDICT for read in segments for entry in read.entries):
            break
    entries = _sorted_entries(segments)
    earlier = [entry for entry in entries if entry.kind is Kind.VERDICT and entry.time < since]
    return (*earlier[-1:], *(entry for entry in entries if entry.time >= since))


def delete_covered(repository: Repository, key: SigningKey | None) -> None:
    """Delete the audit log segments that have been merged into a larger segment. Storage errors are propagated.

    Any host with write access can create a merged segment, so it cannot be trusted to be complete. If it omits entries
    from an original segment, they are signed with `key` and appended to the log again before the original is deleted.
    If `key` is None, that original is kept instead.
    """
    for files in _files_by_cluster(repository):
        if all(earlier.level >= later.level for earlier, later in itertools.pairwise(files)):
            continue  # Without a merged segment after a lower-level one, there are no originals left to delete.
        segments = list(_uncovered(repository, files))
        covered = {name for segment in segments for name in segment.covers}
        kept = _stored_fields(segments)
        for file in files:
            if file.name not in covered or (part := _read(repository, file)) is None:
                continue
            if lacking := {text: fields for text, fields in _stored_fields([part]).items() if text not in kept}:
                if key is None:
                    continue
                _append(repository, part.cluster, lacking.values(), key)
                kept.update(lacking)
            repository.store.delete(file.directory + file.name)


def _directory(cluster: str) -> str:
    return f"{object_names.RECORD}{_short_hash(cluster.encode())}/"


def _short_hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def _list(repository: Repository, prefix: str) -> list[_File]:
    matches = ((_NAME.fullmatch(blob.name), blob.size) for blob in repository.store.list(prefix))
    return sorted(_File(int(found[3]), int(found[4]), found[2], found[1], size) for found, size in matches if found)


def _files_by_cluster(repository: Repository) -> Iterable[list[_File]]:
    directories: dict[str, list[_File]] = {}
    for file in _list(repository, object_names.RECORD):
        directories.setdefault(file.directory, []).append(file)
    return directories.values()


def _record_of(files: Sequence[_File], segments: Sequence[_Segment]) -> Record:
    appended = {int(name.partition("-")[0]) for segment in segments for name in (segment.file.name, *segment.covers)}
    return Record(_sorted_entries(segments), lost=max(files[-1].number - len(appended), 0) if files else 0)


def _uncovered(repository: Repository, files: Sequence[_File]) -> Iterator[_Segment]:
    """Yield the valid audit log segments that have not been merged into a larger segment, newest first."""
    covered = set[str]()
    for file in reversed(files):
        if file.name not in covered and (segment := _read(repository, file)) is not None:
            covered.update(segment.covers)
            yield segment


def _sorted_entries(segments: Iterable[_Segment]) -> tuple[Entry, ...]:
    """Return the entries sorted by time, removing the duplicates that occur if two hosts merged the same segments."""
    ordered = sorted(segments, key=lambda segment: segment.file)
    unique = dict.fromkeys(entry for segment in ordered for entry in segment.entries)
    return tuple(sorted(unique, key=lambda entry: entry.time))


def _stored_fields(segments: Iterable[_Segment]) -> dict[str, Mapping[str, Any]]:
    """Return the fields of each distinct entry in segment order, indexed by their JSON encoding."""
    ordered = sorted(segments, key=lambda segment: segment.file)
    return {json.dumps(entry.fields, sort_keys=True): entry.fields for segment in ordered for entry in segment.stored}


def _merge(repository: Repository, files: Sequence[_File], level: int, key: SigningKey) -> _File | None:
    """Merge the segments of `level` that were added since the last merge, if there are enough of them."""
    merged_up_to = max((file.number for file in files if file.level > level), default=0)
    # Failed merges can leave a backlog of segments. Read only a limited number of them so that the merge does not delay
    # this host.
    waiting = [file for file in files if file.level == level and file.number > merged_up_to][: MERGED_AT_ONCE**2]
    if len(waiting) < MERGED_AT_ONCE:
        return None
    parts = list(_uncovered(repository, [file for file in waiting if file.size <= _LARGEST_MERGE // len(waiting)]))
    if not parts:
        return None
    covers = sorted({name for part in parts for name in (part.file.name, *part.covers)})
    return _put(
        repository, parts[0].cluster, parts[0].file.number, level + 1, _stored_fields(parts).values(), covers, key
    )


def _put(
    repository: Repository,
    cluster: str,
    number: int,
    level: int,
    entries: Iterable[Mapping[str, Any]],
    covers: Sequence[str],
    key: SigningKey,
) -> _File:
    fields = {
        "cluster": cluster,
        "number": number,
        "level": level,
        "entries": list(entries),
        "covers": list(covers),
    }
    document = sign_document(repository.head_of(_DOCUMENT) | fields, key)
    file = _File(number, level, f"{number:010d}-{level}-{_short_hash(document)}", _directory(cluster), len(document))
    put_once(repository.store, file.directory + file.name, document)
    return file


def _read(repository: Repository, file: _File) -> _Segment | None:
    """Read a segment, or return None if it is missing, corrupt or not signed by a known writer. If the writer has been
    revoked, entries dated after the revocation are omitted.
    """
    name = file.directory + file.name
    writer = None
    try:
        document = read_document(repository.fetch(name), name)
        writer = repository.trust.writer(document.key)
        if writer is None:
            raise damaged(name, "it is not signed by one of this repository's hosts")
        fields = open_document(document.fields, _DOCUMENT, name, repository.id)
        cluster = fields.text("cluster")
        signed_name = _directory(cluster), fields.number("number"), fields.number("level")
        if signed_name != (file.directory, file.number, file.level):
            raise damaged(name, "it was signed under a different name")
        entries = tuple(map(_decode_stored, fields.objects("entries")))
        covers = fields.texts("covers", _FILE)
        fields.finish()
    except DAMAGE as problem:
        if isinstance(problem, errors.RepositoryNewer) and writer is not None and writer.revoked is None:
            raise
        _log.info("ignoring a segment of the audit log: %s", problem)
        return None
    if writer.revoked is not None:
        end = _time_of_revocation(repository, writer.key)
        entries = tuple(entry for entry in entries if entry.time <= end)
    return _Segment(file, cluster, entries, covers)


def _decode_stored(fields: Fields) -> _StoredEntry:
    values = fields.take_rest()
    if fields.format == FORMAT_1:
        values = format_1.decode_entry(values)
    if values.get("kind") not in _KINDS:
        return _StoredEntry(fields.part(values).time("time"), values, None)
    entry = decode_entry(fields.part(values))
    return _StoredEntry(entry.time, values, entry)


def _time_of_revocation(repository: Repository, key: str) -> datetime:
    """Return the time at which the signing key `key` was revoked, taken from the first trust document that lists it as
    revoked. Audit log entries that the host signed up to that time remain valid.
    """
    for number in range(1, repository.trust.number):
        name = object_names.trust(number)
        if name in repository.root_documents:
            trust = read_document(repository.root_documents[name], name, is_checked=True).fields
            if any(writer["key"] == key and writer["revoked"] is not None for writer in trust["writers"]):
                return Fields(trust, name).time("time")
    return repository.trust.time
