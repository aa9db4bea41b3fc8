"""Signed notes beside the manifests: facts, tags, proofs. Each is a separate object; invalid or untrusted ones are ignored."""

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
    """A note with a time, by which `read_notes` sorts."""

    @property
    def time(self) -> datetime:
        """When it was signed."""
        ...


Signer = Callable[[Repository, str], "str | None"]
"""A function that returns the label of a public key's owner, or None if notes signed with that key are to be ignored."""


def writer(repository: Repository, key: str) -> str | None:
    """The label of the trusted writer with this key; None for another key, or a revoked writer."""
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
    """Pairs of object name and note, oldest first: the notes of this kind below `prefix` whose object names match `name`.

    `decode` gets the fields and the label of the signer. Notes that are damaged, untrusted or deleted meanwhile are left out; the
    storage's own errors are raised. So is `RepositoryNewer`: if a newer tag were left out, its name would mean an older backup.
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
            if note is not None and signer(repository, key) is not None:  # it may be revoked since it was decoded
                found.append((blob_name, note))
        except INVALID:
            pass
    return tuple(sorted(found, key=lambda entry: entry[1].time))
