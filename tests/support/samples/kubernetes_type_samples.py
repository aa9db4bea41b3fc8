"""Access to the recorded sample objects for Kubernetes API types."""

import functools
import tarfile
from pathlib import Path

ARCHIVE = Path(__file__).resolve().parents[2] / "data" / "kubernetes-types" / "types.tar.xz"


@functools.cache
def files() -> dict[str, bytes]:
    found = {}
    with tarfile.open(ARCHIVE) as archive:
        for member in archive:
            content = archive.extractfile(member)
            if content is not None:
                found[member.name] = content.read()
    return found
