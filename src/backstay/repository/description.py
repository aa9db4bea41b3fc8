"""The repository descriptor, `backstay.json`. It is written once, signed by the root key and stored unencrypted."""

from dataclasses import dataclass
from datetime import datetime
from enum import Enum

from backstay import errors
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import head_of, open_document, time_text


class Encryption(Enum):
    """Whether the repository's objects are encrypted."""

    SEALED = "sealed"
    PLAINTEXT = "plaintext"


@dataclass(frozen=True, slots=True)
class Description:
    """The contents of a repository descriptor. `root` lists the hex-encoded public keys that may sign it and the first
    trust document.
    """

    repository: str
    created: datetime
    encryption: Encryption
    single_writer: bool
    root: tuple[str, ...]


def encode_description(description: Description, root: SigningKey) -> bytes:
    """Encode the repository descriptor and sign it with the root key."""
    return sign_document(
        head_of("repository", description.repository)
        | {
            "created": time_text(description.created),
            "encryption": description.encryption.value,
            "features": [],
            "single_writer": description.single_writer,
            "root": list(description.root),
        },
        root,
    )


def decode_description(data: bytes) -> Description:
    """Decode and verify a repository descriptor. Raises `ObjectDamaged`, `SignatureWrong` or `RepositoryNewer`.

    The descriptor is self-signed. To confirm that it belongs to the expected repository, compare `root` with a known
    key.
    """
    where = object_names.DESCRIPTION
    document = read_document(data, where)
    fields = open_document(document.fields, "repository", where)
    description = Description(
        fields.text("repository", object_names.REPOSITORY),
        fields.time("created"),
        Encryption(fields.text("encryption", "sealed|plaintext")),
        fields.flag("single_writer"),
        fields.texts("root", object_names.SHA256),
    )
    fields.finish()
    if document.key not in description.root:
        raise errors.SignatureWrong(
            f"the repository descriptor `{where}` is not signed by the root key (the key in the recovery kit)",
            where=where,
        )
    return description
