"""Signed records, called releases, that allow backups to expire.

    releases/5d1c9f3a77e2b014

A backup can normally expire once a later backup's manifest confirms that etcd did not lose data in between (see
`history.proof`). Without that confirmation, the backup is retained until a release is stored for it.

A release records either that the backups were compared later or that an operator allowed them to expire. Any host that
can write backups may sign the first kind, but the second requires maintenance rights. An invalid release is ignored, so
its backups are retained.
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
    """A signed record that allows the listed backups to expire.

    `compared_with` refers to a later backup that was compared with them, normally by its ID. It is empty if an operator
    allowed them to expire manually.
    """

    time: datetime
    points: tuple[str, ...]
    compared_with: str = ""
    reason: str = ""
    most_keys_back: str = ""
    """The ID of a retention hold that was set after a mass deletion, if at least 90% of the deleted keys have since
    been restored. The warning about the deletion is then resolved.
    """
    all_keys_back: str = ""
    """The ID of a retention hold that was set because etcd lost data, if that loss has been fully reversed: etcd again
    contains all keys from the listed backups.
    """
    accepted: Acceptance | None = None
    """The data loss that an operator acknowledged. It is recorded here so that it can later be applied to the
    repositories that were unreachable at the time.
    """


def put_release(repository: Repository, release: Release, key: SigningKey, entropy: Entropy) -> None:
    """Sign and store a release, which is a document that allows specific backups to expire. Storage errors are propagated."""
    document = repository.head_of(_KIND) | encode_fields(release)
    put_once(repository.store, f"{object_names.RELEASES}{entropy(8).hex()}", sign_document(document, key))


def read_releases(repository: Repository) -> Iterable[Release]:
    """Return the valid releases, oldest first. A release is a signed note that allows backups to expire. Storage errors
    are propagated.
    """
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
    return writer is None or writer.maintains  # The root key has no writer entry.


def _decode(fields: Fields, key: str) -> _Signed:
    if fields.format == FORMAT_1:
        fields = fields.part(format_1.decode_release(fields.take_rest()))
    release = decode_fields(Release, fields)
    return _Signed(release.time, key, release)
