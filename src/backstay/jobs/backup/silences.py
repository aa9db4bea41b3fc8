"""Reads a cluster's alert silence from all of its repositories.

The host caches the last silence that it verified and uses it while a repository is unreachable.
"""

import contextlib
import hashlib
import json
from datetime import datetime
from functools import partial
from typing import NamedTuple

from backstay import errors
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster
from backstay.config.values import Form
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.repository.document_fields import Fields
from backstay.repository.notes.silence import Silence, fetch_silence, newest_silence, verify_silence
from backstay.repository.typed_fields import decode_fields, encode_fields
from backstay.resolve.repositories import Access, opened_repository, opened_store
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import SilentReporter

_SECONDS = 10.0
_RETRIES = RetryPolicy(attempts=2, total_seconds=_SECONDS / 2)


def current_silence(cluster: Cluster, access: Access, now: datetime) -> Silence | None:
    """Return the most recent alert silence of `cluster`, which may have expired.

    This takes one request per repository, unless the silence is new or still active and must be verified.
    """
    known = _load(cluster, access)
    jobs = {
        entry.name: partial(_read, entry.location, entry.name, cluster.name, access, known, now)
        for entry in cluster.repositories
        if entry.form is Form.REPOSITORY
    }
    answers = ThreadedWorkers().work(jobs, _SECONDS)
    read = {name: answer for name, answer in answers.items() if isinstance(answer, _Reading)}
    notes = [reading.silence for reading in read.values()]
    if len(read) < len(answers):
        notes += [reading.silence for reading in known.values()]
    if any(reading != known.get(name, _Reading()) for name, reading in read.items()):
        _store(cluster, access, known | read)
    return newest_silence(notes, now)


class _Reading(NamedTuple):
    """The alert silence read from one repository: the SHA-256 of the file and its verified contents."""

    sha256: str = ""
    silence: Silence | None = None


def _read(
    location: str, name: str, cluster: str, access: Access, known: dict[str, _Reading], now: datetime
) -> _Reading:
    with opened_store(location, access, _RETRIES) as store:
        data = fetch_silence(store, cluster)
    if not data:
        return _Reading()
    sha256 = hashlib.sha256(data).hexdigest()
    last = known.get(name, _Reading())
    # Do not use the cached result for an active silence. Its signature must be checked again, because the key of the
    # host that signed it may have been revoked.
    if last.sha256 == sha256 and (last.silence is None or last.silence.until <= now):
        return last
    with opened_repository(
        location, access, SilentReporter(), _RETRIES, read_only=True, name=name, for_changes_of=cluster
    ) as repository:
        return _Reading(sha256, verify_silence(repository, cluster, data))


def _load(cluster: Cluster, access: Access) -> dict[str, _Reading]:
    try:
        stored = json.loads(read_note(StateDirectory(access.state_directory).cluster(cluster.name).silence))
        return {name: decode_fields(_Reading, Fields(stored[name], name)) for name in cluster.places if name in stored}
    except OSError, ValueError, TypeError, errors.BackstayError:
        return {}


def _store(cluster: Cluster, access: Access, readings: dict[str, _Reading]) -> None:
    file = StateDirectory(access.state_directory).cluster(cluster.name).silence
    with contextlib.suppress(errors.BackstayError):
        write_note(LocalDisk(), file, json.dumps({name: encode_fields(one) for name, one in readings.items()}).encode())
