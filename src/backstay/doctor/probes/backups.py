"""Reads inside the backups: the largest keys, and the proof that etcd serves a new cluster on an emptied disk.

A healthy host may also have a backup with a higher revision, so two cases are excluded. After a restore, the log has fewer entries
than there are revisions. After a new installation, the cluster has a new certificate authority: the backup has the old authority,
or is older than the new one. Without Kubernetes there is no such authority, so only a cluster that has never had a key counts.
"""

from __future__ import annotations

import contextlib
import heapq
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from backstay.doctor.facts import Answer, EarlierHistory, Facts, LargeKey, StoredFacts
from backstay.doctor.probes import store
from backstay.errors import BackstayError
from backstay.errors.unknown import known
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.old_cluster import FIRST_REVISION, FRESH_SHARE
from backstay.restore.backup_files import BackupFacts, BackupFile
from backstay.snapshot.opened import open_file
from backstay.sources import Selection, key_text
from backstay.sources.open import open_direct
from backstay.text.values import hex_id

if TYPE_CHECKING:
    from backstay.repository.points.writer_state import RememberedPoint

LISTED_KEYS = 5
LARGE_BYTES = 512 << 10
AUTHORITY_FLAG = "client-ca-file"
"""The API server's flag for the CA of its clients. The API server publishes this CA in every cluster, under the key `PUBLISHED`."""
PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
BACKDATED = timedelta(hours=1)
"""kubeadm dates a new authority back by up to this time, for hosts whose clock is behind."""


def large_keys(stored: StoredFacts | None, backups: Iterable[BackupFacts]) -> tuple[LargeKey, ...]:
    """The largest values in the store if it was read, else in the newest plain backup. Asking a running member would slow it."""
    plain = [file for found in backups for file in found.files if not file.problem and file.path.suffix == ".db"]
    if stored is not None and stored.revision:
        path = stored.path
    elif stored is None and plain:
        path = max(plain, key=lambda file: file.modified).path
    else:
        return ()
    with contextlib.suppress(BackstayError), open_direct(str(path)) as source:  # other checks report a damaged file
        largest = heapq.nlargest(LISTED_KEYS, source.keys(Selection()), key=lambda entry: entry.size or 0)
        return tuple(LargeKey(key_text(e.key), e.size, path) for e in largest if e.size and e.size >= LARGE_BYTES)
    return ()


def earlier_history(facts: Facts, remembered: RememberedPoint | None) -> EarlierHistory | None:
    """The backup of this installation with far more history than the cluster that serves; None if that cluster is not new."""
    own = facts.own_answer
    if own is None or not own.serves or own.is_restored:
        return None
    if not (authorities := _authorities(facts)):
        backup = facts.newest_backup if own.revision <= FIRST_REVISION else None
        is_own = backup is not None and (backup.revision or 0) > FIRST_REVISION and _lists_one_of(backup.path, own)
        return (
            EarlierHistory(backup.revision or 0, backup.path, "the backup lists this member")
            if backup and is_own
            else None
        )
    limit = own.revision / FRESH_SHARE
    since = min(authority.not_valid_before_utc for authority in authorities) + BACKDATED
    proven: list[EarlierHistory] = []
    for directory in known(facts.backups):
        far = [file for file in directory.files if not file.problem and (file.revision or 0) > limit]
        proven += _proven(far, hex_id(own.cluster_id), authorities, since)
    if remembered is not None and remembered.revision > limit and remembered.time > since:
        proven.append(EarlierHistory(remembered.revision, None, f"this host saved it on {remembered.time:%Y-%m-%d}"))
    return max(proven, key=lambda history: history.revision, default=None)


def _proven(
    files: list[BackupFile], cluster: str, authorities: list[x509.Certificate], since: datetime
) -> Iterator[EarlierHistory]:
    """At most two backups of one directory: one with a record that names the cluster, and one without a record.

    If there are several backups of a kind, this returns the backup with the highest revision.
    """
    files = sorted(files, key=lambda file: -(file.revision or 0))
    for backup in files:
        if backup.saved is not None and backup.saved > since and backup.cluster == cluster:
            yield EarlierHistory(
                backup.revision or 0, backup.path, f"saved from cluster {cluster} on {backup.saved:%Y-%m-%d}"
            )
            break
    silent = next((file for file in files if file.saved is None), None)
    if silent is not None and _names_one_of(silent.path, authorities):
        yield EarlierHistory(silent.revision or 0, silent.path, "the backup contains the CA of this host")


def _names_one_of(path: Path, authorities: list[x509.Certificate]) -> bool:
    """Whether the cluster in the snapshot at `path` has published one of `authorities`."""
    try:
        with open_direct(str(path)) as source:
            published = source.get(PUBLISHED)
    except BackstayError:
        return False
    return published is not None and any(
        authority.public_bytes(Encoding.PEM) in published.value for authority in authorities
    )


def _lists_one_of(path: Path, cluster: Answer) -> bool:
    """Whether the snapshot at `path` has a member with the name and the address of a member of `cluster`."""
    present = {(member.name, member.peer_urls) for member in cluster.members}
    with contextlib.suppress(BackstayError), open_file(path) as snapshot:
        return any((member.name, member.peer_urls) in present for member in store.contents_of(snapshot).members)
    return False


def _authorities(facts: Facts) -> list[x509.Certificate]:
    settings = facts.api_server.settings if facts.api_server is not None else None
    with contextlib.suppress(OSError, ValueError):
        if isinstance(settings, Installation) and AUTHORITY_FLAG in settings.paths:
            return x509.load_pem_x509_certificates(settings.paths[AUTHORITY_FLAG].read_bytes())
    return []
