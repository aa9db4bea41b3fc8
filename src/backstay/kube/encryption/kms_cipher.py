"""Encrypts values in Kubernetes' KMS v2 format: the plugin wraps a seed, and backstay derives the encryption keys from
that seed.

    plugin: wraps SEED       ->  EncryptedObject 2 keyID   3 encryptedDEKSource   4 annotations   5 type 1: the tail of every value
    this process: INFO       ->  key = HMAC-SHA256(SEED, INFO | 01), for all values that this process writes

The embedded server stores the wrapped seed in its encryption metadata (`formats.encryption_metadata`) and reuses it
until the plugin's key is rotated. The plugin is therefore only needed at startup and when the keys change.
"""

import hmac
import os
from functools import cached_property

from backstay.errors import BackstayError, FormatError
from backstay.formats import protowire
from backstay.kube.encryption.kms import KmsProvider, Wrapped, read_encrypted_object
from backstay.kube.encryption.kms_plugin import key_id_at, wrap_at
from backstay.store.encryption import ValueCipher, new_cipher

_INFO_SIZE, _SEED_SIZE = 32, 32
_SEED_TYPE = 1
_KNOWN_LIMIT = 10_000


class KmsCipher:
    """A cipher that encrypts with a KMS plugin's current key and decrypts any value whose seed or key the plugin can unwrap."""

    def __init__(self, provider: KmsProvider) -> None:
        self.label = provider.prefix
        self._provider = provider
        self._seeds: dict[bytes, bytes] = {}
        """A cache of unwrapped seeds. The cache key is the trailing part of an encrypted value, which contains the
        wrapped seed.
        """
        self._ciphers: dict[bytes, ValueCipher] = {}
        """The ciphers, keyed by the HKDF info value from which their keys are derived."""
        self._writer: ValueCipher | None = None

    @cached_property
    def key_id(self) -> str:
        """The ID of the plugin's current key. Raises `KmsPluginFailed`."""
        return self.ask()

    def ask(self) -> str:
        """Query the plugin for its current key ID. Raises `KmsPluginFailed` if the plugin does not respond."""
        return key_id_at(self._provider.endpoint, self._provider.timeout_seconds)

    def is_outdated(self, sealed: bytes) -> bool:
        """Check whether a value was encrypted through this plugin with a key other than the current one."""
        if not sealed.startswith(self.label):
            return False
        return read_encrypted_object(sealed[len(self.label) :]).wrapped.key_id != self.key_id

    def seal(self, key: bytes, value: bytes) -> bytes:
        if self._writer is None:
            self._writer = self._new_writer()
        return self._writer.seal(key, value)

    def open(self, key: bytes, sealed: bytes) -> bytes:
        """Decrypt a value. Raises `ValueError` if decryption fails or the plugin cannot unwrap the seed."""
        start = len(self.label) + 1
        try:
            size, start = protowire.read_varint(sealed, start, len(sealed))
            info = sealed[start : start + _INFO_SIZE]
            cipher = self._ciphers.get(info)
            if cipher is None:
                cipher = self._cipher(info, sealed[start + size :], sealed)
        except (FormatError, BackstayError) as problem:
            raise ValueError(str(problem)) from problem
        if cipher is not None:
            return cipher.open(key, sealed)
        found = self._provider.open(key, sealed)  # The value was written by an API server older than 1.29.
        if not isinstance(found, bytes):
            raise ValueError(str(found))
        return found

    def _cipher(self, info: bytes, tail: bytes, sealed: bytes) -> ValueCipher | None:
        """Return the cipher for values with this HKDF `info`, or None if the value was encrypted without a seed."""
        seed = self._seeds.get(tail)
        if seed is None:
            found = read_encrypted_object(sealed[len(self.label) :])
            if found.source_type != _SEED_TYPE:
                return None
            seed = self._seeds[tail] = self._provider.unwrapped(found.wrapped)
        cipher = new_cipher(self.label, _derived(seed, info), info, tail)
        if len(self._ciphers) < _KNOWN_LIMIT:
            self._ciphers[info] = cipher
        return cipher

    def _new_writer(self) -> ValueCipher:
        """Create the cipher for new writes, with a key derived from a seed and a random HKDF `info` value. A seed that
        was wrapped with the plugin's current key is reused; if there is none, a new seed is generated.
        """
        tails = (
            stored_seed
            for stored_seed in self._seeds
            if read_encrypted_object(stored_seed).wrapped.key_id == self.key_id
        )
        tail = next(tails, b"")
        if not tail:
            seed = os.urandom(_SEED_SIZE)
            tail = _tail(wrap_at(self._provider.endpoint, seed, self._provider.timeout_seconds))
            self._seeds[tail] = seed
        info = os.urandom(_INFO_SIZE)
        cipher = self._ciphers[info] = new_cipher(self.label, _derived(self._seeds[tail], info), info, tail)
        return cipher


def _derived(seed: bytes, info: bytes) -> bytes:
    return hmac.digest(seed, info + b"\1", "sha256")


def _tail(wrapped: Wrapped) -> bytes:
    annotations = (
        protowire.bytes_field(4, protowire.bytes_field(1, name.encode()) + protowire.bytes_field(2, value))
        for name, value in wrapped.annotations
    )
    return b"".join(
        (
            protowire.bytes_field(2, wrapped.key_id.encode()),
            protowire.bytes_field(3, wrapped.source),
            *annotations,
            protowire.int_field(5, _SEED_TYPE),
        )
    )
