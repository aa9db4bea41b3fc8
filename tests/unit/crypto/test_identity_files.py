"""Files with identities: all that age takes are taken, and what cannot be used is called by its name."""

import io

import pyrage
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from backstay import errors
from backstay.crypto.identity_files import read_age_identities
from backstay.errors import BackstayError

RSA = rsa.generate_private_key(65537, 2048)
ED25519 = ed25519.Ed25519PrivateKey.generate()


@pytest.mark.parametrize(
    ("key", "form"),
    [
        (RSA, PrivateFormat.OpenSSH),
        (RSA, PrivateFormat.TraditionalOpenSSL),
        (RSA, PrivateFormat.PKCS8),
        (ED25519, PrivateFormat.OpenSSH),
        (ED25519, PrivateFormat.PKCS8),
    ],
)
def test_an_ssh_key_opens_in_every_form_it_is_kept_in(
    key: rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey, form: PrivateFormat
) -> None:
    written = key.private_bytes(Encoding.PEM, form, NoEncryption()).decode()
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    sealed = pyrage.encrypt(b"backup", [pyrage.ssh.Recipient.from_str(public)])
    opened = io.BytesIO()
    pyrage.decrypt_io(io.BytesIO(sealed), opened, read_age_identities([("id", written)]))
    assert opened.getvalue() == b"backup"


def test_an_identity_of_age_is_found_among_comments_and_line_ends_of_windows() -> None:
    text = f"# created: today\r\n# public key: age1\r\n{pyrage.x25519.Identity.generate()}\r\n"
    assert len(read_age_identities([("key.txt", text)])) == 1


LOCKED = ED25519.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")).decode()
ELLIPTIC = ec.generate_private_key(ec.SECP256R1()).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


@pytest.mark.parametrize(
    ("text", "what", "next_step"),
    [
        ("AGE-PLUGIN-YUBIKEY-1QQQ", "age plugin identities", "age -d -i"),
        ("AGE-SECRET-KEY-PQ-1QQQ", "post-quantum age identities", "age -d -i"),
        ("age-encryption.org/v1\n-> scrypt", "is itself encrypted", "age -d"),
        ("AGE-SECRET-KEY-1QQQ", "mistyped", ""),
        ("age1qqq", "the file contains a public key, which cannot be used for decryption", ""),
        ("", "the file does not contain an identity", ""),
        (f"# Root key\nBACKSTAY-SIGNING-KEY-{'0' * 64}", "a signing key", "recipient list"),
        (LOCKED, "cannot be used", "make a copy of the key file, remove its passphrase"),
        (ELLIPTIC.decode(), "cannot be used", "ed25519 and RSA"),
    ],
)
def test_an_unusable_identity_file_is_identified(text: str, what: str, next_step: str) -> None:
    with pytest.raises(BackstayError) as raised:
        read_age_identities([("key.txt", text)])
    assert isinstance(raised.value, errors.IdentityInvalid)
    assert what in raised.value.what
    assert next_step in raised.value.next_step
