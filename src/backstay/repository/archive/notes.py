"""Notes: the facts that the archive stores beside records. They are a signed document in the last frame of a run of class `log`.

    document, format, repository    as in every document; `document` is `archive`
    lineage, from, to, before       as in the footer of the run
    content                         SHA-256 over the contents of the frames with records
    root                            the sequence of the backup that the records follow
    records                         how many records the revisions above `from` up to `to` have
    seconds                         [[second since 1970, newest revision that etcd had then], ...]; a timer lists each twice
    leases                          [[id, TTL in seconds], ...] of new leases
    complete                        whether a backup has all these records in its own runs

No manifest names a batch, so the notes of a batch are signed. The signature also covers the records, through their hash.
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
    """The notes of one run. `writer` is the key that signed them."""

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
        """Whether `as_samples` has marked its seconds."""
        return bool(self.seconds) and self.seconds == as_samples(self.seconds)

    def batch_name(self, number: int, sha256: str) -> str:
        """The name of the batch with these notes. `number` is its position in the chain after its backup, from 1."""
        second = self.seconds[-1][0] if self.seconds else 0
        return object_names.batch(object_names.BatchName(self.lineage, self.root, number, second), sha256)


def as_samples(seconds: Sequence[Pair]) -> tuple[Pair, ...]:
    """Mark `seconds` as those of a timer, by listing each twice."""
    return tuple(pair for pair in dict.fromkeys(seconds) for _ in range(2))


def encode_notes(notes: Notes, repository: str, key: SigningKey) -> bytes:
    """The signed document. It is part of a data file, and data files are the same in both formats of a repository."""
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
    """The notes in `data`. Raises `SignatureWrong`, `ObjectDamaged`, `RepositoryNewer`.

    If a manifest names the run, the signature of the manifest is enough. All other notes must be signed by a writer of the
    repository. The writer may be revoked: `chains` decides whether such a batch counts. So a follower continues its chain after its
    host got a new key, and the first batch with the new key confirms the batches before it.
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
    """The sequence of the backup that a run of class `log` follows, and whether the run has only the notes of a later backup."""

    root: int
    is_complete: bool = False


def peek_link(data: bytes, where: str) -> Link:
    """The link in the notes `data`, without a check of their signature. Raises `ObjectDamaged`."""
    fields = Fields(read_document(data, where, is_checked=True).fields, where)
    return Link(fields.number("root", 1), fields.flag("complete"))


def _pairs(fields: Fields, name: str) -> tuple[Pair, ...]:
    values: Sequence[Any] = fields.list(name)
    for value in values:
        if not isinstance(value, list) or len(value) != 2 or not all(type(number) is int for number in value):
            raise damaged(fields.where, f"the `{name}` field has an invalid value")
    return tuple((first, second) for first, second in values)
