"""The names of plain backups: `etcd-backup-YYYYmmdd-HHMMSS.db[.zst][.age|.gpg]`. A record has the name of its backup and `.json`.

Pure. The time in a name is UTC. Files with other names belong to somebody else and are ignored.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

PREFIX = "etcd-backup-"
RECORD_SUFFIX = ".json"
HOLD_SUFFIX = ".hold"
RELEASE_SUFFIX = ".released"
COMPANIONS = ".files.tar"
COMPRESSED = ".zst"
AGE, GPG = ".age", ".gpg"

_NAME = re.compile(
    rf"{PREFIX}(?P<stamp>\d{{8}}-\d{{6}})\.db(?P<compressed>{re.escape(COMPRESSED)})?"
    rf"(?P<encrypted>{re.escape(AGE)}|{re.escape(GPG)})?(?P<record>{re.escape(RECORD_SUFFIX)})?",
    re.ASCII,
)
_OF_SCRIPTS = (".sha256", ".sha256sum", ".md5", ".sig", ".txt", ".log", ".lock", ".meta", ".yaml", ".yml", ".toml")
_FORMAT = "%Y%m%d-%H%M%S"


@dataclass(frozen=True, slots=True)
class PlainName:
    """The parts of a file name. `backup` is the name of the backup, even if the file is only the record of this backup."""

    backup: str
    saved: datetime
    is_record: bool
    compressed: bool
    encrypted: bool

    @property
    def is_bare(self) -> bool:
        """Whether the backup is a snapshot as etcd reads it, neither compressed nor encrypted."""
        return not (self.compressed or self.encrypted)


def parse_name(name: str) -> PlainName | None:
    """Parse a name. Returns None for a file of another program."""
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    try:
        saved = datetime.strptime(found["stamp"], _FORMAT).replace(tzinfo=UTC)
    except ValueError:
        return None  # not a date, such as one in month 13
    return PlainName(
        backup=name.removesuffix(RECORD_SUFFIX),
        saved=saved,
        is_record=found["record"] is not None,
        compressed=found["compressed"] is not None,
        encrypted=found["encrypted"] is not None,
    )


def make_name(saved: datetime, *, compressed: bool = False, encryption: str = "") -> str:
    """The name of a backup saved at `saved`; `encryption` is empty, `AGE` or `GPG`."""
    return f"{PREFIX}{saved.astimezone(UTC):{_FORMAT}}.db{COMPRESSED if compressed else ''}{encryption}"


def free_time(saved: datetime, taken: Collection[str]) -> datetime:
    """`saved`, or the next second that no name in `taken` has. The clock may have been set back."""
    stamps = {found["stamp"] for name in taken if (found := _NAME.fullmatch(name)) is not None}
    while f"{saved.astimezone(UTC):{_FORMAT}}" in stamps:
        saved += timedelta(seconds=1)
    return saved


def is_sidecar(name: str) -> bool:
    """Whether backstay or a script keeps a file of this name beside a backup. Such a file is not a backup itself."""
    return name.lower().endswith((RECORD_SUFFIX, HOLD_SUFFIX, RELEASE_SUFFIX, *_OF_SCRIPTS)) or COMPANIONS in name


def record_name(backup: str) -> str:
    """The name of the record beside `backup`."""
    return backup + RECORD_SUFFIX


def companions_name(backup: str, encryption: str) -> str:
    """The name of the file with the certificates and settings of `backup`."""
    return f"{backup.partition('.')[0]}{COMPANIONS}{encryption}"
