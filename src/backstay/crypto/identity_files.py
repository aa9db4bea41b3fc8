"""Read identity files that contain age or SSH private keys. For some other kinds of key, the error reports which kind
was found. The supported formats are:

* `AGE-SECRET-KEY-1...`, as written by age-keygen, optionally with comments
* `-----BEGIN OPENSSH PRIVATE KEY-----` (ed25519 and RSA), and the older `RSA PRIVATE KEY` and `PRIVATE KEY` formats
"""

from collections.abc import Sequence
from typing import Any

lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives import serialization
lazy from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from backstay import errors
from backstay.crypto.pasted_keys import AGE_IDENTITY, AGE_LETTERS, SIGNING_KEY, age_identities_in, ssh_key_in
from backstay.errors.suggest import advice
lazy from backstay.crypto.pyrage_import import pyrage

_AGE_FILE = ("age-encryption.org/v1", "-----BEGIN AGE ENCRYPTED FILE-----")
_PUBLIC = ("age1", "ssh-")
_UNSUPPORTED = (
    ("AGE-SECRET-KEY-PQ-", "post-quantum age identities"),
    ("AGE-PLUGIN-", "age plugin identities"),
)
_BY_HAND = "decrypt the backup with `age -d -i IDENTITY` and specify the decrypted file instead"


def read_age_identities(texts: Sequence[tuple[str, str]]) -> list[Any]:
    """Parse the identities in files given as (name, content) pairs. Raise `IdentityInvalid` if a file has no usable identity."""
    found: list[Any] = []
    for where, text in texts:
        if key := ssh_key_in(text):
            found.append(_ssh_identity(key.encode(), where))
            continue
        secrets = list(age_identities_in(text))
        if not secrets:
            raise no_identity(text, where)
        for secret, line in secrets:
            try:
                found.append(pyrage.x25519.Identity.from_str(secret))
            except pyrage.IdentityError as problem:
                raise mistyped(secret, f"{where}:{line}") from problem
    return found


def is_ssh_key(text: str) -> bool:
    """Check whether the text contains a PEM private key. SSH keys can decrypt files but cannot open a repository."""
    return bool(ssh_key_in(text))


def mistyped(secret: str, where: str) -> errors.BackstayError:
    """Return the error for an age key with an incorrect character or length."""
    length, wanted = len(secret), len(AGE_IDENTITY) + AGE_LETTERS
    why = (
        f"the key has {length} characters, expected {wanted}"
        if length != wanted
        else "one of its characters is incorrect"
    )
    return errors.IdentityInvalid("the private key (AGE-SECRET-KEY-1...) is mistyped", where=where, why=why)


def no_identity(text: str, where: str) -> errors.BackstayError:
    """Return the error for a file that does not contain a supported identity."""
    if text.lstrip().startswith(_AGE_FILE):
        return errors.IdentityInvalid(
            "the identity file is itself encrypted",
            where=where,
            next_step="decrypt the identity file with `age -d` and specify the decrypted file",
        )
    if SIGNING_KEY in text.upper():
        return errors.IdentityInvalid(
            "the file contains a signing key but not a decryption key",
            where=where,
            next_step=advice(
                "specify a file that contains a decryption key (AGE-SECRET-KEY-1...), such as operator.key. To see "
                "which keys can decrypt the backups, run `backstay recipient list REPO`"
            ),
        )
    for line in _lines(text):
        for start, what in _UNSUPPORTED:
            if line.upper().startswith(start):
                return errors.IdentityInvalid(f"backstay does not support {what}", where=where, next_step=_BY_HAND)
        if line.startswith(_PUBLIC):
            return errors.IdentityInvalid(
                "the file contains a public key, which cannot be used for decryption",
                where=where,
                next_step="specify the private key instead; a private key file usually contains the text "
                f"{AGE_IDENTITY} or BEGIN OPENSSH PRIVATE KEY",
            )
    return errors.IdentityInvalid("the file does not contain an identity (an age or SSH private key)", where=where)


def _lines(text: str) -> list[str]:
    return [line.strip() for line in text.splitlines()]


def _ssh_identity(content: bytes, where: str) -> Any:
    try:
        return pyrage.ssh.Identity.from_buffer(content)
    except pyrage.IdentityError as problem:
        why = str(problem)
    try:
        key = serialization.load_pem_private_key(content, None)
        written = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
        return pyrage.ssh.Identity.from_buffer(written)
    except TypeError:  # The cryptography library raises `TypeError` when a password is required.
        why = "the key is protected by a passphrase"
    except ValueError, UnsupportedAlgorithm, pyrage.IdentityError:
        pass
    step = (
        "make a copy of the key file, remove its passphrase with the -p option of ssh-keygen, and use the copy instead"
        if "pass" in why or "crypt" in why
        else ""
    )
    raise errors.IdentityInvalid(
        "the SSH key cannot be used",
        where=where,
        why=why,
        next_step=step or "use a different SSH key; age supports ed25519 and RSA keys",
    )
