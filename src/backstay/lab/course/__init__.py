"""The cluster of docs/course.md, as two snapshots: `before` and `after` the namespace `production` was deleted."""

import lzma
from pathlib import Path
from typing import Literal

_HERE = Path(__file__).resolve().parent


def read_snapshot(name: Literal["before", "after"]) -> bytes:
    """The snapshot as `etcdctl snapshot save` wrote it."""
    return lzma.decompress((_HERE / f"{name}.db.xz").read_bytes())
