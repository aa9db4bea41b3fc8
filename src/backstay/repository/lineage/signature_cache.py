"""Remembers the manifests whose signatures were checked before, so that ten thousand of them are read in half the time.

A signature proves the bytes of a manifest, and these never change. So the SHA-256 of a manifest with a valid signature is enough
later. Everything else is checked each time: the order of the manifests, and whether the writer is still trusted.

    STATE/<repository>/checked-manifests     the SHA-256 of each manifest, 32 bytes long

Whoever can write to the state directory could also replace the root key in it, so this file gives nobody more power.
"""

import contextlib
from pathlib import Path

from backstay import errors
lazy from backstay.durable import LocalDisk, rewrite

_SIZE, _MODE = 32, 0o600
_WORTH_SAVING = 500
"""With fewer new manifests, checking them again is faster than the write."""


class CheckedManifests:
    """The remembered manifests, by SHA-256 in hex."""

    def __init__(self) -> None:
        self._known: frozenset[bytes] = frozenset()
        self._seen: set[bytes] = set()

    def has(self, sha256: str) -> bool:
        """Whether the signature of this manifest was checked before."""
        digest = bytes.fromhex(sha256)
        return digest in self._known or digest in self._seen

    def add(self, sha256: str) -> None:
        """Remember a manifest whose signature is valid."""
        self._seen.add(bytes.fromhex(sha256))

    def load(self, path: Path) -> None:
        """Read the file of an earlier process. An unreadable file is ignored."""
        with contextlib.suppress(OSError):
            data = path.read_bytes()
            self._known = frozenset(data[at : at + _SIZE] for at in range(0, len(data) - _SIZE + 1, _SIZE))

    def save(self, path: Path) -> None:
        """Write the manifests that this process has read, if many of them are new. Errors are ignored: it is only a cache."""
        if len(self._seen - self._known) >= _WORTH_SAVING:
            with contextlib.suppress(errors.BackstayError, OSError):
                rewrite(LocalDisk(), path, b"".join(sorted(self._seen)), mode=_MODE)
