"""Signed documents that add tags to existing backups, in addition to the tags set when a backup was taken.

    tags/5d1c9f3a77e2b014     text, points, time

Like the names of data files, these tags are not encrypted. They are immutable and are replicated together with their
backups. If several backups have the same tag, it refers to the newest, so users can move a tag by applying it to a
later backup. Invalid or untrusted tags are ignored.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.lineage.commit import put_once
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.repository import Entropy, Repository
lazy from backstay.repository.notes.note import read_notes

PREFIX = "tags/"
EXTRA_TAG = "extra-backup"
TEXT = re.compile(r"[A-Za-z_][A-Za-z0-9._+-]{0,62}")
"""The pattern for a tag. Together with `_RESERVED`, it excludes what `--at` would parse as an ID, revision or absolute time."""

_NAME = re.compile(r"tags/[0-9a-f]{16}")
_RESERVED = re.compile(r"latest|before-delete|[0-9a-f]{4,16}(-[0-9]+)?")


@dataclass(frozen=True, slots=True)
class Tag:
    """A tag applied to one or more backups. `by` is the label of the writer that signed it."""

    text: str
    time: datetime
    points: tuple[str, ...]
    by: str = ""


def is_tag(text: str) -> bool:
    """Check whether `text` is a valid backup tag."""
    return bool(TEXT.fullmatch(text)) and not _RESERVED.fullmatch(text)


def require_tag(text: str) -> str:
    """Return `text`, or raise `Usage` if it is not a valid tag."""
    if not is_tag(text):
        raise errors.Usage(
            f"`{text}` is not a valid tag",
            why="a tag must begin with a letter or `_` and can be up to 63 characters long, using only letters, "
            "digits, `.`, `_`, `+` and `-`. The names `latest` and `before-delete` are reserved, as are names that "
            "resemble a backup ID",
        )
    return text


def put_tag(
    repository: Repository,
    points: Sequence[Manifest],
    text: str,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
) -> Tag:
    """Add a tag to the given backups. Raises `Usage` if the tag is invalid, or `SigningKeyInvalid` if the repository
    does not trust the signing key.
    """
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None:
        raise errors.SigningKeyInvalid(
            "the repository does not trust this host's signing key",
            where=repository.store.location,
            why=f"the key is {key.public}",
        )
    tag = Tag(require_tag(text), now, tuple(point.id for point in points), writer.label)
    document = repository.head_of("tag") | {
        "text": text,
        "time": time_text(now),
        "points": [{"lineage": point.lineage, "sequence": point.sequence} for point in points],
    }
    put_once(repository.store, f"{PREFIX}{entropy(8).hex()}", sign_document(document, key))
    return tag


def read_tags(repository: Repository) -> tuple[Tag, ...]:
    """Return all valid tags, oldest first."""
    return tuple(tag for _, tag in read_named_tags(repository))


def read_named_tags(repository: Repository) -> tuple[tuple[str, Tag], ...]:
    """Return all valid tags with their object names, oldest first."""
    return read_notes(repository, PREFIX, _NAME, "tag", _decode)


def tags_by_point(tags: Sequence[Tag]) -> Mapping[str, tuple[str, ...]]:
    """Map each backup ID to its tags, in the order in which they were added."""
    found: dict[str, dict[str, None]] = {}
    for tag in tags:
        for point in tag.points:
            found.setdefault(point, {})[tag.text] = None
    return {point: tuple(words) for point, words in found.items()}


def all_tags(manifest: Manifest, facts: PointFacts | None, given: Sequence[str]) -> tuple[str, ...]:
    """Return all tags of a backup:

    * `extra-backup`, if the manifest marks it as an extra (unscheduled) backup
    * the tags set when the backup was taken, if they can be decrypted
    * the tags in `given`, which were added later with `backstay tag`
    """
    kind = [EXTRA_TAG] if manifest.public.extra else []
    return tuple(dict.fromkeys((*kind, *(facts.tags if facts is not None else ()), *given)))


def _decode(fields: Fields, by: str) -> Tag:
    points = tuple(_point(point) for point in fields.objects("points"))
    return Tag(fields.text("text", TEXT.pattern), fields.time("time"), points, by)


def _point(fields: Fields) -> str:
    point = f"{fields.text('lineage', object_names.LINEAGE)}-{fields.number('sequence', 1)}"
    fields.finish()
    return point
