"""Finds a backup in a plain copy that is newer than the best state of the repositories. No command turns to it by itself."""

from datetime import datetime
from typing import NamedTuple

from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import PREFIX, parse_name
from backstay.backups.plain.origin import Origin
from backstay.policy.plain_retention import Whose
from backstay.resolve.repositories import Access, opened_destination


class NewerFile(NamedTuple):
    """`address` can be given as SOURCE."""

    address: str
    saved: datetime


def newer_file(location: str, access: Access, cluster: str, revision: int, time: datetime) -> NewerFile | None:
    """The last good backup of `cluster` at `location` after this `revision` and `time`. Raises the errors of the storage."""
    with opened_destination(location, access) as store:
        names = (parse_name(blob.name) for blob in store.list(PREFIX))
        if not any(name is not None and name.saved > time for name in names):  # the usual case reads no record
            return None
        files = [held.file for held in examine(Destination(store), Origin(name=cluster)).backups]
    own = (file for file in files if file.good and file.whose is Whose.OWN)
    newer = (file for file in own if file.saved > time and (file.revision or 0) > revision)
    last = max(newer, key=lambda file: file.saved, default=None)
    return None if last is None else NewerFile(f"{location.rstrip('/')}/{last.name}", last.saved)
