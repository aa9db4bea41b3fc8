"""The note of an encrypted store about its keys: element `backstay_sealing` of bucket `meta`.

    0a PROBE     for each key that the store uses: the text "backstay", sealed like a value
    12 RULE      identifies the rule that chooses a key for each value; absent while values are being sealed again
    18 INDEX     a copy of the file's consistent_index. If the two differ, another program has changed the file

    0a 43 "k8s:enc:aesgcm:v1:store-630dcd29:" nonce ciphertext tag   12 08 ...   18 2a

Every release of etcd keeps this element, even in a snapshot and after a restore.
"""

from typing import NamedTuple

from backstay.formats import protowire

MARK = b"k8s:enc:"
"""The beginning of every sealed value, of the store and of API servers."""
KEY_PREFIX = "store-"
"""The names of all keys in a store's own key file begin with this prefix."""
_PARTS_OF_LABEL = 5


class SealingNote(NamedTuple):
    """The keys of an encrypted store, and the rule that its values follow. Only a decoded note has a `consistent_index`."""

    probes: tuple[bytes, ...]
    rule: bytes = b""
    consistent_index: int = 0

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the keys."""
        return tuple(map(name_of, self.probes))


def encode_sealing_note(note: SealingNote, index: int) -> bytes:
    """The value of the element, for a file whose consistent_index is `index`."""
    probes = (protowire.bytes_field(1, probe) for probe in note.probes)
    return b"".join((*probes, protowire.optional_bytes(2, note.rule), protowire.int_field(3, index)))


def decode_sealing_note(value: bytes) -> SealingNote:
    """Decode the value of the element. Raises `FormatError`."""
    probes, rule, index = list[bytes](), b"", 0
    for number, _, content in protowire.read_fields(value):
        if number == 1 and isinstance(content, bytes):
            probes.append(content)
        elif number == 2 and isinstance(content, bytes):
            rule = content
        elif number == 3 and isinstance(content, int):
            index = content
    return SealingNote(tuple(probes), rule, index)


def name_of(sealed: bytes) -> str:
    """The name of the key that has sealed a value: k8s:enc:aesgcm:v1:NAME:..."""
    return label_of(sealed)[:-1].rpartition(b":")[2].decode("utf-8", "backslashreplace")


def label_of(sealed: bytes) -> bytes:
    """The beginning of a sealed value, up to the colon after the key's name. It is the same for all values that this key seals."""
    return b":".join((*sealed.split(b":", _PARTS_OF_LABEL)[:_PARTS_OF_LABEL], b""))
