"""Detects a new cluster on an emptied disk: etcd serves, but a backup of the same installation has far more history.

Called by `gather`. A healthy host may also have a backup with more history, so two cases are excluded. After a restore, the log
has fewer entries than there are revisions. After a new installation, the cluster has a new certificate authority: the backup has
the old authority, or is older than the new authority. This check needs no key and no network.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from backstay.doctor.facts import ApiServerFacts, BackupFacts, BackupFile, EarlierHistory, LiveFacts
from backstay.errors import BackstayError
from backstay.recover.bootstrap.old_cluster import FRESH_SHARE
from backstay.sources.open import open_direct
from backstay.text.values import hex_id

if TYPE_CHECKING:
    from backstay.repository.points.writer_state import RememberedPoint

AUTHORITY_FLAG = "client-ca-file"
"""The API server's flag for the CA of its clients. The API server publishes this CA in every cluster, under the key `PUBLISHED`."""
PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
BACKDATED = timedelta(hours=1)
"""kubeadm dates a new authority back by up to this time, for hosts whose clock is behind."""


def earlier_history(
    live: LiveFacts | None,
    api_server: ApiServerFacts | None,
    backups: Iterable[BackupFacts],
    remembered: RememberedPoint | None,
) -> EarlierHistory | None:
    """The earlier history with the highest revision; None if the running cluster is not new."""
    if live is None or not live.serves:
        return None
    status = max((health.status for health in live.healths if health.status), key=lambda member: member.header.revision)
    revision = status.header.revision
    if status.raft_applied_index < revision:
        return None  # the cluster was restored
    limit = revision / FRESH_SHARE
    far = [[file for file in found.files if not file.problem and (file.revision or 0) > limit] for found in backups]
    is_remembered = remembered is not None and remembered.revision > limit
    if not any(far) and not is_remembered:
        return None
    authorities = _authorities(api_server)
    if not authorities:
        return None
    since = min(authority.not_valid_before_utc for authority in authorities) + BACKDATED
    proven = [
        history for files in far for history in _proven(files, hex_id(status.header.cluster_id), authorities, since)
    ]
    if remembered is not None and is_remembered and remembered.time > since:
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


def _authorities(api_server: ApiServerFacts | None) -> list[x509.Certificate]:
    path = api_server.paths.get(AUTHORITY_FLAG) if api_server is not None else None
    try:
        return x509.load_pem_x509_certificates(path.read_bytes()) if path is not None else []
    except (OSError, ValueError):
        return []
