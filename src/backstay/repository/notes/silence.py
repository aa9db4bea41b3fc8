"""The silence note, which `backstay silence` stores to defer a cluster's availability alerts on all of its hosts.

    silences/<cluster>

Each cluster has a single note that is overwritten on update, so a scheduled run can read it with one request. Silence
notes are not replicated to other repositories.
"""

import hashlib
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import BlobStore, read_all
from backstay.crypto.signatures import LARGEST_DOCUMENT, SigningKey, read_document, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import open_document, time_text
from backstay.repository.repository import Repository
lazy from backstay.repository.notes.note import INVALID, writer

LONGEST = timedelta(hours=24)
_CLOCK_SKEW = timedelta(minutes=5)
_KIND = "silence"


class Silence(NamedTuple):
    """An alert silence that `user` created on `host` at `time`. To cancel the previous silence, a new one is stored
    that ends immediately (`until` equals `time`).
    """

    time: datetime
    until: datetime
    reason: str = ""
    user: str = ""
    host: str = ""

    def is_valid(self, now: datetime) -> bool:
        """Check that the silence does not exceed the 24-hour limit, either through its duration or by being dated in
        the future.
        """
        return self.until - self.time <= LONGEST and self.time <= now + _CLOCK_SKEW

    def is_active(self, now: datetime) -> bool:
        """Check whether alerts are deferred at `now`."""
        return self.is_valid(now) and max(now, self.time) < self.until


def newest_silence(notes: list[Silence | None], now: datetime) -> Silence | None:
    """Return the most recent valid silence. If two have the same timestamp, the shorter silence takes precedence."""
    valid = (note for note in notes if note is not None and note.is_valid(now))
    return max(valid, key=lambda note: (note.time, note.time - note.until), default=None)


def fetch_silence(store: BlobStore, cluster: str) -> bytes:
    """Return the raw, unverified silence note, or empty bytes if it is missing or too large. Storage errors are propagated."""
    try:
        return read_all(store, _name(cluster), limit_bytes=LARGEST_DOCUMENT)
    except errors.BlobNotFound, errors.BlobTooLarge:
        return b""


def verify_silence(repository: Repository, cluster: str, data: bytes) -> Silence | None:
    """Decode the stored record of an alert silence. Return None unless a trusted host signed it for this repository and
    cluster.
    """
    if not data:
        return None
    try:
        document = read_document(data, _name(cluster))
        host = writer(repository, document.key)
        fields = open_document(document.fields, _KIND, _name(cluster), repository.id)
        if host is None or fields.text("cluster") != cluster:
            return None
        return Silence(fields.time("time"), fields.time("until"), fields.text("reason"), fields.text("user"), host)
    except (errors.RepositoryNewer, *INVALID):
        return None


def read_silence(repository: Repository, cluster: str) -> Silence | None:
    """Read and verify the note that silences the cluster's alerts. The note is returned even if it has expired. Storage
    errors are propagated.
    """
    return verify_silence(repository, cluster, fetch_silence(repository.store, cluster))


def put_silence(repository: Repository, cluster: str, silence: Silence, key: SigningKey) -> Silence:
    """Replace the cluster's silence note and return it as readers will decode it. Raises `SigningKeyInvalid` or a
    storage error.
    """
    fields = {
        "cluster": cluster,
        "time": time_text(silence.time),
        "until": time_text(silence.until),
        "reason": silence.reason,
        "user": silence.user,
    }
    data = sign_document(repository.head_of(_KIND) | fields, key)
    if (stored := verify_silence(repository, cluster, data)) is None:
        raise errors.SigningKeyInvalid("the repository does not trust this host's signing key")
    repository.store.put(_name(cluster), data, create_only=False)
    return stored


def is_misdated(store: BlobStore, cluster: str, silence: Silence) -> bool:
    """Check whether the timestamp of a newly stored silence differs from the storage backend's clock by more than the
    allowed skew.

    Storage errors are propagated.
    """
    return abs(store.stat(_name(cluster)).modified - silence.time) > _CLOCK_SKEW


def _name(cluster: str) -> str:
    return object_names.SILENCES + hashlib.sha256(cluster.encode()).hexdigest()[:16]
