"""Defers reading a backup until the recovery plan is confirmed, then restores it directly into the new data directory.

Planning reads the backup's manifest, its small database buckets, a few keys such as Secrets, and this host's summary of
its data (fingerprint). When recovering to the end of the change archive, planning also reads the archive batches.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace

from backstay import errors
from backstay.backups.restore.restore import DataDirOptions, RestoredPoint, plan_restore, restore
from backstay.durable import Disk
from backstay.etcd.messages.transactions import prefix_end
from backstay.formats import mvcc, schema
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES, OBJECT_PREFIXES
from backstay.history.fingerprint import Fingerprint
from backstay.history.later_fingerprint import fingerprint_after
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.recover.sources.authority import PUBLISHED
from backstay.repository.archive.moments import MomentReader, open_chosen
from backstay.repository.archive.timeline import State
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
"""Backups up to this size are read during planning, because the delay is negligible and any corruption then appears in
the plan.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreadBackup:
    """A backup whose key-value records have not been read yet.

    Its `facts` field therefore omits anything that can be determined only from the records. `authority` is the CA
    bundle that the API server published in etcd.
    """

    repository: Repository
    state: State
    fingerprint: Fingerprint
    facts: SourceFacts
    authority: bytes
    spilled_bytes: int
    """The temporary disk space, in bytes, needed to sort the backup's records."""

    def restore(self, options: DataDirOptions, *, disk: Disk, clock: Clock, progress: Progress) -> RestoredPoint:
        """Restore the backup to a data directory and verify it. Raises the same errors as `backups.restore.restore`."""
        with reserved(self.repository, self.state.point):
            point = open_chosen(self.repository, self.state)
            plan = plan_restore(point, options.targets[0].directory, directory=options, revision=self.facts.revision)
            restored = restore(point, plan, disk=disk, clock=clock, entropy=os.urandom, progress=progress)
        assert restored.directory is not None
        if self.state.window is not None and restored.directory.live_key_count != self.fingerprint.key_count:
            raise errors.PointUnproven(
                "the restored data does not match the plan",
                why=f"it has {restored.directory.live_key_count} keys instead of {self.fingerprint.key_count}",
            )
        return restored


def open_unread(repository: Repository, state: State, backup: Fingerprint) -> UnreadBackup | None:
    """Open a restore point without reading its records yet. Return None if the records should be read while the
    recovery is being planned.

    The restore point (`state`) is either a backup or the end of the change archive that follows it. `backup` is the
    summary of that backup's data that is stored on this host. Raises an error if a private key or a file is missing, or
    if an archive batch is corrupt.
    """
    point = open_chosen(repository, state)
    recorded = point.facts
    if recorded.file.size <= READ_AT_ONCE_BYTES or point.manifest.is_state_only:
        return None
    if not isinstance(point, MomentReader):
        facts = _facts_of(point, recorded.file.size, recorded.file.pages_sha256)
        fingerprint: Fingerprint | None = backup
    else:
        revision = point.newest_revision
        if state.revision != revision or backup.revision != recorded.revision:
            return None
        if (changes := point.changes_at_end()) is None:
            return None
        point = point.to_restore(revision)
        facts = _facts_of(point, recorded.file.size + changes.size, sha256="")
        fingerprint = None if facts is None else fingerprint_after(backup, changes.last_records(), revision)
    if facts is None or fingerprint is None:
        return None
    published = point.newest(PUBLISHED)
    return UnreadBackup(
        repository=repository,
        state=state,
        fingerprint=fingerprint,
        facts=facts,
        authority=mvcc.decode_key_value(published.value).value if published is not None else b"",
        spilled_bytes=spilled_bytes(point),
    )


def _facts_of(point: PointReader, file_size: int, sha256: str) -> SourceFacts | None:
    """Return the `SourceFacts` for the latest revision of `point`, or None if planning requires its key-value records."""
    contents = Contents()
    for bucket, key, value in point.entries():
        if (bucket, key) == (schema.META, schema.SALVAGED):
            return None  # The plan must include the findings of the salvage.
        if key:
            contents.take(bucket, key, value)
    facts = facts_of_contents(
        contents,
        description=point.manifest.id,
        file_size=file_size,
        revision=Revision(point.newest_revision),
        compact_revision=Revision(point.facts.compact_revision),
    )
    view = PointView(point)
    if (facts.lease_count or point.granted) and not _first_used(view, OBJECT_PREFIXES):
        return None  # The plan must list the keys attached to the leases that it drops.
    if any(ENCRYPTED_MAGIC in record.value for record in view.records(_SECRETS, prefix_end(_SECRETS))):
        return None  # The plan must check that the API server has the keys to decrypt these Secrets.
    return replace(facts, kubernetes_prefix=_first_used(view, KUBERNETES_PREFIXES), sha256=sha256)


def _first_used(view: PointView, prefixes: Sequence[bytes]) -> str:
    """Return the first of `prefixes` that has any keys, or "". This opens every data file, so it also detects missing files."""
    used = (prefix for prefix in prefixes if any(view.records(prefix, prefix_end(prefix))))
    return next(used, b"").decode()
