"""Write and read signed documents, which consist of a line with a JSON object and a line with its signature
(docs/formats/repository.md, section 3).

    {"document":"manifest","format":1,...}
    {"key":"<ed25519 public key, hex>","signature":"<base64>"}

The Ed25519 signature covers the string `backstay signed document 1`, a newline and the first line. It is verified
before the first line is parsed. The caller is responsible for checking that the key is authorised to sign the document,
and for interpreting the fields.
"""

import base64
import binascii
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
lazy from cryptography.exceptions import InvalidSignature

from backstay import errors
from backstay.crypto.pasted_keys import SIGNING_DIGITS, SIGNING_KEY, keys_in

LARGEST_DOCUMENT = 16 << 20
"""The maximum size of a signed document in bytes."""
MOST_CONTAINERS = 2_000_000
"""The maximum number of JSON objects and arrays in a document. No real document needs this many. The limit bounds
memory use, because an empty object takes three bytes in a document but about 80 bytes in memory.
"""

SEED_SIZE = 32
_DOMAIN = b"backstay signed document 1\n"
_COUNTERSIGNED = b"backstay countersigned document 1\n"
_KEY_DIGITS = re.compile(r"[0-9a-f]{64}")
_KEY_PLACE = slice(len('{"key":"'), len('{"key":"') + 64)


@dataclass(frozen=True, slots=True)
class SigningKey:
    """An Ed25519 private key for signing documents."""

    seed: bytes = field(repr=False)

    @property
    def public(self) -> str:
        """The public key as 64 hex digits, the format used in signed documents."""
        return self._key().public_key().public_bytes_raw().hex()

    def as_text(self) -> str:
        """Return the private key as text, for saving to a file or printing."""
        return f"{SIGNING_KEY}{self.seed.hex()}"

    def sign(self, message: bytes) -> bytes:
        """Return the 64-byte signature of `message`."""
        return self._key().sign(message)

    def _key(self) -> Ed25519PrivateKey:
        return Ed25519PrivateKey.from_private_bytes(self.seed)


def read_signing_keys(text: str, where: str, *, if_none: str = "") -> tuple[SigningKey, ...]:
    """Parse the signing keys in a text such as a recovery kit. Keys may be quoted, indented or split across lines (see
    `pasted_keys`).

    Raise `SigningKeyInvalid` if a key is malformed or none is found. If none is found, `if_none` is the suggested next
    step.
    """
    found = []
    for digits, line in keys_in(text, SIGNING_KEY, SIGNING_DIGITS):
        if not _KEY_DIGITS.fullmatch(digits.lower()):
            why = f"it has {len(digits)} digits after {SIGNING_KEY}, expected {SIGNING_DIGITS}"
            if len(digits) == SIGNING_DIGITS:
                why = "it contains a character that is not a hexadecimal digit (0-9, a-f)"
            raise errors.SigningKeyInvalid(
                "the signing key is mistyped",
                where=f"{where}:{line}",
                why=why,
                next_step="compare the key with the original and correct it",
            )
        found.append(SigningKey(bytes.fromhex(digits)))
    if not found:
        raise errors.SigningKeyInvalid(
            "the file does not contain a signing key",
            where=where,
            why=f"no line contains {SIGNING_KEY}...",
            next_step=if_none,
        )
    return tuple(found)


def read_signing_key(text: str, where: str, *, if_none: str = "") -> SigningKey:
    """Parse a text that contains exactly one signing key. Otherwise raise `SigningKeyInvalid`."""
    keys = read_signing_keys(text, where, if_none=if_none)
    if len(keys) > 1:
        raise errors.SigningKeyInvalid(
            "the file must contain exactly one signing key",
            where=where,
            why=f"the file contains {len(keys)} signing keys",
            next_step="remove all signing keys from the file except the one that you need",
        )
    return keys[0]


@dataclass(frozen=True, slots=True)
class SignedDocument:
    """The fields of a document whose signature is valid, and the public key that signed it."""

    fields: Mapping[str, Any]
    key: str


def sign_document(fields: Mapping[str, Any], key: SigningKey) -> bytes:
    """Serialise and sign a document. The output is deterministic for the same fields and key. Raise `DocumentTooLarge`
    if it exceeds the size limit.
    """
    body = _body(fields)
    document = body + b"\n" + _signature_line(key.public, key.sign(_DOMAIN + body)) + b"\n"
    if len(document) > LARGEST_DOCUMENT:
        raise errors.DocumentTooLarge(
            "the command would modify too many backups at once",
            why=f"the list of changes would be {len(document)} bytes; the limit is {LARGEST_DOCUMENT} bytes",
        )
    return document


def countersignature(fields: Mapping[str, Any], key: SigningKey) -> str:
    """Sign `fields` with a second key and return the signature as 128 hex digits, for embedding in the same document."""
    return key.sign(_COUNTERSIGNED + _body(fields)).hex()


def is_countersigned(fields: Mapping[str, Any], key: str, signature: str) -> bool:
    """Check whether `signature` is a valid countersignature of `fields` for the public key `key`."""
    try:
        _public_key(key).verify(bytes.fromhex(signature), _COUNTERSIGNED + _body(fields))
    except InvalidSignature, ValueError:
        return False
    return True


def _body(fields: Mapping[str, Any]) -> bytes:
    return json.dumps(fields, sort_keys=True, separators=(",", ":"), ensure_ascii=True, allow_nan=False).encode()


def read_document(
    data: bytes,
    where: str,
    *,
    parse: Callable[[bytes, str], Mapping[str, Any]] | None = None,
    is_checked: bool = False,
) -> SignedDocument:
    """Verify and parse a signed document. Raise `SignatureWrong` if the signature is invalid, or `ObjectDamaged` if
    `data` is not a signed document.

    `parse` is an optional parser for the first line; the default is `parse_object`. Setting `is_checked` skips
    signature verification. Set it only if this function has already verified exactly the same bytes.
    """
    lines = data.split(b"\n")
    if len(data) > LARGEST_DOCUMENT or len(lines) != 3 or lines[2]:
        raise _damaged(where, "it does not consist of exactly two lines")
    if is_checked:
        return SignedDocument((parse or parse_object)(lines[0], where), lines[1][_KEY_PLACE].decode())
    key, signature = _signature_in(lines[1], where)
    try:
        _public_key(key).verify(signature, _DOMAIN + lines[0])
    except InvalidSignature, ValueError:
        raise errors.SignatureWrong(f"the signature on `{where}` is invalid", where=where) from None
    return SignedDocument((parse or parse_object)(lines[0], where), key)


def _signature_in(line: bytes, where: str) -> tuple[str, bytes]:
    """Parse the public key and signature from the second line of a document. Raise `ObjectDamaged` if the line is malformed."""
    signed = parse_object(line, where)
    key, signature = signed.get("key"), signed.get("signature")
    if set(signed) != {"key", "signature"} or not isinstance(key, str) or not isinstance(signature, str):
        raise _damaged(where, "its second line does not contain a key and a signature")
    if not _KEY_DIGITS.fullmatch(key):
        raise _damaged(where, "its signing key does not consist of 64 hex digits")
    try:
        raw = base64.b64decode(signature, validate=True)
    except binascii.Error, ValueError:
        raise _damaged(where, "its signature is not valid base64") from None
    # Require exactly the encoding that `sign_document` produces. Otherwise the base64 or JSON encoding could be altered
    # without detection.
    if line != _signature_line(key, raw):
        raise _damaged(where, "its second line is not in canonical form")
    return key, raw


def _signature_line(key: str, signature: bytes) -> bytes:
    return b'{"key":"%b","signature":"%b"}' % (key.encode(), base64.b64encode(signature))


@lru_cache
def _public_key(key: str) -> Ed25519PublicKey:
    """Parse a hex-encoded Ed25519 public key, raising `ValueError` if it is invalid."""
    return Ed25519PublicKey.from_public_bytes(bytes.fromhex(key))


def parse_object(data: bytes, where: str) -> dict[str, Any]:
    """Parse a JSON object. Raise `ObjectDamaged` if it is invalid, contains duplicate fields or NaN, or is nested too deeply."""
    if len(data) > MOST_CONTAINERS and data.count(b"{") + data.count(b"[") > MOST_CONTAINERS:
        raise _damaged(where, f"it contains more than {MOST_CONTAINERS:,} objects and arrays")
    try:
        parsed = _DECODER.decode(data.decode("ascii"))
    except (ValueError, RecursionError) as problem:
        raise _damaged(where, f"it is not a valid JSON document ({str(problem)[:80]})") from None
    if not isinstance(parsed, dict):
        raise _damaged(where, "it is not a JSON object")
    return parsed


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        raise ValueError("a JSON object contains a duplicate field")
    return fields


def _refuse_constant(text: str) -> Any:
    raise ValueError(f"JSON does not allow {text}")


_DECODER = json.JSONDecoder(object_pairs_hook=_without_repeats, parse_constant=_refuse_constant)


def _damaged(where: str, why: str) -> errors.BackstayError:
    return errors.ObjectDamaged(f"`{where}` is corrupt", where=where, why=why)
