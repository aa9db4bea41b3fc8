"""Audits the Kubernetes objects in a source. Each object is checked once. Older revisions are then checked too, but
only for resources that should be encrypted.

`audited(objects, Terms(...))` produces the findings in the order of the checks.
"""

from backstay import errors
from backstay.errors.findings import Finding
from backstay.kube.audit import Audit, Terms
from backstay.kube.audit.tally import Tallies
from backstay.kube.encryption import Decryption
from backstay.kube.encryption.readability import check_source
from backstay.kube.objects.cluster import ANYTHING, Objects
from backstay.sources.selection import Selection
from backstay.telemetry.progress import Progress, SilentProgress

_PROGRESS_BYTES = 1 << 20


def audited(
    objects: Objects, terms: Terms, *, with_past: bool = True, progress: Progress | None = None
) -> list[Finding]:
    """Audit all objects and return the findings. Errors from reading the source are propagated."""
    progress = progress or SilentProgress()
    audit = Audit(terms)
    _ = objects.resources  # Load the resource definitions so that custom resources can be identified by name.
    try:
        progress.begin("reading objects", None)
        read = 0
        for item in objects.items(ANYTHING):
            audit.add(objects.decode(item), item.value)
            read += len(item.value)
            if read >= _PROGRESS_BYTES:
                progress.advance(read)
                read = 0
        if with_past:
            progress.begin("checking older revisions", None)
            _add_past(objects, audit, progress)
    finally:
        progress.finish()
    return audit.findings()


def refuse_lost_keys(objects: Objects, decryption: Decryption) -> None:
    """Raise `EncryptionKeysLost` if the API server would be unable to decrypt one or more stored objects with this
    configuration.
    """
    lost = Tallies()
    for group in check_source(objects.source, decryption, objects.layout.prefixes, at=objects.settings.at).unreadable:
        for identity in filter(None, map(objects.layout.identify, group.etcd_keys)):
            lost.add(group.label, str(identity))
    if lost.by_subject:
        raise errors.EncryptionKeysLost(
            "the new EncryptionConfiguration would not contain the encryption keys that some stored objects require",
            why="; ".join(f"{label}: {tally.count} ({tally})" for label, tally in lost.by_subject.items()),
        )


def _add_past(objects: Objects, audit: Audit, progress: Progress) -> None:
    """Check the older revisions. Values are not decoded, because their prefix shows whether they are encrypted."""
    wanted: dict[str, bool] = {}
    read = 0
    for record in objects.source.records(Selection()):
        read += len(record.item.value)
        if read >= _PROGRESS_BYTES:
            progress.advance(read)
            read = 0
        identity = objects.layout.identify(record.item.key)
        if identity is None:
            continue
        resource = identity.group_resource
        if resource not in wanted:
            wanted[resource] = audit.needs_past(resource)
        if wanted[resource] and not record.revision.tombstone:
            audit.add_past(identity, record.item.key, record.revision.main, record.item.value)
