"""backstay with a shifted clock, which counts what it reads from repositories: `python -m bench.counted_run FILE SECONDS WORDS`.

FILE gets a line with the size of each piece that is read from a directory. This also works with the program of another commit.
"""

import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from backstay.__main__ import main
from backstay.blobs.local import LocalStore
from backstay.runtime.clock import SystemClock


def run(counts: str, shift: timedelta) -> None:
    """Run the command in `sys.argv`."""
    uncounted = LocalStore.get

    def get(store: LocalStore, name: str, **part: Any) -> Iterator[bytes]:
        for chunk in uncounted(store, name, **part):
            file.write(b"%d\n" % len(chunk))
            yield chunk

    with open(counts, "wb", buffering=0) as file:
        LocalStore.get = get  # type: ignore[method-assign, assignment]
        SystemClock.now = lambda _: datetime.now(UTC) + shift  # type: ignore[method-assign, assignment]
        main()


if __name__ == "__main__":
    run(sys.argv.pop(1), timedelta(seconds=float(sys.argv.pop(1))))
