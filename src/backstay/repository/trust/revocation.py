"""Revoke a host's signing key and determine which parts of the change archive are lost as a result.

By default, everything that the host has already stored remains trusted, including its archive batches. If the key was
stolen, the operator specifies the first backup that is no longer trusted. All of the host's batches then become
untrusted, because it is impossible to know which of them the attacker signed.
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
    """The change archive ranges that can no longer be fully restored. `is_known` is False if a key required to read the
    archive is missing.
    """

    spans: Sequence[ArchivedSpan] = ()
    is_known: bool = True


def archive_loss(repository: Repository, catalogue: Catalogue, revoked: TrustedWriter) -> ArchiveLoss:
    """Return the parts of the change archive that could no longer be restored if a host's write access were revoked.
    This assumes that the archive batches signed by that host are not confirmed as trustworthy.
    """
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
    """Revoke a host's signing key by storing a new version of the repository's list of trusted keys. `revoked` is the
    host's updated entry, and `successor` is an optional new signing key to add at the same time.

    The host's existing archive batches can be recorded as still valid only the first time that its key is revoked.
    Raises the same errors as `put_trust`.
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
