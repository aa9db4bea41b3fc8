"""Detect from its first bytes whether a file is a database, is compressed or encrypted, or is not a snapshot at all.

    00 .. 00 04 00 .. ed da 0c ed       bbolt page 0: probably a snapshot
    1f 8b .. / 28 b5 2f fd .. / PK ..   compressed: handled by `unpack`
    age-encryption.org/v1               encrypted
    anything else                       `described` recognises files that users often specify by mistake

The file name is used only for types that the content does not reliably identify: OpenPGP and LZW files,
etcd-backup-restore incremental backups and incomplete files.
"""

import re
from pathlib import Path

from backstay.errors.suggest import OWN, Word, fragment, suggest
lazy from backstay.durable import is_temporary

HEAD_BYTES = 512
"""The number of leading bytes needed to detect a file's type. The tar signature starts at offset 257."""

AGE, GPG = "age", "gpg"
ZIP, TAR = "zip", "tar"
ENCRYPTED = (AGE, GPG)
ARCHIVES = (ZIP, TAR)

_DATABASE_MAGIC = b"\xed\xda\x0c\xed"
_DATABASE_MAGIC_AT = 16
_TAR_MAGIC_AT = 257
_MAGIC = (
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\x00", "xz"),
    (b"\x5d\x00\x00", "xz"),  # The legacy `.lzma` format, which the same library reads.
    (b"BZh", "bzip2"),
    (b"\x78\x01", "zlib"),
    (b"\x78\x5e", "zlib"),
    (b"\x78\x9c", "zlib"),
    (b"\x78\xda", "zlib"),
    (b"PK\x03\x04", ZIP),
    (b"PK\x05\x06", ZIP),  # An empty ZIP archive.
)
_SKIPPABLE_FRAME = re.compile(rb"[\x50-\x5f]\x2a\x4d\x18")
"""The magic number of a zstd skippable frame, which may appear at the start of parallel and seekable zstd files."""

_SEALED_PACKET = re.compile(rb"\x84.\x03|\x85..\x03|\x8c.[\x04\x05]", re.DOTALL)
"""The first bytes of an OpenPGP message encrypted with a public key or a passphrase."""
_GPG_SUFFIXES = (".gpg", ".pgp", ".asc")
UNFINISHED = (".part", ".partial", ".filepart", ".crdownload", ".download", ".tmp", ".temp")
"""File name suffixes that indicate an incomplete file. etcdctl uses `.part`, and the others come from copy and download tools."""

_INCREMENT = re.compile(r"Incr-\d+-\d+-\d+")

_OTHERS: tuple[tuple[re.Pattern[bytes], str, str], ...] = tuple(
    (re.compile(pattern, re.DOTALL), what, step)
    for pattern, what, step in (
        (rb"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "extract it with `7z x {}` and specify the extracted file"),
        (rb"Rar!\x1a\x07", "a RAR archive", "extract it with `unrar x {}` and specify the extracted file"),
        (rb"\x04\x22\x4d\x18", "compressed with lz4", "decompress it with `lz4 -d {}` and specify the decompressed file"),
        (rb"\x89LZO\x00", "compressed with lzop", "decompress it with `lzop -d {}` and specify the decompressed file"),
        (rb"LZIP", "compressed with lzip", "decompress it with `lzip -d {}` and specify the decompressed file"),
        (rb"\x1f\x9d", "compressed with Unix compress", "decompress it with `uncompress {}` and specify the decompressed file"),
        (rb"\xff\x06\x00\x00sNaPpY", "compressed with snappy", "decompress it and specify the decompressed file"),
        (rb"Salted__", "encrypted with openssl", "decrypt it with `openssl enc -d` and specify the decrypted file"),
        (rb"\$ANSIBLE_VAULT;", "encrypted with ansible-vault", "decrypt it with `ansible-vault decrypt`"),
        (
            rb"SQLite format 3\x00", "an SQLite database, which k3s uses when it runs without etcd",
            "follow the k3s documentation: stop k3s, then restore `server/db/state.db` and the token",
        ),
        (rb"-----BEGIN [A-Z ]*(CERTIFICATE|KEY)", "a certificate or a key", ""),
        (rb"\s*<(!DOCTYPE|html|\?xml|Error)", "a web page or an error message from a server",
         "download the snapshot again; the text in the file may explain the error"),
        (rb"\s*[{\[]\s*[\"\]}\[{]", "JSON", ""),
        (rb"\x7fELF", "a program", ""),
        (rb"(---|apiVersion:|kind:)", "YAML", ""),
    )
)  # fmt: skip


def is_database(head: bytes) -> bool:
    """Check whether `head` is the start of a bbolt database, the format of every snapshot. The result is False if the
    magic number in the first page is corrupt.
    """
    return head[_DATABASE_MAGIC_AT : _DATABASE_MAGIC_AT + 4] == _DATABASE_MAGIC


def packing(head: bytes, name: str) -> str:
    """Return a file's compression, archive or encryption format if supported, or an empty string."""
    if head.startswith((b"age-encryption.org/v1\n", b"-----BEGIN AGE ENCRYPTED FILE-----")):
        return AGE
    for magic, kind in _MAGIC:
        if head.startswith(magic):
            return kind
    if _SKIPPABLE_FRAME.match(head):
        return "zstd"
    if head[_TAR_MAGIC_AT : _TAR_MAGIC_AT + 5] == b"ustar":
        return TAR
    # The first byte of an OpenPGP packet has its high bit set. Other files can start the same way, so check the file
    # name as well.
    if (
        head.startswith(b"-----BEGIN PGP MESSAGE-----")
        or _SEALED_PACKET.match(head)
        or (name.lower().endswith(_GPG_SUFFIXES) and head[:1] >= b"\x80")
    ):
        return GPG
    return ""


def is_unfinished(name: str) -> bool:
    """Check whether a file name indicates an incomplete or temporary file."""
    return name.lower().endswith(UNFINISHED) or is_temporary(Path(name))


def other_copy(name: str) -> str:
    """Return the suggested next step for a corrupt file. This is normally to use a duplicate of the file. If the file
    name shows that the file was never completely written, suggest the latest complete backup instead.
    """
    if is_unfinished(name):
        return "use the latest complete backup, because the process that wrote this one was interrupted"
    return "use a different copy of the file"


def last_resort(path: Word) -> str:
    """Return the suggested next step for a corrupt database when no intact backup exists."""
    command = suggest(OWN, "backstay snapshot salvage {} --to NEW", path)
    return f"if you have no intact backup, salvage the readable part of the file with `{command}`"


def is_increment(name: str) -> bool:
    """Check whether `name` is the name of an etcd-backup-restore incremental backup, which contains only the events
    since a full snapshot.
    """
    return _INCREMENT.match(name) is not None


def described(head: bytes, path: Path) -> tuple[str, str]:
    """Return a description of a file that is not a database and a suggested next step. Both are empty if the file type
    is unknown.
    """
    name = path.name
    if is_increment(name):
        return (
            "an incremental backup from etcd-backup-restore, which contains only the events since a full snapshot",
            "specify the most recent `Full-...` file that precedes it; only etcd-backup-restore can apply incremental backups",
        )
    if name.lower().endswith(".lzw"):
        return (
            "compressed with LZW, which backstay does not support",
            "decompress it with the tool that created it and specify the decompressed file",
        )
    for pattern, what, step in _OTHERS:
        if pattern.match(head):
            return what, step.format(fragment("{}", path))
    if head and _is_text(head):
        return "text", ""
    return "", ""


def _is_text(head: bytes) -> bool:
    try:
        text = head.decode("utf-8")
    except UnicodeDecodeError as problem:
        if problem.start < len(head) - 3:  # An error in the last three bytes may just be a truncated character.
            return False
        text = head[: problem.start].decode("utf-8")
    return all(char.isprintable() or char in "\r\n\t" for char in text)
