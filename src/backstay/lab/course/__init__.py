"""Two snapshots of the example cluster in docs/course.md, taken `before` and `after` the `production` namespace was deleted."""

import lzma
from pathlib import Path
from typing import Literal

_HERE = Path(__file__).resolve().parent


def read_snapshot(name: Literal["before", "after"]) -> bytes:
    """Return the decompressed snapshot, as written by `etcdctl snapshot save`."""
    return lzma.decompress((_HERE / f"{name}.db.xz").read_bytes())
