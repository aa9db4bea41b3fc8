"""The metadata ("notes") that the change archive stores with its records, as a signed document in the last frame of a
data file of class `log`.

    document, format, repository    as in every document; `document` is `archive`
    lineage, from, to, before       as in the data file's footer
    content                         SHA-256 of the contents of the record frames
    root                            the sequence number of the backup that the records follow
    records                         the number of records in the revision range (`from`, `to`]
    seconds                         [[Unix time, etcd's revision at that time], ...]; listed twice if archived by a timer
    leases                          [[ID, TTL in seconds], ...] for new leases
    complete                        whether a backup contains all of these records in its own data files

The metadata is signed because batches are not listed in any manifest. The signature also covers the records through
their hash.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from backstay import errors
from backstay.crypto.object_encryption import damaged
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import FORMAT_1, Fields, open_document
from backstay.repository.repository import Repository

_KIND = "archive"
Pair = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Notes:
    """The signed metadata of an archive data file. `writer` is the key that signed it."""

    lineage: str
    start: int
    end: int
    before: str
    root: int
    records: int
    seconds: tuple[Pair, ...]
    leases: Mapping[int, int]
    is_complete: bool = False
    content: str = ""
    writer: str = ""

    @property
    def is_sampled(self) -> bool:
        """Whether the timestamps are periodic samples taken by a timer, as marked by `as_samples`."""
        return bool(self.seconds) and self.seconds == as_samples(self.seconds)

    def batch_name(self, number: int, sha256: str) -> str:
        """Return the object name of the batch with this metadata. `number` is its 1-based position in the chain after
        its backup.
        """
        second = self.seconds[-1][0] if self.seconds else 0
        return object_names.batch(object_names.BatchName(self.lineage, self.root, number, second), sha256)


def as_samples(seconds: Sequence[Pair]) -> tuple[Pair, ...]:
    """Mark the (time, revision) pairs in `seconds` as periodic samples taken by a timer. The file format indicates this
    by listing each pair twice.
    """
    return tuple(pair for pair in dict.fromkeys(seconds) for _ in range(2))


def encode_notes(notes: Notes, repository: str, key: SigningKey) -> bytes:
    """Encode `notes` as a signed document. The document always uses repository format 1, because it is stored inside a
    data file and data files are identical in both formats.
    """
    return sign_document(
        {
            "document": _KIND,
            "format": FORMAT_1,
            "repository": repository,
            "lineage": notes.lineage,
            "from": notes.start,
            "to": notes.end,
            "before": notes.before,
            "content": notes.content,
            "root": notes.root,
            "records": notes.records,
            "seconds": [list(stamp) for stamp in notes.seconds],
            "leases": [list(lease) for lease in sorted(notes.leases.items())],
            "complete": notes.is_complete,
        },
        key,
    )


def decode_notes(data: bytes, repository: Repository, where: str, *, is_named: bool) -> Notes:
    """Decode and verify the archive metadata in `data`. Raises `SignatureWrong`, `ObjectDamaged` or `RepositoryNewer`.

    The metadata must be signed by one of the repository's writers, unless a signed backup manifest lists the file.

    Revoked keys are not rejected here, so that an archiver can continue its chain of batches after a key rotation. The
    first batch signed with the new key authenticates the earlier ones. The `chains` module decides whether to accept
    each batch.
    """
    document = read_document(data, where)
    if not is_named and repository.trust.writer(document.key) is None:
        raise errors.SignatureWrong(
            f"`{where}` is signed by a key that the repository does not trust",
            where=where,
            why=f"the key is {document.key}",
        )
    fields = open_document(document.fields, _KIND, where, repository.id)
    notes = Notes(
        fields.text("lineage", object_names.LINEAGE),
        fields.number("from"),
        fields.number("to"),
        fields.text("before", f"({object_names.SHA256})?"),
        fields.number("root", 1),
        fields.number("records"),
        _pairs(fields, "seconds"),
        dict(_pairs(fields, "leases")),
        fields.flag("complete"),
        fields.text("content", object_names.SHA256),
        document.key,
    )
    fields.finish()
    return notes


class Link(NamedTuple):
    """A reference from a file in the change archive to the preceding backup, whose sequence number is `root`.

    `is_complete` is true if the file contains only metadata because a later backup stores the changes themselves.
    """

    root: int
    is_complete: bool = False


def peek_link(data: bytes, where: str) -> Link:
    """Read which backup an archive file follows from its metadata (`data`), without verifying the signature. Raises
    `ObjectDamaged` if the metadata is malformed.
    """
    fields = Fields(read_document(data, where, is_checked=True).fields, where)
    return Link(fields.number("root", 1), fields.flag("complete"))


def _pairs(fields: Fields, name: str) -> tuple[Pair, ...]:
    values: Sequence[Any] = fields.list(name)
    for value in values:
        if not isinstance(value, list) or len(value) != 2 or not all(type(number) is int for number in value):
            raise damaged(fields.where, f"the `{name}` field has an invalid value")
    return tuple((first, second) for first, second in values)
