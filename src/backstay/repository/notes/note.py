"""Read the small signed records, called notes, that are stored alongside the manifests. Examples are verification
results, tags and decryption test results.

Each note is a separate object. Invalid or untrusted notes are ignored.
"""

import re
from collections.abc import Callable
from datetime import datetime
from typing import Protocol

from backstay import errors
from backstay.crypto.signatures import read_document
from backstay.repository.document_fields import Fields, open_document
from backstay.repository.repository import Repository

INVALID = (errors.ObjectDamaged, errors.ObjectMissing, errors.SignatureWrong)


class Dated(Protocol):
    """A note with a timestamp, which `read_notes` uses for sorting."""

    @property
    def time(self) -> datetime:
        """The time at which the note was signed."""
        ...


Signer = Callable[[Repository, str], "str | None"]
"""A function that looks up the public key that signed a record in the repository. It returns a string that identifies
the signer, or None if the key is not trusted for this kind of record.
"""


def writer(repository: Repository, key: str) -> str | None:
    """Return the label of the trusted writer that owns this key, or None if the key is unknown or revoked."""
    found = repository.trust.writer(key)
    return found.label if found is not None and found.revoked is None else None


def read_notes[Note: Dated](
    repository: Repository,
    prefix: str,
    name: re.Pattern[str],
    kind: str,
    decode: Callable[[Fields, str], Note],
    signer: Signer = writer,
) -> tuple[tuple[str, Note], ...]:
    """Read the signed notes of one kind, such as tags, and return (object name, note) pairs, oldest first. Only objects
    under `prefix` that match the pattern `name` are read.

    `decode` receives a note's fields and the result of `signer`. Notes that are corrupt, untrusted or concurrently
    deleted are skipped. Storage errors are propagated.

    A note in a newer format raises `RepositoryNewer`. If such a tag were skipped, its name would resolve to an older
    backup.
    """

    def signed_note(where: str, data: bytes) -> tuple[str, Note | None]:
        document = read_document(data, where)
        by = signer(repository, document.key)
        if by is None:
            return document.key, None
        fields = open_document(document.fields, kind, where, repository.id)
        note = decode(fields, by)
        fields.finish()
        return document.key, note

    listed = [blob.name for blob in repository.store.list(prefix) if name.fullmatch(blob.name)]
    found = []
    for blob_name, decoded in zip(listed, repository.read_documents(listed, signed_note), strict=True):
        try:
            key, note = decoded()
            # Check the signer again, because its key may have been revoked since the note was decoded.
            if note is not None and signer(repository, key) is not None:
                found.append((blob_name, note))
        except INVALID:
            pass
    return tuple(sorted(found, key=lambda entry: entry[1].time))
