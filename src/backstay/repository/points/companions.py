"""Companions: the files that a restore needs beside etcd's data, as one run of a point (docs/formats/repository.md, 5).

    bucket `about`      key empty: {"layouts": [...], "recipients": [...]}
    bucket `content`    key path: the bytes of the file, encrypted with age if `recipients` is not empty
    bucket `listing`    key path: {"group", "kind", "link", "mode", "owner", "sha256", "size", "uid", "gid"}

Everybody who can open the point can read the names, modes and sizes. If there are `recipients`, only they can read the contents.
So the people who restore the data of a cluster need no access to its PKI. Paths are those of the host. A file is not trusted until
its path, size and hash have been checked. This module writes no files.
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
"""The most bytes of one companion. Certificates, manifests and tokens are never larger."""

ABOUT, CONTENT, LISTING = b"about", b"content", b"listing"
_PATH = re.compile(r"(/[^/\0]+)+")
_NAME = r"[^\x00-\x1f\x7f/]{0,64}"
_HASH = "[0-9a-f]{64}"


@dataclass(frozen=True, slots=True)
class Companion:
    """The listing of one file. `link` is the target of a symbolic link, empty for a file; `kind` is its purpose."""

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
    """One file with its content."""

    listed: Companion
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class CompanionSet:
    """The companions of a point: the layouts they were found by, the recipients of their contents, and the files by path."""

    layouts: tuple[str, ...]
    recipients: tuple[str, ...]
    files: tuple[CompanionFile, ...]

    @property
    def digest(self) -> str:
        """A hash of the whole set, to detect changes."""
        digest = hashlib.sha256(json.dumps([self.layouts, self.recipients]).encode())
        for file in self.files:
            digest.update(_listing(file.listed) + file.listed.path.encode())
        return digest.hexdigest()

    def entries(self) -> Iterator[BucketElement]:
        """The elements of the run, in order. Raises `RecipientInvalid`, `EncryptionFailed`."""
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
    """The companions of a backup in another repository. Contents that are encrypted to other recipients stay so."""

    digest: str
    elements: tuple[BucketElement, ...] = field(repr=False)

    def entries(self) -> Iterator[BucketElement]:
        """The elements of the run, in order."""
        return iter(self.elements)


@dataclass(frozen=True, slots=True)
class StoredCompanions:
    """The companions that a writer stored last. `run` contains them, and `base` is the base of the point that they belong to."""

    digest: str
    base: str
    run: RunReference


@dataclass(frozen=True, slots=True)
class CompanionsDraft:
    """The companions for a new point, and those that the repository already has."""

    wanted: CompanionSet | CopiedCompanions
    stored: StoredCompanions | None = None

    def reusable(self, base: str) -> RunReference | None:
        """The stored run if its content is the same. A new base needs a new run: companions are never older than their base."""
        stored = self.stored
        same = stored is not None and (stored.digest, stored.base) == (self.wanted.digest, base)
        return stored.run if stored is not None and same else None


@dataclass(frozen=True, slots=True)
class Listing:
    """The companions without their contents; readable for everybody who can open the point."""

    layouts: tuple[str, ...]
    recipients: tuple[str, ...]
    files: tuple[Companion, ...]


def companions_of(point: PointReader) -> Listing | None:
    """The companions of a point; None if it has no companions. Raises `ObjectDamaged`, `ObjectMissing`."""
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
    """Every file with its content, in the order of paths. `identities` decrypt sealed contents.

    Raises `CompanionsSealed` if no identity can decrypt them, and `ObjectDamaged` if a file differs from its listing.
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
    """The age recipients in `texts`, who alone can read the contents; None without `texts`. Raises `RecipientInvalid`."""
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
