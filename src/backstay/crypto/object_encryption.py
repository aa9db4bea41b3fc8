"""Encryption of repository objects: AES-256-GCM frames with a per-object key and a key commitment
(docs/formats/repository.md, section 4).

    off  size  meaning
    0    5     "BSTY1"
    5    1     class (`ObjectClass`)
    6    1     suite (`Suite`)
    7    1     0
    8    4     epoch: date as the number yyyymmdd, or 0 if unencrypted
    12   8     epoch: random part
    20   4     0
    24   32    salt
    56   7     nonce prefix
    63   1     0
    64   32    key commitment
    96         frames: length of what follows (4), ciphertext and tag (16)
    end  20    trailer: offset of the last frame (8), its length (4), its number (4), "BSTY"

    42535459 31 01 01 00 01352904 3132333435363738 ...   class BASE, AES-256-GCM, epoch 20261124-3132333435363738

    object key 32, nonce prefix 7, commitment 32 = HKDF-SHA256(epoch key, salt, "backstay/v1 object REPOSITORY CLASS")
    nonce of frame n                             = prefix, n (4), 1 for the last frame, else 0
    associated data                              = header, n (4)

The functions are pure; the caller provides the salt. Each object has its own key, so nonces are never reused. A flag in
the nonce of the last frame allows truncation to be detected. The header contains a key commitment because GCM is not
key-committing. In unencrypted objects (suite `PLAINTEXT`), the tag is a truncated SHA-256 hash, which detects
corruption but not deliberate tampering.
"""

import hashlib
import hmac
import struct
from dataclasses import dataclass, field
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM
lazy from cryptography.hazmat.primitives.hashes import SHA256
lazy from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from backstay import errors

MAGIC = b"BSTY1"
TRAILER_MAGIC = b"BSTY"
HEADER_SIZE = 96
TRAILER_SIZE = 20
TAG_SIZE = 16
SALT_SIZE = 32
LENGTH_SIZE = 4
LARGEST_FRAME = 80 << 20
"""The maximum size of a stored frame in bytes. Writers enforce it for every frame, and readers check it for an object's
last frame.
"""

_HEADER = struct.Struct(">5sBBxI8s4x32s7sx32s")
_TRAILER = struct.Struct(">QII4s")
_PREFIX_SIZE = 7
_SECRET_SIZE = 32


class ObjectClass(IntEnum):
    """The type of content in an encrypted repository object. Keys are derived separately for each class, so an object
    cannot be substituted for one of another class.
    """

    BASE = 1
    STATE = 2
    HISTORY = 3
    LOG = 4
    ENTRIES = 5
    MERGED = 6
    MANIFEST = 7
    COMPANIONS = 8

    @cached_property  # Cached because listing backups can read the label a million times.
    def label(self) -> str:
        """The name of the class as used in object names and signed documents."""
        return self.name.lower()


class Suite(IntEnum):
    """The cipher suite used for an object's frames."""

    PLAINTEXT = 0
    AES_256_GCM = 1


class EpochId(NamedTuple):
    """The ID of a key epoch: its start date as the number yyyymmdd, and eight random bytes."""

    day: int
    random: bytes

    def __str__(self) -> str:
        return f"{self.day:08d}-{self.random.hex()}"


PLAIN_EPOCH = EpochId(0, bytes(8))
"""The epoch ID stored in the header of an unencrypted object."""


@dataclass(frozen=True, slots=True)
class EpochKey:
    """The 32-byte encryption key for one epoch (the period for which a key is used). The only unencrypted copy on disk
    is in the state directory of the host that writes the backups, which keeps today's key and the keys needed for its
    last backup.
    """

    id: EpochId
    secret: bytes = field(repr=False)

    def __post_init__(self) -> None:
        if len(self.secret) != _SECRET_SIZE:
            raise ValueError(f"an encryption key must be {_SECRET_SIZE} bytes, got {len(self.secret)}")


class Header(NamedTuple):
    """The decoded header of a repository object. `image` contains the raw 96 bytes."""

    kind: ObjectClass
    suite: Suite
    epoch: EpochId
    salt: bytes
    prefix: bytes
    commitment: bytes
    image: bytes


class Trailer(NamedTuple):
    """The location of an object's last frame: the offset of its length field, its length and its frame number."""

    offset: int
    length: int
    number: int


def decode_header(data: bytes, where: str) -> Header:
    """Decode the header at the start of an object. Raise `ObjectDamaged` if it is invalid, or `RepositoryNewer` if its
    format is not supported.
    """
    if len(data) < HEADER_SIZE:
        raise damaged(where, f"it is only {len(data)} bytes long, but the header alone requires {HEADER_SIZE}")
    image = bytes(data[:HEADER_SIZE])
    magic, kind, suite, day, random, salt, prefix, commitment = _HEADER.unpack(image)
    if magic != MAGIC:
        if magic[:4] == MAGIC[:4]:
            raise errors.RepositoryNewer(
                f"this version of backstay cannot read `{where}`", where=where, why=f"its format is {magic!r}"
            )
        raise damaged(where, "it does not begin with a backstay object header")
    if kind not in ObjectClass.__members__.values() or suite not in Suite.__members__.values():
        raise errors.RepositoryNewer(
            f"this version of backstay cannot read `{where}`",
            where=where,
            why=f"its header specifies a file type ({kind}) or encryption method ({suite}) that this version does not support",
        )
    return Header(ObjectClass(kind), Suite(suite), EpochId(day, random), salt, prefix, commitment, image)


def decode_trailer(data: bytes, size: int, where: str) -> Trailer:
    """Decode the trailer in the last 20 bytes of an object of `size` bytes. Raise `ObjectDamaged` if it is invalid."""
    if len(data) != TRAILER_SIZE or size < HEADER_SIZE + LENGTH_SIZE + TAG_SIZE + TRAILER_SIZE:
        raise damaged(where, f"it is only {size} bytes long, which is too short to be a valid repository file")
    offset, length, number, magic = _TRAILER.unpack(data)
    if magic != TRAILER_MAGIC or offset < HEADER_SIZE or offset + LENGTH_SIZE + length + TRAILER_SIZE != size:
        raise damaged(where, "its trailer is invalid, so it has been truncated or modified")
    if not TAG_SIZE <= length <= LARGEST_FRAME:
        raise damaged(where, f"its last frame has an invalid length ({length} bytes)")
    return Trailer(offset, length, number)


class SealWriter:
    """An encryptor for one repository object. The caller writes `header`, then the result of each `frame` call, and
    finally the result of `finish`.
    """

    def __init__(self, kind: ObjectClass, repository: str, epoch: EpochKey | None, salt: bytes) -> None:
        if len(salt) != SALT_SIZE:
            raise ValueError(f"a salt must be {SALT_SIZE} bytes, got {len(salt)}")
        suite, identifier = Suite.PLAINTEXT, PLAIN_EPOCH
        if epoch is not None:
            suite, identifier = Suite.AES_256_GCM, epoch.id
        key, prefix, commitment = _derive(epoch, salt, repository, kind)
        self.header = _HEADER.pack(MAGIC, kind, suite, identifier.day, identifier.random, salt, prefix, commitment)
        self._sealer = _Sealer(suite, key, prefix, self.header)
        self._number = 0
        self.size = HEADER_SIZE
        """The number of bytes produced so far, including the header."""

    def frame(self, content: bytes) -> bytes:
        """Encrypt a frame. Use `finish` instead for the last frame."""
        return self._seal(content, is_last=False)

    def finish(self, content: bytes) -> bytes:
        """Encrypt the last frame and append the trailer."""
        offset, number = self.size, self._number
        last = self._seal(content, is_last=True)
        self.size += TRAILER_SIZE
        return last + _TRAILER.pack(offset, len(last) - LENGTH_SIZE, number, TRAILER_MAGIC)

    def _seal(self, content: bytes, *, is_last: bool) -> bytes:
        sealed = self._sealer.seal(self._number, content, is_last)
        if len(sealed) > LARGEST_FRAME:
            raise ValueError(
                f"a frame of {len(content)} bytes is too large; the limit after encryption is {LARGEST_FRAME} bytes"
            )
        self._number += 1
        self.size += LENGTH_SIZE + len(sealed)
        return len(sealed).to_bytes(LENGTH_SIZE, "big") + sealed


class SealReader:
    """A decryptor for the frames of one repository object. The constructor raises `ObjectDamaged` if `epoch` is not the
    object's key.
    """

    def __init__(self, header: Header, repository: str, epoch: EpochKey | None, where: str) -> None:
        if (header.suite is Suite.PLAINTEXT) != (epoch is None):
            # The object's cipher suite must match the repository. Otherwise, an attacker without any keys could add a
            # plaintext object to an encrypted repository.
            raise damaged(where, f"its encryption method is {header.suite.name}, which this repository does not allow")
        key, prefix, commitment = _derive(epoch, header.salt, repository, header.kind)
        if not hmac.compare_digest(commitment, header.commitment) or prefix != header.prefix:
            raise damaged(
                where,
                "the file does not match its encryption key, so either the file or the stored key has been modified",
            )
        self._opener = _Sealer(header.suite, key, prefix, header.image)
        self._where = where

    def open(self, number: int, sealed: bytes | memoryview, *, is_last: bool = False) -> bytes:
        """Decrypt frame `number`, given as `sealed` without its length prefix. Raise `ObjectDamaged` if authentication fails."""
        content = self._opener.open(number, sealed, is_last) if len(sealed) >= TAG_SIZE else None
        if content is None:
            raise damaged(
                self._where, f"encrypted block {number} of the file has been modified or is in the wrong position"
            )
        return content


def damaged(where: str, why: str) -> errors.BackstayError:
    """Return the error for a corrupt repository object."""
    return errors.ObjectDamaged(f"`{where}` is corrupt", where=where, why=why)


def _derive(epoch: EpochKey | None, salt: bytes, repository: str, kind: ObjectClass) -> tuple[bytes, bytes, bytes]:
    """Derive an object's key, nonce prefix and key commitment. All three are zeros for an unencrypted object."""
    if epoch is None:
        return bytes(_SECRET_SIZE), bytes(_PREFIX_SIZE), bytes(32)
    info = f"backstay/v1 object {repository} {kind.label}".encode()
    derived = HKDF(SHA256(), _SECRET_SIZE + _PREFIX_SIZE + 32, salt, info).derive(epoch.secret)
    return derived[:32], derived[32:39], derived[39:]


class _Sealer:
    """The cipher that encrypts and decrypts the frames of one object."""

    def __init__(self, suite: Suite, key: bytes, prefix: bytes, header: bytes) -> None:
        self._cipher = AESGCM(key) if suite is Suite.AES_256_GCM else None
        self._prefix = prefix
        self._header = header

    def seal(self, number: int, content: bytes, is_last: bool) -> bytes:
        bound, flag = self._header + number.to_bytes(4, "big"), bytes((is_last,))
        if self._cipher is None:
            return content + hashlib.sha256(bound + flag + content).digest()[:TAG_SIZE]
        return self._cipher.encrypt(self._prefix + number.to_bytes(4, "big") + flag, content, bound)

    def open(self, number: int, sealed: bytes | memoryview, is_last: bool) -> bytes | None:
        bound, flag = self._header + number.to_bytes(4, "big"), bytes((is_last,))
        if self._cipher is None:
            content, tag = bytes(sealed[:-TAG_SIZE]), sealed[-TAG_SIZE:]
            return content if hashlib.sha256(bound + flag + content).digest()[:TAG_SIZE] == tag else None
        try:
            return self._cipher.decrypt(self._prefix + number.to_bytes(4, "big") + flag, sealed, bound)
        except InvalidTag:
            return None
