"""Record which archive batches remain valid after the key that signed them is revoked. Such a list is called a
confirmation, and is signed by the root key.

    confirmations/5d1c9f3a77e2b014     writer, revoked, time, batches

Backups are numbered, so a revocation only has to specify the first one that is no longer trusted. Archive batches are
not numbered in this way, and their timestamps could be forged by an attacker who has the key. The batches that exist
when the key is revoked are therefore listed individually. They are identified by the hashes in their names, so they do
not need to be decrypted.

The list applies to one revocation only. It becomes invalid if the repository's owner later extends the revocation to
earlier backups.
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
"""The number of hex digits of the SHA-256 that identify an archive batch in a confirmation, which is the list of
batches that remain valid after their signing key is revoked.
"""
_MOST_BATCHES = 100_000
"""The maximum number of archive batches that one confirmation (a signed list of valid batches) can contain. It keeps
the document within the size limit.
"""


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
    """Confirm that the named archive batches remain valid after `writer` is revoked. Call this before storing the revocation."""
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
    """The lists of archive batches that are still trusted even though the signing key of the host that wrote them has
    been revoked. The lists are read from the repository on first use.
    """

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    def has(self, writer: TrustedWriter, sha256: str) -> bool:
        """Check whether an archive batch is still trusted although its writer has been revoked. This is the case if its
        hash is in the signed list of batches that was stored for this revocation. Storage errors are propagated.
        """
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
    """Return the first sequence number in each chain of backups (lineage) at which a revoked signing key is no longer
    trusted. Lineages for which this number is 0 are omitted, because 0 is the default.
    """
    return {lineage: first for lineage, first in (writer.revoked or {}).items() if first}


def _root(repository: Repository, key: str) -> str | None:
    return "root" if key in repository.roots else None


def _decode(fields: Fields, _: str) -> _Confirmation:
    writer, revoked, time = fields.text("writer", object_names.SHA256), fields.mapping("revoked"), fields.time("time")
    batches = fields.list("batches")
    if not all(isinstance(sha256, str) for sha256 in batches):
        raise damaged(fields.where, "the `batches` field has an invalid value")
    return _Confirmation(writer, revoked, time, frozenset(batches))
