"""A backup whose records are read only after the plan is confirmed, straight into the new data directory.

Its manifest, its small buckets and the fingerprint on this host have everything that a plan needs.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace

from backstay.backups.restore.restore import DataDirOptions, RestoredPoint, plan_restore, restore
from backstay.durable import Disk
from backstay.etcd.messages.transactions import prefix_end
from backstay.formats import mvcc, schema
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES, OBJECT_PREFIXES
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.recover.sources.authority import PUBLISHED
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.native_records import spilled_bytes
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.retention.pins import reserved
from backstay.runtime.clock import Clock
from backstay.snapshot.contents import Contents
from backstay.snapshot.restore.source_check import SourceFacts, facts_of_contents
from backstay.telemetry import Progress
from backstay.text.values import Revision

_SECRETS = b"/registry/secrets/"
READ_AT_ONCE_BYTES = 16 << 20
"""Reading so little does not delay a plan, and then the plan already shows any damage."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreadBackup:
    """`facts` lack what only the records show. `authority` is the value of the key `PUBLISHED`."""

    repository: Repository
    manifest: Manifest
    facts: SourceFacts
    authority: bytes
    spilled_bytes: int
    """The temporary space for sorting its records."""

    def restore(self, options: DataDirOptions, *, disk: Disk, clock: Clock, progress: Progress) -> RestoredPoint:
        """Write and prove the data directory. Raises as `backups.restore.restore` does."""
        with reserved(self.repository, self.manifest):
            point = PointReader(self.repository, self.manifest)
            plan = plan_restore(point, options.targets[0].directory, directory=options)
            return restore(point, plan, disk=disk, clock=clock, entropy=os.urandom, progress=progress)


def open_unread(repository: Repository, manifest: Manifest) -> UnreadBackup | None:
    """None if a plan should read the backup. Raises the errors of reading if a key or a file is missing."""
    point = PointReader(repository, manifest)
    recorded = point.facts
    if recorded.file.size <= READ_AT_ONCE_BYTES or point.manifest.is_state_only:
        return None
    published = point.newest(PUBLISHED)
    contents = Contents()
    for bucket, key, value in point.entries():
        if (bucket, key) == (schema.META, schema.SALVAGED):
            return None  # the plan must have the findings of the salvage
        if key:
            contents.take(bucket, key, value)
    facts = facts_of_contents(
        contents,
        description=manifest.id,
        file_size=recorded.file.size,
        revision=Revision(recorded.revision),
        compact_revision=Revision(recorded.compact_revision),
    )
    prefix = _first_used(PointView(point), KUBERNETES_PREFIXES)
    facts = replace(facts, kubernetes_prefix=prefix, sha256=recorded.file.pages_sha256)
    if facts.lease_count and not _first_used(PointView(point), OBJECT_PREFIXES):
        return None  # the plan must name the keys of the leases that it drops
    if any(ENCRYPTED_MAGIC in record.value for record in PointView(point).records(_SECRETS, prefix_end(_SECRETS))):
        return None  # the plan must check that the API server has their keys
    authority = mvcc.decode_key_value(published.value).value if published is not None else b""
    return UnreadBackup(
        repository=repository, manifest=manifest, facts=facts, authority=authority, spilled_bytes=spilled_bytes(point)
    )


def _first_used(view: PointView, prefixes: Sequence[bytes]) -> str:
    """This opens every run, so it also notices a missing file."""
    used = (prefix for prefix in prefixes if any(view.records(prefix, prefix_end(prefix))))
    return next(used, b"").decode()
