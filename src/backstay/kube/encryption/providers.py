"""The providers that use local keys: aescbc, aesgcm and secretbox.

A value begins with `k8s:enc:<name>:v1:<key>:`, followed by:

    aescbc       IV 16 | AES-CBC, padded with 1 to 16 bytes (PKCS#7)          not bound to its etcd key
    aesgcm       nonce 12 | ciphertext | tag 16                               bound to its etcd key
    secretbox    nonce 24 | tag 16 | ciphertext                               not bound

    aesgcm, key 00..1f, etcd key /registry/secrets/default/s1, "k8s" NUL "hello"
        202122232425262728292a2b  b902d57004fd766275 3e7b7aaed5f31ad46ba8583461de60f8

A wrong key is detected by the padding (aescbc) or the authentication tag. About one wrong key in 256 produces valid
padding by chance, so for aescbc the plaintext must also begin with a known encoding. The decryption functions return
None if the key is wrong. The cryptography library is imported lazily, because most commands do not decrypt anything.
"""

from collections.abc import Callable
from typing import NamedTuple

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers import Cipher
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM
lazy from cryptography.hazmat.primitives.ciphers.algorithms import AES
lazy from cryptography.hazmat.primitives.ciphers.modes import CBC

from backstay.kube.encryption import secretbox
from backstay.kube.envelope import encoding_of
from backstay.kube.values import Encoding, Problem

_BLOCK = 16
_NONCE = 12

KEY_SIZES = {"aescbc": (16, 24, 32), "aesgcm": (16, 24, 32), "secretbox": (32,)}
"""The key sizes in bytes that each provider accepts."""


class NamedKey(NamedTuple):
    """A provider's encryption key and its name."""

    name: str
    secret: bytes

    def __repr__(self) -> str:
        return f"NamedKey({self.name!r})"


class KeyProvider:
    """An `aescbc`, `aesgcm` or `secretbox` provider, with its keys in configuration order."""

    def __init__(self, kind: str, keys: tuple[NamedKey, ...]) -> None:
        self.kind = kind
        self.keys = keys
        self.prefix = f"k8s:enc:{kind}:v1:".encode()

    @property
    def names(self) -> tuple[str, ...]:
        """A label for each key, such as `k8s:enc:aescbc:v1:key1`. The first key encrypts new values."""
        return tuple(f"k8s:enc:{self.kind}:v1:{key.name}" for key in self.keys)

    def open(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """Return the decrypted value, a `Problem` if decryption fails, or None if this provider has no key with the
        name in the value's prefix.
        """
        return self._try_keys(_OPEN[self.kind], etcd_key, value)

    def open_like_api_server(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """Like `open`, but accept the first aescbc key that produces valid padding, even if the result is garbage. The
        API server behaves in the same way.

        As a result, if a wrong key with the same name is listed before the correct one, about one value in 256 is
        decrypted incorrectly.
        """
        return self._try_keys(_unpad_cbc if self.kind == "aescbc" else _OPEN[self.kind], etcd_key, value)

    def _try_keys(
        self, decrypt: Callable[[bytes, bytes, bytes], bytes | None], etcd_key: bytes, value: bytes
    ) -> bytes | Problem | None:
        body = value[len(self.prefix) :]
        problem: Problem | None = None
        for key in self.keys:
            name = key.name.encode() + b":"
            if not body.startswith(name):
                continue
            plain = decrypt(key.secret, body[len(name) :], etcd_key)
            if plain is not None:
                return plain
            problem = Problem("decryption-failed", f"the {self.kind} key {key.name!r} does not decrypt the value")
        return problem


def open_cbc(secret: bytes, body: bytes, etcd_key: bytes = b"") -> bytes | None:
    """Decrypt an aescbc value, or a KMS v1 payload written by Kubernetes 1.24 or earlier."""
    plain = _unpad_cbc(secret, body, etcd_key)
    return None if plain is None or is_garbage(plain) else plain


def encrypt_cbc(secret: bytes, plain: bytes, initialisation_vector: bytes) -> bytes:
    """Encrypt `plain` in the aescbc format, without the `k8s:enc:` prefix."""
    size = _BLOCK - len(plain) % _BLOCK
    encryptor = Cipher(AES(secret), CBC(initialisation_vector)).encryptor()
    return initialisation_vector + encryptor.update(plain + bytes([size]) * size) + encryptor.finalize()


def is_garbage(plain: bytes) -> bool:
    """Check whether `plain` does not match any known encoding.

    Random bytes may begin with a brace, so JSON must also be valid UTF-8.
    """
    encoding, _ = encoding_of(plain)
    if encoding is Encoding.JSON:
        try:
            plain.decode()
        except UnicodeDecodeError:
            return True
    return encoding is Encoding.BINARY


def _unpad_cbc(secret: bytes, body: bytes, etcd_key: bytes) -> bytes | None:
    if len(body) < 2 * _BLOCK or len(body) % _BLOCK:
        return None
    decryptor = Cipher(AES(secret), CBC(body[:_BLOCK])).decryptor()
    padded = decryptor.update(body[_BLOCK:]) + decryptor.finalize()
    size = padded[-1]
    if not 1 <= size <= _BLOCK or padded[-size:] != bytes([size]) * size:
        return None
    return padded[:-size]


def open_gcm(secret: bytes, body: bytes, etcd_key: bytes) -> bytes | None:
    """Decrypt an aesgcm value or a KMS payload."""
    if len(body) < _NONCE + _BLOCK:
        return None
    try:
        return AESGCM(secret).decrypt(body[:_NONCE], body[_NONCE:], etcd_key)
    except InvalidTag:
        return None


def _open_secretbox(secret: bytes, body: bytes, etcd_key: bytes) -> bytes | None:
    return secretbox.open_box(secret, body)


_OPEN = {"aescbc": open_cbc, "aesgcm": open_gcm, "secretbox": _open_secretbox}
