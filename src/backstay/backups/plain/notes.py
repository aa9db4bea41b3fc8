"""Store user-created tags, retention holds and deletion marks as small files next to a plain backup (see
docs/formats/history.md).

    NAME.tag-before-upgrade.txt
    NAME.hold-5d1c9f3a77e2b014.json     contains time, reason and until
    NAME.delete.txt                     contains a line that is unique to each mark

Older backstay releases ignore these files. A user's hold is not named `NAME.hold`, because that name is reserved for
holds after a data loss and older releases would report it as one.
"""

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.file_names import PREFIX, parse_name
from backstay.backups.plain.metadata_file import LONGEST_BYTES
from backstay.backups.retention.confirmed_marks import confirmation
from backstay.blobs.interface import Blob, BlobStore, read_all
from backstay.repository.retention.holds import Hold

_TAG = re.compile(r"(?P<backup>.+?)\.tag-(?P<word>.+)\.txt")
_HOLD = re.compile(r"(?P<backup>.+)\.hold-(?P<word>[0-9a-f]{16})\.json")
_MARK = re.compile(r"(?P<backup>.+)\.(?P<word>delete)\.txt")


class Mark(NamedTuple):
    """A file that marks a backup for deletion. `time` is when the file was written. `confirmation` is the token that a
    host stores locally to record that an operator requested this deletion.
    """

    time: datetime
    confirmation: str


class _Note(NamedTuple):
    backup: str
    word: str
    blob: Blob


class Notes:
    """The tags, holds and deletion marks at one destination, as listed when this object was created. All methods
    propagate storage errors.
    """

    def __init__(self, store: BlobStore) -> None:
        self._store = store
        self._blobs = store.list(PREFIX)

    def tags(self) -> dict[str, list[str]]:
        """Return the tags of each backup, keyed by backup name."""
        found: dict[str, list[str]] = {}
        for note in self._notes(_TAG):
            found.setdefault(note.backup, []).append(note.word)
        return found

    def add_tag(self, backup: str, tag: str) -> None:
        """Add `tag` to `backup` if it is not already present."""
        with suppress(errors.BlobExists):
            self._store.put(f"{backup}.tag-{tag}.txt", f"{tag}\n".encode())

    def holds(self) -> list[Hold]:
        """Return the retention holds. A hold whose file cannot be parsed is treated as indefinite."""
        found = []
        for note in self._notes(_HOLD):
            hold = Hold(note.word, note.blob.modified, "", None, (note.backup,))
            with suppress(KeyError, TypeError, ValueError):
                fields = json.loads(self._read(note))
                until = None if fields["until"] is None else _time(fields["until"])
                hold = Hold(note.word, _time(fields["time"]), str(fields["reason"]), until, (note.backup,))
            found.append(hold)
        return found

    def add_hold(self, hold: Hold) -> None:
        """Write the retention hold file for a single backup."""
        until = None if hold.until is None else hold.until.isoformat()
        fields = {"time": hold.time.isoformat(), "reason": hold.reason, "until": until}
        self._store.put(_hold_name(hold), json.dumps(fields).encode() + b"\n")

    def remove_hold(self, hold: Hold) -> None:
        """Remove a retention hold by deleting its file."""
        self._store.delete(_hold_name(hold))

    def marks(self) -> dict[str, Mark]:
        """Return the deletion marks, keyed by backup name."""
        return {
            note.backup: Mark(note.blob.modified, confirmation(note.backup, self._read(note).hex()))
            for note in self._notes(_MARK)
        }

    def add_mark(self, backup: str, nonce: str) -> None:
        """Mark `backup` for deletion if it is not already marked."""
        with suppress(errors.BlobExists):
            self._store.put(_mark_name(backup), f"`backstay delete` has marked this backup ({nonce})\n".encode())

    def remove_mark(self, backup: str) -> None:
        """Cancel the pending deletion of `backup`."""
        self._store.delete(_mark_name(backup))

    def remove_orphans(self, deleted: Collection[str]) -> None:
        """Delete the tags, holds and marks of backups that no longer exist, including the backups in `deleted`."""
        existing = {blob.name for blob in self._blobs}.difference(deleted)
        for pattern in (_TAG, _HOLD, _MARK):
            for note in self._notes(pattern):
                if note.backup not in existing:
                    self._store.delete(note.blob.name)

    def _notes(self, pattern: re.Pattern[str]) -> Iterator[_Note]:
        for blob in self._blobs:
            found = pattern.fullmatch(blob.name)
            if found and parse_name(found["backup"]):
                yield _Note(found["backup"], found["word"], blob)

    def _read(self, note: _Note) -> bytes:
        with suppress(errors.BlobNotFound, errors.BlobTooLarge):
            return read_all(self._store, note.blob.name, limit_bytes=LONGEST_BYTES)
        return b""


def _hold_name(hold: Hold) -> str:
    return f"{hold.points[0]}.hold-{hold.id}.json"


def _mark_name(backup: str) -> str:
    return f"{backup}.delete.txt"


def _time(text: str) -> datetime:
    return datetime.fromisoformat(text).astimezone(UTC)
