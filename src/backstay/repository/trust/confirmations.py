"""Confirmations: the root key lists the batches that existed when it revoked a writer, so that they stay valid.

    confirmations/5d1c9f3a77e2b014     writer, revoked, time, batches

A revocation names the first manifest that no longer counts. Batches are in no such order, and a thief with the key could sign one
for any time. So the batches that count are listed by the hashes in their names, which needs no identity.

A confirmation belongs to one revocation. If the owner revokes the same key again from an earlier backup on, it no longer applies.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from functools import cached_property
from typing import NamedTuple

from backstay.crypto.object_encryption import damaged
from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.lineage.commit import put_once
from backstay.repository.repository import Entropy, Repository
from backstay.repository.trust.documents import TrustedWriter
lazy from backstay.repository.notes.note import read_notes

_KIND = "confirmation"
_NAME = re.compile(rf"{object_names.CONFIRMATIONS}[0-9a-f]{{16}}")
_DIGITS = 32
"""How many hex digits of the SHA-256 of a batch are listed."""
_MOST_BATCHES = 100_000
"""The most batches in one document, whose size is limited."""


class _Confirmation(NamedTuple):
    writer: str
    revoked: Mapping[str, int]
    time: datetime
    batches: frozenset[str]


def confirm_batches(
    repository: Repository,
    root: SigningKey,
    writer: TrustedWriter,
    batches: Sequence[str],
    *,
    now: datetime,
    entropy: Entropy,
) -> None:
    """Confirm the `batches`, by their names, for the revoked `writer`. Call this before the revocation is stored."""
    hashes = sorted(object_names.run_sha256(name)[:_DIGITS] for name in batches)
    for first in range(0, len(hashes), _MOST_BATCHES):
        document = repository.head_of(_KIND) | {
            "writer": writer.key,
            "revoked": _limits(writer),
            "time": time_text(now),
            "batches": hashes[first : first + _MOST_BATCHES],
        }
        put_once(repository.store, f"{object_names.CONFIRMATIONS}{entropy(8).hex()}", sign_document(document, root))


class ConfirmedBatches:
    """The confirmations of a repository, which are read when they are first needed."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    def has(self, writer: TrustedWriter, sha256: str) -> bool:
        """Whether the batch with this hash is confirmed for the revoked `writer`. Raises the errors of the storage."""
        return any(
            sha256[:_DIGITS] in found.batches and found.writer == writer.key and found.revoked == _limits(writer)
            for found in self._confirmations
        )

    @cached_property
    def _confirmations(self) -> Sequence[_Confirmation]:
        return [
            found for _, found in read_notes(self._repository, object_names.CONFIRMATIONS, _NAME, _KIND, _decode, _root)
        ]


def _limits(writer: TrustedWriter) -> dict[str, int]:
    """The revocation of a writer. A lineage with the limit 0 means the same as one that is not listed."""
    return {lineage: first for lineage, first in (writer.revoked or {}).items() if first}


def _root(repository: Repository, key: str) -> str | None:
    return "root" if key in repository.roots else None


def _decode(fields: Fields, _: str) -> _Confirmation:
    writer, revoked, time = fields.text("writer", object_names.SHA256), fields.mapping("revoked"), fields.time("time")
    batches = fields.list("batches")
    if not all(isinstance(sha256, str) for sha256 in batches):
        raise damaged(fields.where, "the `batches` field has an invalid value")
    return _Confirmation(writer, revoked, time, frozenset(batches))
