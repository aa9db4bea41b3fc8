"""The largest values of a store on disk, found without decoding them.

Called by `gather`. If the member does not serve, its own files are read. Else the newest intact backup is read, because a request
for every value would slow the running member down.
"""

from __future__ import annotations

import heapq
from pathlib import Path

from backstay.doctor.facts import LargeKey
from backstay.errors import BackstayError
from backstay.sources import Selection, key_text
from backstay.sources.open import open_direct

LISTED = 5
WORTH_A_WORD_BYTES = 512 << 10


def find(path: Path) -> tuple[LargeKey, ...]:
    """The existing keys with the largest values, largest first. Omits values below `WORTH_A_WORD_BYTES`.

    Empty if the store cannot be read.
    """
    try:
        with open_direct(str(path)) as source:
            largest = heapq.nlargest(LISTED, source.keys(Selection()), key=lambda entry: entry.size or 0)
    except BackstayError:
        return ()  # the check of the database reports the problem of the file
    return tuple(
        LargeKey(key_text(entry.key), entry.size, path)
        for entry in largest
        if entry.size and entry.size >= WORTH_A_WORD_BYTES
    )
