"""The forwarding note, which `copy --switch` leaves at a repository's old location to record where it has moved.

    moved/<repository>

Commands report the new location but never switch to it automatically. Otherwise, an attacker with a stolen host key
could redirect a recovery.

The note applies only to the location where it is stored, so it is never copied. Its name contains the repository ID, so
that it does not affect a new repository at that location.
"""

from datetime import datetime
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import read_all
from backstay.crypto.signatures import LARGEST_DOCUMENT, SigningKey, read_document, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import open_document, time_text
from backstay.repository.repository import Repository
lazy from backstay.repository.notes.note import INVALID, writer

_KIND = "forwarding"


class ForwardingNote(NamedTuple):
    """A record that `host` moved the repository to `location` at `time`. The fields are empty if the note cannot be verified."""

    location: str = ""
    host: str = ""
    time: datetime | None = None


def read_forwarding(repository: Repository) -> ForwardingNote | None:
    """Return the forwarding note, or None if there is none. Storage errors are propagated."""
    name = _name(repository)
    try:
        data = read_all(repository.store, name, limit_bytes=LARGEST_DOCUMENT)
        return _decode(repository, name, data) if data else None
    except errors.BlobNotFound:
        return None
    except (errors.BlobTooLarge, errors.RepositoryNewer, *INVALID):
        return ForwardingNote()


def put_forwarding(repository: Repository, location: str, key: SigningKey, now: datetime) -> None:
    """Store a forwarding note that points to `location`, replacing any earlier note. Storage errors are propagated."""
    document = repository.head_of(_KIND) | {"time": time_text(now), "location": location}
    repository.store.put(_name(repository), sign_document(document, key), create_only=False)


def remove_forwarding(repository: Repository) -> None:
    """Delete the note that records the repository's new location. If the credentials do not allow deleting objects,
    overwrite the note with an empty one. Storage errors are propagated.
    """
    if read_forwarding(repository) is None:
        return
    try:
        repository.store.delete(_name(repository))
    except errors.StorageDenied:
        repository.store.put(_name(repository), b"", create_only=False)


def _name(repository: Repository) -> str:
    return object_names.FORWARDING + repository.id


def _decode(repository: Repository, name: str, data: bytes) -> ForwardingNote:
    document = read_document(data, name)
    host = writer(repository, document.key)
    if host is None:
        return ForwardingNote()
    fields = open_document(document.fields, _KIND, name, repository.id)
    return ForwardingNote(location=fields.text("location"), host=host, time=fields.time("time"))
