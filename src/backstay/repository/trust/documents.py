"""Trust documents, which list who may write to and read a repository. They are numbered and signed by the root key.

The root key is needed only to change these lists, so it can be kept offline. The newest document is authoritative. Each
document contains the SHA-256 of the previous one, so tampering with earlier ones is detected.

A document can introduce a new root key, which signs all later documents. The new key must also sign that document,
because otherwise anyone with the old key could attribute an arbitrary list to the new key.

Every writer may perform maintenance unless a document restricts it to backups. The format version of the newest
document is the repository's format version.
"""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from backstay import errors
from backstay.crypto.key_slots import AGE, PassphraseRule, recipient_id
from backstay.crypto.object_encryption import damaged
from backstay.crypto.signatures import (
    SignedDocument,
    SigningKey,
    countersignature,
    is_countersigned,
    read_document,
    sign_document,
)
from backstay.repository import format_1, object_names
from backstay.repository.document_fields import (
    FORMAT_1,
    NEWEST_FORMAT,
    REPLACED_ROOT,
    Fields,
    head_of,
    open_document,
    time_text,
)

_ROOT_SIGNATURE = "root_signature"
_LONGEST_LABEL = 100
_LABEL = re.compile(rf"[^\x00-\x1f\x7f]{{1,{_LONGEST_LABEL}}}")


@dataclass(frozen=True, slots=True)
class TrustedWriter:
    """A key that is authorised to sign manifests, with two optional restrictions:

    * `revoked`: the key is no longer trusted.
    * `only_backs_up`: the key may take backups, but its maintenance commits are ignored.

    A restriction is None if it does not apply. Otherwise, it gives the first affected sequence number for each chain of
    backups (lineage).
    """

    key: str
    label: str
    revoked: Mapping[str, int] | None = None
    only_backs_up: Mapping[str, int] | None = None

    @property
    def maintains(self) -> bool:
        """Whether the writer is currently allowed to mark and prune backups, merge data files and release retention holds."""
        return self.revoked is None and self.only_backs_up is None

    def is_authorized(self, lineage: str, sequence: int, *, is_maintenance: bool = False) -> bool:
        """Check whether this writer is authorised to sign manifest number `sequence` in `lineage`."""
        limits = (self.revoked, self.only_backs_up if is_maintenance else None)
        return all(limit is None or sequence < limit.get(lineage, 0) for limit in limits)


@dataclass(frozen=True, slots=True)
class TrustedRecipient:
    """A public key to which the backup encryption keys (epoch keys) are encrypted. The private key of an `offline`
    recipient is not stored on any machine.
    """

    public: str
    label: str
    offline: bool = False
    passphrase: PassphraseRule | None = None
    type: str = AGE

    @property
    def id(self) -> str:
        """The recipient ID. It appears in the names of the key slots, which are the files that contain the recipient's
        copies of the encryption keys.
        """
        return recipient_id(self.public)

    @property
    def is_service(self) -> bool:
        """Whether this recipient is a key management service. If the service is down, the data key is encrypted for it later."""
        return self.type != AGE


@dataclass(frozen=True, slots=True)
class Trust:
    """One version of the list of trusted writers and recipients. `sha256` is the document's hash, which the next
    version includes.
    """

    number: int
    time: datetime
    writers: tuple[TrustedWriter, ...]
    recipients: tuple[TrustedRecipient, ...]
    sha256: str = field(default="", compare=False)
    format: int = NEWEST_FORMAT
    root: str = ""
    """The repository's new public root key, which supersedes the root keys listed in the repository's description file.
    Empty if the root keys have never been replaced.
    """
    description: str = ""
    """The SHA-256 of the repository description, stored once the root key has been replaced (`root` is set). Without
    this hash, the old root key could still be used to sign a new description that disables encryption.
    """

    @property
    def has_roles(self) -> bool:
        """Whether any writer is restricted to taking backups."""
        return any(writer.only_backs_up is not None for writer in self.writers)

    def writer(self, key: str) -> TrustedWriter | None:
        """Return the writer with this public key, or None if there is none."""
        return next((writer for writer in self.writers if writer.key == key), None)


def require_label(label: str) -> str:
    """Return `label`, or raise `Usage` if it is not a valid writer or recipient label."""
    if not _LABEL.fullmatch(label):
        raise errors.Usage(
            f"`{label[:_LONGEST_LABEL]}` is not a valid host or recipient name",
            why=f"a name must be 1 to {_LONGEST_LABEL} characters long and must not contain control characters",
        )
    return label


def encode_trust(
    trust: Trust, repository: str, previous: str, root: SigningKey, new_root: SigningKey | None = None
) -> bytes:
    """Encode and sign a trust document, which lists who may write and decrypt backups. `previous` is the SHA-256 of the
    previous document, or empty for the first.

    If the document replaces the repository's root key, pass the new key as `new_root`. It must be the private key for
    `trust.root`.
    """
    fields = head_of("trust", repository) | {
        "number": trust.number,
        "previous": previous,
        "time": time_text(trust.time),
        "writers": [_writer_fields(writer) for writer in trust.writers],
        "recipients": [_recipient_fields(recipient) for recipient in trust.recipients],
    }
    if trust.root:
        fields |= {"features": [REPLACED_ROOT], "root": trust.root, "description": trust.description}
    if new_root is not None:
        fields[_ROOT_SIGNATURE] = countersignature(fields, new_root)
    return sign_document(fields, root)


def decode_trust(data: bytes, number: int, repository: str, root: tuple[str, ...], previous: str) -> Trust:
    """Decode and verify trust document `number`. Raises `SignatureWrong`, `ChainBroken`, `ObjectDamaged` or `RepositoryNewer`."""
    where = object_names.trust(number)
    document = read_document(data, where)
    if document.key not in root:
        raise errors.SignatureWrong(
            f"`{where}` is not signed by the repository's root key (the key in the recovery kit)", where=where
        )
    fields = open_document(document.fields, "trust", where, repository)
    has_roles = fields.format != FORMAT_1
    if format_1.is_trust_with_roles(document.fields):
        fields.format = FORMAT_1
    if fields.number("number") != number or fields.text("previous", f"({object_names.SHA256})?") != previous:
        raise errors.ChainBroken(
            f"`{where}` is not a valid update to the list of trusted hosts: its version number is wrong, or it does "
            "not link to the previous version",
            where=where,
            next_step="use another repository, and find out who has write access to this one",
        )
    trust = Trust(
        number,
        fields.time("time"),
        tuple(_writer(writer, with_role=has_roles) for writer in fields.objects("writers")),
        tuple(_recipient(recipient) for recipient in fields.objects("recipients")),
        hashlib.sha256(data).hexdigest(),
        fields.format,
    )
    if trust.format != FORMAT_1 and REPLACED_ROOT in document.fields.get("features", ()):
        trust = replace(
            trust, root=_root(document, fields), description=fields.text("description", object_names.SHA256)
        )
    fields.finish()
    return trust


def require_description(trust: Trust, description: bytes) -> None:
    """Raise `SignatureWrong` if the repository description does not match the hash recorded in `trust`."""
    if trust.root and trust.description != hashlib.sha256(description).hexdigest():
        raise errors.SignatureWrong(
            f"`{object_names.DESCRIPTION}` was modified after the recovery kit was replaced",
            where=object_names.DESCRIPTION,
            next_step="use another repository, and find out who has write access to this one",
        )


def _root(document: SignedDocument, fields: Fields) -> str:
    """Return the root key that the document specifies. Raises `SignatureWrong` unless that key has also signed the document."""
    root = fields.text("root", object_names.SHA256)
    if root == document.key:
        return root
    signed = dict(document.fields)
    signature = signed.pop(_ROOT_SIGNATURE, "")
    if not is_countersigned(signed, root, str(signature)):
        raise errors.SignatureWrong(
            f"`{fields.where}` specifies a new root key but is not signed by that key", where=fields.where
        )
    return root


def _writer_fields(writer: TrustedWriter) -> dict[str, Any]:
    limits = {"revoked": writer.revoked, "only_backs_up": writer.only_backs_up}
    encoded = {name: None if limit is None else dict(limit) for name, limit in limits.items()}
    return {"key": writer.key, "label": writer.label, **encoded}


def _writer(fields: Fields, *, with_role: bool) -> TrustedWriter:
    writer = TrustedWriter(
        fields.text("key", object_names.SHA256),
        fields.text("label"),  # Releases up to commit 6084967 accepted any label.
        _limits(fields, "revoked"),
        _limits(fields, "only_backs_up") if with_role else None,
    )
    fields.finish()
    return writer


def _limits(fields: Fields, name: str) -> Mapping[str, int] | None:
    """Decode a restriction on a trusted host, such as its revocation. For each backup chain (lineage), the result gives
    the sequence number at which the restriction begins. Return None if the host is not restricted.
    """
    found = fields.take(name)
    if found is not None and (
        not isinstance(found, dict) or not all(type(value) is int and value >= 0 for value in found.values())
    ):
        raise damaged(fields.where, f"the `{name}` field of a trusted host has an invalid value")
    return found


def _recipient_fields(recipient: TrustedRecipient) -> dict[str, Any]:
    rule = recipient.passphrase
    return {
        "id": recipient.id,
        "type": recipient.type,
        "public": recipient.public,
        "label": recipient.label,
        "offline": recipient.offline,
        "passphrase": None
        if rule is None
        else {
            "salt": rule.salt.hex(),
            "iterations": rule.iterations,
            "lanes": rule.lanes,
            "memory_kib": rule.memory_kib,
        },
    }


def _recipient(fields: Fields) -> TrustedRecipient:
    named = fields.text("id", "[0-9a-f]{16}")
    kind = fields.text("type", "[a-z0-9-]{1,32}")
    public, label, offline = fields.text("public"), fields.text("label"), fields.flag("offline")
    passphrase = fields.optional_object("passphrase")
    rule = None
    if passphrase is not None:
        try:
            rule = PassphraseRule(
                bytes.fromhex(passphrase.text("salt", "([0-9a-f]{2}){8,64}")),
                passphrase.number("iterations"),
                passphrase.number("lanes"),
                passphrase.number("memory_kib"),
            )
        except ValueError as problem:
            raise damaged(fields.where, str(problem)) from problem
        passphrase.finish()
    fields.finish()
    recipient = TrustedRecipient(public, label, offline, rule, kind)
    if recipient.id != named:
        raise damaged(fields.where, f"the ID of recipient {label!r} does not match its key")
    return recipient
