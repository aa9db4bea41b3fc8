"""What this host remembers of its last backups: their fingerprints, and the members of their cluster (docs/formats/history.md).

    STATE/history/<cluster>/<destination>/<number>

The file with the highest number belongs to the newest backup. The others belong to backups that no later one continues. Reading
them needs no key and no storage, and they survive the loss of etcd's disk.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any, BinaryIO

from backstay import errors
from backstay.durable import Disk, durable_file, make_directories, translated, write_durable
from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint
from backstay.history.fingerprint_file import encode_fingerprint, read_fingerprint, read_header
from backstay.text.values import MemberId

_MOST_KEPT = 8
_UNHELD = "unheld-break"
_UNREADABLE = (OSError, EOFError, ValueError, KeyError, TypeError, AttributeError, OverflowError, MemoryError)
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class LastBackup:
    """A backup that this host has made. `id` is as `RecoveryRecord.covers` takes it, and `name` as people know it."""

    id: str
    name: str
    cluster: str
    location: str
    time: datetime
    """When the backup was complete."""
    members: tuple[Member, ...]
    state: Fingerprint
    """If this was read from the file `path`, it has only the revisions: see `fingerprint`."""
    path: Path | None = None
    compared_since: int | None = None
    """The revision of this host's first backup in this destination. No hold reports a loss of keys before it."""
    cluster_id: str = ""
    """etcd's id of the cluster, in hex; empty if it is unknown."""

    def fingerprint(self) -> Fingerprint:
        """`state` with its records and keys. They stay unknown if the file is damaged."""
        if self.path is None:
            return self.state
        try:
            with self.path.open("rb") as file:
                return read_fingerprint(file)
        except _UNREADABLE as problem:
            _log.info("only the revisions in %s can be used: %s", self.path, problem)
            return self.state


class LastBackups:
    """The backups of one cluster in one destination. `destination` is the id of a repository, or the location of plain files."""

    def __init__(self, state_directory: Path, cluster: str, destination: str, disk: Disk) -> None:
        digest = hashlib.sha256(ascii(destination).encode()).hexdigest()[:16]
        self._directory = state_directory / "history" / cluster / digest
        self._disk = disk

    def read(self) -> list[LastBackup]:
        """The backups, oldest first."""
        return _read_directory(self._directory)

    def add(self, backup: LastBackup, continued: LastBackup | None) -> None:
        """Remember `backup`, and forget the backup that it has `continued`. Raises the errors of writing."""
        earlier = [last.compared_since for last in self.read()[-1:] if last.compared_since]
        backup = replace(backup, compared_since=min([*earlier, backup.state.revision]))
        with translated(self._directory):
            make_directories(self._disk, self._directory, 0o700)
            older = _numbered(self._directory)
            number = int(older[-1].name) + 1 if older else 1
            # If the name is taken, another process of this host has just remembered its own backup.
            with (
                contextlib.suppress(errors.TargetExists),
                durable_file(self._disk, self._directory / f"{number:016d}") as file,
            ):
                for piece in _encode(backup):
                    file.write([piece])
            keep = [path for path in older if continued is None or path != continued.path][1 - _MOST_KEPT :]
            for path in older:
                if path not in keep:
                    path.unlink(missing_ok=True)
            (self._directory / _UNHELD).unlink(missing_ok=True)

    def note_break(self, evidence: str) -> None:
        """Record a break before its hold is stored. `add` removes the record. A failure must not prevent the backup."""
        with contextlib.suppress(errors.BackstayError, OSError):
            make_directories(self._disk, self._directory, 0o700)
            write_durable(self._disk, self._directory / _UNHELD, evidence.encode())

    def unheld_break(self) -> str:
        """The break whose hold could not be stored; empty if there is none. Until then, this host deletes no backup."""
        with contextlib.suppress(OSError):
            return (self._directory / _UNHELD).read_text(encoding="utf-8", errors="replace")
        return ""


def all_last_backups(state_directory: Path) -> list[list[LastBackup]]:
    """The backups of each cluster in each destination, oldest first. No list is empty."""
    with contextlib.suppress(OSError):
        return list(filter(None, map(_read_directory, sorted(state_directory.glob("history/*/*")))))
    return []


def _numbered(directory: Path) -> list[Path]:
    return sorted(directory.glob("[0-9]" * 16))


def _read_directory(directory: Path) -> list[LastBackup]:
    backups = []
    with contextlib.suppress(OSError):
        for path in _numbered(directory):
            with contextlib.suppress(*_UNREADABLE), path.open("rb") as file:
                backups.append(_read_backup(file, path))
    return backups


def _encode(backup: LastBackup) -> Iterator[bytes]:
    return encode_fingerprint(
        backup.state,
        id=backup.id,
        name=backup.name,
        cluster=backup.cluster,
        location=backup.location,
        time=backup.time.isoformat(),
        members=[asdict(member) for member in backup.members],
        compared_since=backup.compared_since,
        **({"cluster_id": backup.cluster_id} if backup.cluster_id else {}),
    )


def _read_backup(file: BinaryIO, path: Path) -> LastBackup:
    header, state = read_header(file)
    return LastBackup(
        id=header["id"],
        name=header["name"],
        cluster=header["cluster"],
        location=header["location"],
        time=datetime.fromisoformat(header["time"]),
        members=tuple(map(_member_of, header["members"])),
        state=state,
        path=path,
        compared_since=header.get("compared_since"),
        cluster_id=header.get("cluster_id", ""),
    )


def _member_of(fields: dict[str, Any]) -> Member:
    return Member(
        id=MemberId(fields["id"]),
        peer_urls=tuple(fields["peer_urls"]),
        name=fields["name"],
        client_urls=tuple(fields["client_urls"]),
        is_learner=fields["is_learner"],
    )
