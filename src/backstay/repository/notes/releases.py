"""Releases: signed notes that let backups expire, although no later manifest says that it continues them (`history.proof`).

    releases/5d1c9f3a77e2b014

Either somebody has compared the backups afterwards, which any writer may do, or a person has decided, which needs a maintainer.
An invalid release is ignored, so its backups stay.
"""

import re
from collections.abc import Iterable
from datetime import datetime
from typing import NamedTuple

from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import format_1, object_names
from backstay.repository.document_fields import FORMAT_1, Fields
from backstay.repository.lineage.commit import put_once
from backstay.repository.notes.note import read_notes
from backstay.repository.repository import Entropy, Repository
from backstay.repository.typed_fields import decode_fields, encode_fields
lazy from backstay.formats.acceptance import Acceptance

_KIND = "release"
_NAME = re.compile(rf"{object_names.RELEASES}[0-9a-f]{{16}}")


class Release(NamedTuple):
    """The stored fields of a release. `compared_with` is the later backup that showed no break; empty if a person has decided."""

    time: datetime
    points: tuple[str, ...]
    compared_with: str = ""
    reason: str = ""
    most_keys_back: str = ""
    """The id of the hold for a deletion whose warning ends, because nine of ten keys are back."""
    all_keys_back: str = ""
    """The id of the hold for a break, after which all keys of `points` are back."""
    accepted: Acceptance | None = None
    """The loss that a person has accepted, for the repositories that did not answer at that time."""


def put_release(repository: Repository, release: Release, key: SigningKey, entropy: Entropy) -> None:
    """Store a release. Raises the errors of the storage."""
    document = repository.head_of(_KIND) | encode_fields(release)
    put_once(repository.store, f"{object_names.RELEASES}{entropy(8).hex()}", sign_document(document, key))


def read_releases(repository: Repository) -> Iterable[Release]:
    """The valid releases, oldest first. Raises the errors of the storage."""
    notes = read_notes(repository, object_names.RELEASES, _NAME, _KIND, _decode, _signer)
    return [note.release for _, note in notes if note.release.compared_with or _may_decide(repository, note.key)]


class _Signed(NamedTuple):
    time: datetime
    key: str
    release: Release


def _signer(repository: Repository, key: str) -> str | None:
    writer = repository.trust.writer(key)
    return key if key in repository.roots or (writer is not None and writer.revoked is None) else None


def _may_decide(repository: Repository, key: str) -> bool:
    writer = repository.trust.writer(key)
    return writer is None or writer.maintains  # the root key is no writer


def _decode(fields: Fields, key: str) -> _Signed:
    if fields.format == FORMAT_1:
        fields = fields.part(format_1.decode_release(fields.take_rest()))
    release = decode_fields(Release, fields)
    return _Signed(release.time, key, release)
