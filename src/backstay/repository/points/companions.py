"""Encode and decode control-plane files, which a restore requires in addition to etcd's data.

They are stored as one data file of a backup (docs/formats/repository.md, section 5):

    bucket `about`      key empty: {"layouts": [...], "recipients": [...]}
    bucket `content`    key path: the bytes of the file, encrypted with age if `recipients` is not empty
    bucket `listing`    key path: {"group", "kind", "link", "mode", "owner", "sha256", "size", "uid", "gid"}

Anyone who can decrypt the backup can read the names, modes and sizes. If `recipients` is set, only those recipients can
read the contents, so operators can restore a cluster's data without access to its PKI. Paths are the original paths on
the host. A file is not trusted until its path, size and hash have been checked. This module does not write any files.
"""

import hashlib
import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from backstay import errors
from backstay.crypto.key_slots import AgeIdentity
from backstay.crypto.object_encryption import ObjectClass, damaged
from backstay.crypto.signatures import parse_object
from backstay.errors.suggest import advice
from backstay.repository.document_fields import Fields
from backstay.repository.lineage.manifest import RunReference
from backstay.repository.records import BucketElement
lazy from backstay.crypto.recipients import AgeRecipients, read_recipients
lazy from backstay.repository.points.reader import PointReader

LARGEST_FILE = 16 << 20
"""The maximum size of a control-plane file in bytes. Certificates, manifests and tokens do not exceed this size."""

ABOUT, CONTENT, LISTING = b"about", b"content", b"listing"
_PATH = re.compile(r"(/[^/\0]+)+")
_NAME = r"[^\x00-\x1f\x7f/]{0,64}"
_HASH = "[0-9a-f]{64}"


@dataclass(frozen=True, slots=True)
class Companion:
    """The metadata of a control-plane file. `kind` is its purpose, and `link` is the target if it is a symbolic link,
    otherwise empty.
    """

    path: str
    kind: str
    mode: int
    uid: int
    gid: int
    owner: str
    group: str
    size: int
    sha256: str
    link: str = ""


@dataclass(frozen=True, slots=True)
class CompanionFile:
    """A control-plane file's metadata and content."""

    listed: Companion
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class CompanionSet:
    """A backup's control-plane files, ordered by path. `layouts` lists the installation layouts that were used to
    locate the files, and `recipients` lists the recipients that can decrypt them.
    """

    layouts: tuple[str, ...]
    recipients: tuple[str, ...]
    files: tuple[CompanionFile, ...]

    @property
    def digest(self) -> str:
        """A hash of the whole file set, used to detect changes."""
        digest = hashlib.sha256(json.dumps([self.layouts, self.recipients]).encode())
        for file in self.files:
            digest.update(_listing(file.listed) + file.listed.path.encode())
        return digest.hexdigest()

    def entries(self) -> Iterator[BucketElement]:
        """Yield the bucket entries of the data file in order. Raises `RecipientInvalid` or `EncryptionFailed`."""
        about = {"layouts": list(self.layouts), "recipients": list(self.recipients)}
        yield BucketElement(ABOUT, b"", json.dumps(about, sort_keys=True, separators=(",", ":")).encode())
        sealing = companion_recipients(self.recipients)
        for file in self.files:
            content = file.content if sealing is None else sealing.encrypt_bytes(file.content)
            yield BucketElement(CONTENT, file.listed.path.encode(), content)
        for file in self.files:
            yield BucketElement(LISTING, file.listed.path.encode(), _listing(file.listed))


@dataclass(frozen=True, slots=True)
class CopiedCompanions:
    """Control-plane files copied from a backup in another repository. Contents that are encrypted to separate
    recipients remain encrypted.
    """

    digest: str
    elements: tuple[BucketElement, ...] = field(repr=False)

    def entries(self) -> Iterator[BucketElement]:
        """Return the bucket entries of the data file in order."""
        return iter(self.elements)


@dataclass(frozen=True, slots=True)
class StoredCompanions:
    """The control-plane files that a backup host stored most recently. `run` is the data file that contains them.
    `base` identifies the latest full backup at that time, by the name of its data file.
    """

    digest: str
    base: str
    run: RunReference


@dataclass(frozen=True, slots=True)
class CompanionsDraft:
    """The control-plane files for a new backup, and the version that the repository already contains."""

    wanted: CompanionSet | CopiedCompanions
    stored: StoredCompanions | None = None

    def reusable(self, base: str) -> RunReference | None:
        """Return the data file that already holds these control-plane files, or None if a new one must be written.

        The files are stored again whenever they change and with every new full backup (`base`), so the stored copy is
        never older than the full backup.
        """
        stored = self.stored
        same = stored is not None and (stored.digest, stored.base) == (self.wanted.digest, base)
        return stored.run if stored is not None and same else None


@dataclass(frozen=True, slots=True)
class Listing:
    """The list of control-plane files without their contents. Anyone who can decrypt the backup can read it."""

    layouts: tuple[str, ...]
    recipients: tuple[str, ...]
    files: tuple[Companion, ...]


def companions_of(point: PointReader) -> Listing | None:
    """Return the list of a backup's control-plane files, or None if it has none. Raises `ObjectDamaged` or `ObjectMissing`."""
    reference = _reference(point)
    if reference is None:
        return None
    about: Fields | None = None
    files = []
    for entry in point.run(reference).entries():
        if entry.bucket == ABOUT:
            about = Fields(parse_object(entry.value, reference.name), reference.name)
        elif entry.bucket == LISTING:
            files.append(_listed(entry, reference.name))
    if about is None:
        raise damaged(reference.name, "its list of control-plane files is missing")
    listing = Listing(about.texts("layouts", longest=4096), about.texts("recipients", longest=1000), tuple(files))
    about.finish()
    return listing


def contents_of(point: PointReader, listing: Listing, identities: Sequence[AgeIdentity]) -> Iterator[CompanionFile]:
    """Yield each control-plane file with its content, ordered by path. Encrypted contents are decrypted with
    `identities`.

    Raises `CompanionsSealed` if no identity can decrypt them, or `ObjectDamaged` if a file does not match its entry in
    the listing.
    """
    reference = _reference(point)
    assert reference is not None
    listed = {file.path: file for file in listing.files}
    seen = 0
    for entry in point.run(reference).entries():
        if entry.bucket != CONTENT:
            continue
        file = listed.get(entry.key.decode("utf-8", "replace"))
        if file is None:
            raise damaged(reference.name, "it contains a file that is missing from the file list")
        content = _opened(entry.value, identities, point) if listing.recipients else entry.value
        if len(content) != file.size or hashlib.sha256(content).hexdigest() != file.sha256:
            raise damaged(reference.name, f"`{file.path}` does not match its entry in the file list")
        seen += 1
        yield CompanionFile(file, content)
    if seen != len(listed):
        raise damaged(reference.name, "it lists files that it does not contain")


def _reference(point: PointReader) -> RunReference | None:
    return next(iter(point.manifest.of_kind(ObjectClass.COMPANIONS)), None)


def companion_recipients(texts: Sequence[str]) -> AgeRecipients | None:
    """Parse the age recipients to which control-plane files are encrypted, or return None if `texts` is empty. Raises
    `RecipientInvalid`.
    """
    for text in texts:
        if not text.startswith("age1"):
            raise errors.RecipientInvalid(
                "files included with --with-companions can only be encrypted to age keys",
                why=f"`{text[:60]}` does not begin with `age1`",
                next_step="specify an age public key (`age1...`)",
            )
    found = read_recipients(texts, {})
    assert found is None or isinstance(found, AgeRecipients)
    return found


def _opened(sealed: bytes, identities: Sequence[AgeIdentity], point: PointReader) -> bytes:
    for identity in identities:
        content = identity.decrypt(sealed)
        if content is not None:
            return content
    raise errors.CompanionsSealed(
        "none of the specified identities can decrypt the control-plane files in this backup",
        where=point.manifest.where,
        next_step=advice(
            "run `backstay show REPO --at {} --identity FILE` to see which recipients can decrypt these files. Then "
            "specify the private key of one of those recipients with --identity FILE",
            point.manifest.id,
        ),
    )


def _listing(file: Companion) -> bytes:
    fields = {
        "group": file.group,
        "kind": file.kind,
        "link": file.link,
        "mode": file.mode,
        "owner": file.owner,
        "sha256": file.sha256,
        "size": file.size,
        "uid": file.uid,
        "gid": file.gid,
    }
    return json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()


def _listed(entry: BucketElement, where: str) -> Companion:
    try:
        path = entry.key.decode()
    except UnicodeDecodeError:
        raise damaged(where, "the path of a stored file is not valid UTF-8") from None
    if not _PATH.fullmatch(path) or any(part in (".", "..") for part in path.split("/")) or len(path) > 4096:
        raise damaged(where, "a stored file has an invalid path")
    fields = Fields(parse_object(entry.value, where), where)
    file = Companion(
        path,
        fields.text("kind", "[a-z-]{1,40}"),
        fields.number("mode", 0, 0o7777),
        fields.number("uid", 0, (1 << 32) - 1),
        fields.number("gid", 0, (1 << 32) - 1),
        fields.text("owner", _NAME),
        fields.text("group", _NAME),
        fields.number("size", 0, LARGEST_FILE),
        fields.text("sha256", _HASH),
        fields.text("link", longest=4096),
    )
    fields.finish()
    return file
