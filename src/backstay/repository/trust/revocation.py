"""Stores the revocation of a writer, and tells what the archive loses by it.

Without a first untrusted backup, everything that the writer has stored stays valid, so its batches are confirmed. With one, the key
was stolen before the revocation. Then nobody knows which batches the thief has signed, and none of them is confirmed.
"""

import copy
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.archive.index import is_log
from backstay.repository.archive.spans import ArchivedSpan, lost_spans
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.notes.write_offs import countersign
from backstay.repository.repository import Entropy, Repository
from backstay.repository.trust.confirmations import confirm_batches
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust, require_root


class ArchiveLoss(NamedTuple):
    """The spans that can no longer be restored completely. `is_known` is false if a key to read the archive is missing."""

    spans: Sequence[ArchivedSpan] = ()
    is_known: bool = True


def archive_loss(repository: Repository, catalogue: Catalogue, revoked: TrustedWriter) -> ArchiveLoss:
    """What the archive loses if `revoked` is stored, and its batches are not confirmed."""
    changed = copy.copy(repository)
    changed.trust = replace(repository.trust, writers=_with(repository, revoked))
    before = Timeline(repository, catalogue.points)
    spans = lost_spans(before, Timeline(changed, read_catalogue(changed).points))
    return ArchiveLoss(spans, before.missing_key is None)


def put_revocation(
    repository: Repository,
    root: SigningKey,
    revoked: TrustedWriter,
    *,
    keeps_batches: bool,
    now: datetime,
    entropy: Entropy,
    successor: TrustedWriter | None = None,
) -> None:
    """Store a trust document in which `revoked` replaces the writer with the same key. Raises the errors of `put_trust`.

    `successor` is a new writer for the same document. A key that was revoked before gets no further batches confirmed.
    """
    require_root(repository, root)
    before = repository.trust.writer(revoked.key)
    if keeps_batches and before is not None and before.revoked is None:
        batches = [blob.name for blob in repository.store.list(object_names.RUNS) if is_log(blob.name)]
        confirm_batches(repository, root, revoked, batches, now=now, entropy=entropy)
        countersign(repository, root, now=now, entropy=entropy)
    put_trust(repository, root, now=now, writers=(*_with(repository, revoked), *filter(None, [successor])))


def _with(repository: Repository, revoked: TrustedWriter) -> tuple[TrustedWriter, ...]:
    return tuple(revoked if writer.key == revoked.key else writer for writer in repository.trust.writers)
