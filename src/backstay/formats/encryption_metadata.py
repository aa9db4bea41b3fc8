"""The encryption metadata of the embedded server, stored under `backstay_sealing` in the `meta` bucket.

    0a PROBE     one per encryption key in use: the text "backstay", encrypted like a value
    12 RULE      identifies the rule that selects a key for each value; absent while values are being re-encrypted
    18 INDEX     a copy of the file's consistent_index. If the two differ, another process has modified the file

    0a 45 "k8s:enc:aesgcm:v1:store-630dcd29:" nonce ciphertext tag   12 08 ...   18 2a

All etcd releases preserve this entry, including across a snapshot and restore.
"""

from typing import NamedTuple

from backstay.formats import protowire

MARK = b"k8s:enc:"
"""The prefix of every value encrypted by the embedded server or by a Kubernetes API server."""
KEY_PREFIX = "store-"
"""The name prefix of all encryption keys in the embedded server's own key file."""
_PARTS_OF_LABEL = 5


class SealingNote(NamedTuple):
    """The encryption metadata stored in a database. It contains a test ciphertext for each encryption key, and the rule
    that decides which key encrypts which value.

    `consistent_index` is filled in only when the metadata is read from a database.
    """

    probes: tuple[bytes, ...]
    rule: bytes = b""
    consistent_index: int = 0

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the encryption keys."""
        return tuple(map(name_of, self.probes))


def encode_sealing_note(note: SealingNote, index: int) -> bytes:
    """Encode the encryption metadata for a database file whose `consistent_index` is `index`."""
    probes = (protowire.bytes_field(1, probe) for probe in note.probes)
    return b"".join((*probes, protowire.optional_bytes(2, note.rule), protowire.int_field(3, index)))


def decode_sealing_note(value: bytes) -> SealingNote:
    """Decode the encryption metadata. Raises `FormatError` if it is malformed."""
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
    """Return the encryption key name from a value of the form `k8s:enc:aesgcm:v1:NAME:...`."""
    return label_of(sealed)[:-1].rpartition(b":")[2].decode("utf-8", "backslashreplace")


def label_of(sealed: bytes) -> bytes:
    """Return the prefix of an encrypted value, up to and including the colon after the key name. All values encrypted
    with the same key share this prefix.
    """
    return b":".join((*sealed.split(b":", _PARTS_OF_LABEL)[:_PARTS_OF_LABEL], b""))
