"""Find a backup in a plain-file destination that is newer than the best restore point in the repositories. Commands do
not use it automatically.
"""

from datetime import datetime
from typing import NamedTuple

from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import PREFIX, parse_name
from backstay.backups.plain.origin import Origin
from backstay.policy.plain_retention import Whose
from backstay.resolve.repositories import Access, opened_destination


class NewerFile(NamedTuple):
    """A newer plain-file backup. `address` can be passed as SOURCE."""

    address: str
    saved: datetime


def newer_file(location: str, access: Access, cluster: str, revision: int, time: datetime) -> NewerFile | None:
    """Return the latest valid backup of `cluster` at `location` that is newer than both `revision` and `time`. Storage
    errors are propagated.
    """
    with opened_destination(location, access) as store:
        names = (parse_name(blob.name) for blob in store.list(PREFIX))
        # Usually, the file names already show that there is no newer backup, so no metadata has to be read.
        if not any(name is not None and name.saved > time for name in names):
            return None
        files = [held.file for held in examine(Destination(store), Origin(name=cluster)).backups]
    own = (file for file in files if file.good and file.whose is Whose.OWN)
    newer = (file for file in own if file.saved > time and (file.revision or 0) > revision)
    last = max(newer, key=lambda file: file.saved, default=None)
    return None if last is None else NewerFile(f"{location.rstrip('/')}/{last.name}", last.saved)
