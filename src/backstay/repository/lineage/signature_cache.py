"""A cache of manifests whose signatures have been verified, which halves the time needed to read 10,000 manifests.

Manifests are immutable, so once a signature has been verified, the manifest's SHA-256 is sufficient to recognise it.
The order of the manifests and the trust status of the writer are still checked every time.

    STATE/<repository>/checked-manifests     the 32-byte SHA-256 of each manifest

The cache does not weaken security, because anyone who can write to the state directory could also replace the root key
stored there.
"""

import contextlib
from pathlib import Path

from backstay import errors
lazy from backstay.durable import LocalDisk, rewrite

_SIZE, _MODE = 32, 0o600
_WORTH_SAVING = 500
"""The cache is saved only if at least this many manifests are new. With fewer, verifying them again is faster than
writing the file.
"""


class CheckedManifests:
    """The set of manifests whose signatures have been verified, identified by their hex SHA-256."""

    def __init__(self) -> None:
        self._known: frozenset[bytes] = frozenset()
        self._seen: set[bytes] = set()

    def has(self, sha256: str) -> bool:
        """Check whether the manifest's signature has already been verified."""
        digest = bytes.fromhex(sha256)
        return digest in self._known or digest in self._seen

    def add(self, sha256: str) -> None:
        """Record a manifest whose signature is valid."""
        self._seen.add(bytes.fromhex(sha256))

    def load(self, path: Path) -> None:
        """Load the cache file written by an earlier process. An unreadable file is ignored."""
        with contextlib.suppress(OSError):
            data = path.read_bytes()
            self._known = frozenset(data[at : at + _SIZE] for at in range(0, len(data) - _SIZE + 1, _SIZE))

    def save(self, path: Path) -> None:
        """Save the hashes of the manifests that this process has read, if enough of them are new. Errors are ignored
        because the file is only a cache.
        """
        if len(self._seen - self._known) >= _WORTH_SAVING:
            with contextlib.suppress(errors.BackstayError, OSError):
                rewrite(LocalDisk(), path, b"".join(sorted(self._seen)), mode=_MODE)
