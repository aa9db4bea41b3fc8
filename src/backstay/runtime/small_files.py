"""Reads the small files that users name: configurations, keys, certificates and tokens. A large file is refused at once."""

import errno
from pathlib import Path

LARGEST_BYTES = 1 << 20


def read_small(path: Path | str, limit: int = LARGEST_BYTES) -> bytes:
    """The contents of a file or a pipe. Raises `OSError`, also if there are more than `limit` bytes."""
    with open(path, "rb") as file:
        content = file.read(limit + 1)
    if len(content) > limit:
        raise OSError(errno.EFBIG, f"the file exceeds the {limit >> 20} MiB limit for this type of file", str(path))
    return content
