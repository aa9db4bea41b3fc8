"""Read small user-specified files, such as configuration files, keys, certificates and tokens. Oversized files are rejected."""

import errno
from pathlib import Path

LARGEST_BYTES = 1 << 20


def read_small(path: Path | str, limit: int = LARGEST_BYTES) -> bytes:
    """Return the contents of a file or pipe. Raises `OSError` if it cannot be read or is larger than `limit` bytes."""
    with open(path, "rb") as file:
        content = file.read(limit + 1)
    if len(content) > limit:
        raise OSError(errno.EFBIG, f"the file exceeds the {limit >> 20} MiB limit for this type of file", str(path))
    return content
