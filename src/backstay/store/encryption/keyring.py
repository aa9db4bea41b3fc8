"""Selects the encryption key for the value of each etcd key, and decrypts stored values.

A value is treated as encrypted if it starts with the prefix of a configured encryption key, and normally as plaintext
otherwise. Clients are therefore not allowed to write values with such a prefix, because the server would try to decrypt
them. A client that attempts this is usually an API server configured with the same encryption key.
"""

from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256

from backstay.errors import FormatError
from backstay.formats.encryption_metadata import MARK, SealingNote, label_of, name_of
from backstay.formats.mvcc import KeyValue, encode_rows
from backstay.runtime import native
from backstay.store import request_errors
from backstay.store.encryption.ciphers import ValueCipher
from backstay.store.request_errors import Refused

_PROBE_KEY, _PROBE = b"backstay_sealing", b"backstay"
"""A known etcd key and value for testing encryption keys. The database stores this value encrypted once with each
encryption key in use. A key file is accepted if it can decrypt all of these ciphertexts.
"""
_RULE_SIZE = 8

Choose = Callable[[bytes], ValueCipher | None]
"""A function that returns the cipher for an etcd key's value, or None if the value is stored unencrypted."""


class Sealing:
    """The embedded server's encryption keyring.

    * `ciphers`: all ciphers that can decrypt values.
    * `writers`: the ciphers that encrypt new values.
    * `choose`: a function that selects the cipher for the value of an etcd key.
    * `rule`: a description of the encryption policy. If it changes, the stored values are re-encrypted.
    * `seals_all`: whether every value is encrypted with the first cipher in `writers`.
    * `wraps`: whether to encrypt values that a client has already encrypted with its own key. If false, they are stored
      unchanged.
    * `is_outdated`: a function that checks whether a value was encrypted with an older KMS plugin key.
    * `ask_plugins`: a health check that raises `KmsPluginFailed` if a KMS plugin does not respond. None if no plugin is
      needed.
    * `source` and `reader`: the configuration text, and the function (MODULE:NAME) that parses it. The process that
      rewrites the database uses them to recreate the keyring.
    """

    def __init__(
        self,
        ciphers: Sequence[ValueCipher],
        writers: Sequence[ValueCipher],
        choose: Choose,
        *,
        rule: str,
        wraps: bool,
        seals_all: bool = False,
        is_outdated: Callable[[bytes], bool] = lambda _: False,
        ask_plugins: Callable[[], None] | None = None,
        source: str = "",
        reader: str = "",
    ) -> None:
        self.ciphers = tuple(ciphers)
        self.writers = tuple(writers)
        self.source, self.reader = source, reader
        self.ask_plugins = ask_plugins
        self.rule = sha256(rule.encode()).digest()[:_RULE_SIZE]
        self._choose = choose
        self._wraps = wraps
        self._is_outdated = is_outdated
        self._labels = tuple(cipher.label for cipher in ciphers)
        newest = self.writers[0] if self.writers else None
        self._encode = (
            newest.encode_opened if native.absent is None and isinstance(newest, native.extension.ValueCipher) else None
        )
        self._seal_all = newest.seal if newest is not None and seals_all else None
        self.native_ciphers = _native(self.ciphers)
        """The ciphers to pass to the native extension, or None if the extension cannot decrypt every value."""
        self._lost: tuple[bytes, ...] = ()
        self._lost_probes: tuple[bytes, ...] = ()

    @property
    def writer_names(self) -> list[str]:
        """The names of the keys that encrypt new values."""
        return [name_of(writer.label) for writer in self.writers]

    @property
    def lost_names(self) -> tuple[str, ...]:
        """The names of the encryption keys that have been declared lost."""
        return tuple(map(name_of, self._lost))

    def seal(self, key: bytes, value: bytes) -> bytes:
        """Encrypt a value written by a client, if the encryption policy requires it. Raises `Refused` if the value
        already has the prefix of one of the server's own keys.
        """
        if not value.startswith(MARK):
            if self._seal_all is not None:
                return self._seal_all(key, value)
        else:
            if value.startswith(self._labels):
                raise Refused(request_errors.SEALED_WITH_OUR_KEY)
            if not self._wraps:
                return value
        cipher = self._choose(key)
        return cipher.seal(key, value) if cipher is not None else value

    def encode(self, item: KeyValue) -> bytes:
        """Encode a record for a range response, with its value decrypted. Raises the same errors as `open`."""
        if self._encode is not None and (row := self._encode(item)) is not None:
            return row
        return encode_rows((item._replace(value=self.open(item.key, item.value)),))

    def open(self, key: bytes, value: bytes) -> bytes:
        """Decrypt a stored value and return it as the client wrote it. Raises `Refused` if its encryption key has been
        lost, and `FormatError` if decryption fails.
        """
        if not value.startswith(MARK):
            return value
        for cipher in self.ciphers:
            if value.startswith(cipher.label):
                try:
                    return cipher.open(key, value)
                except ValueError:
                    name = name_of(cipher.label)
                    raise FormatError(
                        f"the encryption key {name} cannot decrypt the value of {key!r}", offset=0
                    ) from None
        if self._lost and value.startswith(self._lost):
            raise Refused(request_errors.sealed_with_lost_key(name_of(value)))
        return value

    def is_current(self, key: bytes, value: bytes) -> bool:
        """Check whether a stored value conforms to the current encryption policy."""
        cipher = self._choose(key)
        if value.startswith(self._labels):
            return cipher is not None and value.startswith(cipher.label) and not self._is_outdated(value)
        return cipher is None or value.startswith(self._lost if self._wraps else MARK)

    def renewed(self, key: bytes, value: bytes) -> bytes:
        """Re-encrypt a stored value according to the current policy. A value whose encryption key has been lost is
        returned unchanged. Raises `FormatError` if decryption fails.
        """
        if self.is_current(key, value):
            return value
        try:
            return self.seal(key, self.open(key, value))
        except Refused:
            return value

    def give_up(self, probes: Iterable[bytes]) -> None:
        """Mark encryption keys as lost, so that values encrypted with them are treated as unreadable. The keys are
        identified by `probes`, their test ciphertexts from the database's encryption metadata.
        """
        self._lost_probes = tuple(probes)
        self._lost = tuple(map(label_of, self._lost_probes))
        self.native_ciphers = None if self._lost else _native(self.ciphers)

    def note(self) -> SealingNote | None:
        """Return the encryption metadata for a database whose values all conform to the current policy, or None if all
        values are unencrypted.
        """
        probes = (*(writer.seal(_PROBE_KEY, _PROBE) for writer in self.writers), *self._lost_probes)
        return SealingNote(probes, self.rule) if probes else None

    def unopened(self, note: SealingNote) -> list[bytes]:
        """Find the encryption keys that a database needs but that this keyring does not have. The database's encryption
        metadata (`note`) contains one test ciphertext per key. Return the ciphertexts that cannot be decrypted, because
        the key is missing or has a different secret.
        """
        return [probe for probe in note.probes if not self._opens(probe)]

    def _opens(self, probe: bytes) -> bool:
        for cipher in self.ciphers:
            if probe.startswith(cipher.label):
                try:
                    return cipher.open(_PROBE_KEY, probe) == _PROBE
                except ValueError:
                    return False
        return False


def _native(ciphers: Sequence[ValueCipher]) -> list[native.extension.ValueCipher] | None:
    if native.absent is not None:
        return None
    found = [cipher for cipher in ciphers if isinstance(cipher, native.extension.ValueCipher)]
    return found if len(found) == len(ciphers) else None
