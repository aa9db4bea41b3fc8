"""Write-offs: signed lists of files that an operator has acknowledged as lost. These are missing or corrupt files that
`backstay repair` could not recover.

    write-offs/5d1c9f3a77e2b014

The lists are loaded on first use. A write-off neither hides nor deletes an intact backup, so creating one does not give
a maintenance host any additional privileges.
"""

import re
from datetime import datetime
from typing import NamedTuple

from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.losses import Losses, ManifestRange
from backstay.repository.notes.note import read_notes
from backstay.repository.repository import Entropy, Repository

_KIND = "write-off"
_NAME = re.compile(rf"{object_names.WRITE_OFFS}[0-9a-f]{{16}}")


class _WriteOff(NamedTuple):
    time: datetime
    losses: Losses


def written_off(repository: Repository) -> Losses:
    """Return everything that valid write-off notes in the repository have declared lost. The result is cached. Storage
    errors are propagated.
    """
    if repository.losses is None:
        losses = Losses()
        for _, note in read_notes(repository, object_names.WRITE_OFFS, _NAME, _KIND, _decode, _signer):
            losses |= note.losses
        repository.losses = losses
    return repository.losses


def put_write_off(repository: Repository, losses: Losses, key: SigningKey, *, now: datetime, entropy: Entropy) -> None:
    """Store a signed list of acknowledged losses, unless `losses` is empty. `key` must be a maintenance host's key or
    the root key.
    """
    if not losses:
        return
    document = repository.head_of(_KIND) | {
        "time": time_text(now),
        "manifests": [lost._asdict() for lost in losses.manifests],
        "files": sorted(losses.files),
        "slots": [{"name": name, "sha256": sha256} for name, sha256 in sorted(losses.slots.items())],
        "archives": sorted(losses.archives),
    }
    repository.store.put(f"{object_names.WRITE_OFFS}{entropy(8).hex()}", sign_document(document, key))
    repository.losses = None


def countersign(repository: Repository, root: SigningKey, *, now: datetime, entropy: Entropy) -> None:
    """Sign all write-offs (the acknowledged lists of lost files) again with the root key. They then remain valid even
    if the host that originally signed them loses its maintenance rights.
    """
    put_write_off(repository, written_off(repository), root, now=now, entropy=entropy)


def _signer(repository: Repository, key: str) -> str | None:
    if key in repository.roots:
        return "root"
    writer = repository.trust.writer(key)
    return writer.label if writer is not None and writer.maintains else None


def _decode(fields: Fields, _: str) -> _WriteOff:
    losses = Losses(
        manifests=tuple(map(_decode_range, fields.objects("manifests"))),
        files=frozenset(fields.texts("files")),
        slots=dict(map(_decode_slot, fields.objects("slots"))),
        archives=frozenset(fields.texts("archives")),
    )
    return _WriteOff(fields.time("time"), losses)


def _decode_range(fields: Fields) -> ManifestRange:
    lost = ManifestRange(
        lineage=fields.text("lineage", object_names.LINEAGE),
        first=fields.number("first", 1),
        last=fields.number("last", 1),
    )
    fields.finish()
    return lost


def _decode_slot(fields: Fields) -> tuple[str, str]:
    slot = fields.text("name"), fields.text("sha256", object_names.SHA256)
    fields.finish()
    return slot
