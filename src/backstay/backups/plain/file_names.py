"""Parse and generate plain backup names of the form `etcd-backup-YYYYmmdd-HHMMSS.db[.zst][.age|.gpg]`.

The time is in UTC. A metadata file has the name of its backup plus `.json`. Files with other names are not treated as
plain backups. This module performs no I/O.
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
    """The components of a plain backup's file name. For a metadata file, `backup` is the name of the backup that it describes."""

    backup: str
    saved: datetime
    is_record: bool
    compressed: bool
    encrypted: bool

    @property
    def is_bare(self) -> bool:
        """Whether the backup is an uncompressed, unencrypted snapshot that etcd can read directly."""
        return not (self.compressed or self.encrypted)


def parse_name(name: str) -> PlainName | None:
    """Parse a file name. Return None if it is not the name of a plain backup or its metadata file."""
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    try:
        saved = datetime.strptime(found["stamp"], _FORMAT).replace(tzinfo=UTC)
    except ValueError:
        return None  # an invalid date, such as month 13
    return PlainName(
        backup=name.removesuffix(RECORD_SUFFIX),
        saved=saved,
        is_record=found["record"] is not None,
        compressed=found["compressed"] is not None,
        encrypted=found["encrypted"] is not None,
    )


def make_name(saved: datetime, *, compressed: bool = False, encryption: str = "") -> str:
    """Return the file name for a backup taken at the given time. `encryption` is the suffix for the encryption format
    (`AGE` or `GPG`), or empty if the file is unencrypted.
    """
    return f"{PREFIX}{saved.astimezone(UTC):{_FORMAT}}.db{COMPRESSED if compressed else ''}{encryption}"


def free_time(saved: datetime, taken: Collection[str]) -> datetime:
    """Return a timestamp for a new backup that none of the backups in `taken` uses. This is the time `saved`, or else
    the next unused second. Collisions can occur if the clock was set back.
    """
    stamps = {found["stamp"] for name in taken if (found := _NAME.fullmatch(name)) is not None}
    while f"{saved.astimezone(UTC):{_FORMAT}}" in stamps:
        saved += timedelta(seconds=1)
    return saved


def is_sidecar(name: str) -> bool:
    """Check whether `name` is a sidecar file that backstay or a backup script stores next to a backup."""
    return name.lower().endswith((RECORD_SUFFIX, HOLD_SUFFIX, RELEASE_SUFFIX, *_OF_SCRIPTS)) or COMPANIONS in name


def record_name(backup: str) -> str:
    """Return the name of the metadata file for `backup`."""
    return backup + RECORD_SUFFIX


def companions_name(backup: str, encryption: str) -> str:
    """Return the name of the archive that contains the control-plane files for `backup`."""
    return f"{backup.partition('.')[0]}{COMPANIONS}{encryption}"
