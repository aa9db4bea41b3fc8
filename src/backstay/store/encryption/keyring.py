"""Decides which key seals the value of an etcd key, and opens sealed values.

A value that begins with the label of one of the keys is sealed; every other value is plain. So a client may not write a value with
such a label, because the store would try to decrypt it. A client that tries this is usually an API server with the same key.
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
"""A store contains one probe for each of its keys: `_PROBE`, sealed with this key. A key file must open all probes."""
_RULE_SIZE = 8

Choose = Callable[[bytes], ValueCipher | None]
"""The cipher for the value of an etcd key; None if the value stays plain."""


class Sealing:
    """The keys of a store. All `ciphers` open values. Only the `writers` seal new values: `choose` selects one for each etcd key.

    `rule` describes how `choose` selects. If `rule` changes, all stored values are sealed again. With `seals_all`, the first writer
    seals every value. With `wraps`, a value that a client has already sealed with its own key is sealed once more; otherwise, it is
    stored unchanged. `is_outdated` returns true for values that an older key of a KMS plugin has sealed. `ask_plugins` raises
    `KmsPluginFailed` if a plugin does not answer; it is None if the keys need no plugin.

    The function `reader` (MODULE:NAME) has made this object from the text `source`. A process that rewrites the
    database uses both to make an equal object.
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
        """The ciphers for the extension; None if it cannot open every value."""
        self._lost: tuple[bytes, ...] = ()
        self._lost_probes: tuple[bytes, ...] = ()

    @property
    def writer_names(self) -> list[str]:
        """The names of the keys that seal new values."""
        return [name_of(writer.label) for writer in self.writers]

    @property
    def lost_names(self) -> tuple[str, ...]:
        """The names of the keys that were given up."""
        return tuple(map(name_of, self._lost))

    def seal(self, key: bytes, value: bytes) -> bytes:
        """Seal a value that a client writes, if the rule demands it. Raises `Refused`."""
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
        """A record as a row of the answer to a range, with the value as the client has written it. Raises the errors of `open`."""
        if self._encode is not None and (row := self._encode(item)) is not None:
            return row
        return encode_rows((item._replace(value=self.open(item.key, item.value)),))

    def open(self, key: bytes, value: bytes) -> bytes:
        """The value as the client has written it. Raises `Refused` if its key is lost, and `FormatError` if it was changed."""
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
        """Whether a stored value is sealed, or plain, as the rule demands."""
        cipher = self._choose(key)
        if value.startswith(self._labels):
            return cipher is not None and value.startswith(cipher.label) and not self._is_outdated(value)
        return cipher is None or value.startswith(self._lost if self._wraps else MARK)

    def renewed(self, key: bytes, value: bytes) -> bytes:
        """A stored value, sealed as the rule demands now. A value whose key is lost stays as it is. Raises `FormatError`."""
        if self.is_current(key, value):
            return value
        try:
            return self.seal(key, self.open(key, value))
        except Refused:
            return value

    def give_up(self, probes: Iterable[bytes]) -> None:
        """Accept that the keys of these probes are lost. Values that these keys have sealed cannot be read any more."""
        self._lost_probes = tuple(probes)
        self._lost = tuple(map(label_of, self._lost_probes))
        self.native_ciphers = None if self._lost else _native(self.ciphers)

    def note(self) -> SealingNote | None:
        """The note for a store whose values are all sealed as the rule demands; None if all are plain."""
        probes = (*(writer.seal(_PROBE_KEY, _PROBE) for writer in self.writers), *self._lost_probes)
        return SealingNote(probes, self.rule) if probes else None

    def unopened(self, note: SealingNote) -> list[bytes]:
        """The probes in `note` that none of `ciphers` can open, because their key is missing or has another secret."""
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
