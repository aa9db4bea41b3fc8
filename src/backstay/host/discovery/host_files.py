"""Provides access to a host's files under a root directory. Discovery uses this module to locate and read host files.

The root is `/`, the host's mount point inside a container, or a test directory. Paths come from untrusted files, so
they are normalised to prevent `..` from escaping the root.
"""

import contextlib
import fnmatch
import os
from collections.abc import Iterable
from enum import Enum
from pathlib import Path

from backstay.runtime import file_status
lazy from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

SIZE_LIMIT_BYTES = 1 << 20
"""The maximum file size to read. A larger file cannot be a manifest, systemd unit or configuration file."""


class Presence(Enum):
    """Whether a file exists, as far as the current user can determine."""

    ABSENT = "absent"
    PRESENT = "present"
    FORBIDDEN = "forbidden"


class HostFiles:
    """A reader for the files of a host whose file system is mounted at `root`. All `host_path` arguments are paths as
    seen on that host.
    """

    def __init__(self, root: Path) -> None:
        self.root = root

    def path(self, host_path: str) -> Path:
        """Translate a host path to the path that this process uses to access it."""
        return self.root / os.path.normpath(f"/{host_path}").lstrip("/")

    def host_path(self, path: Path) -> str:
        """Translate a local path to the path as seen on the host. This is the inverse of `path()`."""
        return f"/{path.relative_to(self.root)}"

    def readable_path(self, host_path: str) -> Path:
        """Return the local path to read for `host_path`. `FilesOfStoppedHost` overrides this method."""
        return self.path(host_path)

    def presence(self, host_path: str) -> Presence:
        """Return whether `host_path` is present, absent or inaccessible."""
        try:
            self.readable_path(host_path).stat()
        except PermissionError:
            return Presence.FORBIDDEN
        except OSError, ValueError:  # The file is missing or the name is invalid.
            return Presence.ABSENT
        return Presence.PRESENT

    def is_present(self, host_path: str) -> bool:
        """Check whether `host_path` is known to exist."""
        return self.presence(host_path) is Presence.PRESENT

    def may_exist(self, host_path: str) -> bool:
        """Check whether `host_path` may exist, which includes the case that permission to check is denied."""
        return self.presence(host_path) is not Presence.ABSENT

    def read(self, host_path: str) -> str:
        """Read a file as UTF-8 text. Raises `OSError`, or `ValueError` if the file is too large or is not valid UTF-8."""
        try:
            return self.read_bytes(host_path).decode("utf-8-sig")
        except UnicodeDecodeError as problem:
            raise ValueError(f"line {undecodable_line(problem)} is not valid UTF-8: {SAVE_AS_UTF_8}") from None

    def read_bytes(self, host_path: str) -> bytes:
        """Read a file as bytes. Raises `OSError`, or `ValueError` if the file is too large."""
        with self.readable_path(host_path).open("rb") as file:
            content = file.read(SIZE_LIMIT_BYTES + 1)
        if len(content) > SIZE_LIMIT_BYTES:
            raise ValueError(f"the file is larger than {SIZE_LIMIT_BYTES} bytes")
        return content

    def last_with(self, host_paths: Iterable[str], text: str) -> Path | None:
        """Return the last file in `host_paths` that contains `text`, skipping unreadable files."""
        found = None
        for path in host_paths:
            with contextlib.suppress(OSError, ValueError):
                found = self.path(path) if text.encode() in self.read_bytes(path).replace(b"\0", b"") else found
        return found

    def why_unreadable(self, host_path: str) -> OSError | None:
        """Return the error raised by opening the file for reading, or None if it is readable."""
        try:
            self.readable_path(host_path).open("rb").close()
        except OSError as problem:
            return problem
        return None

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        """Return the sorted paths in a directory that match the glob `pattern`, or an empty list if the directory
        cannot be listed.
        """
        try:
            names = sorted(fnmatch.filter(os.listdir(self.path(host_path)), pattern))
        except OSError:
            return []
        return [f"{host_path.rstrip('/')}/{name}" for name in names]

    def is_file(self, host_path: str) -> bool:
        """Check whether `host_path` is a regular file or a symlink to one."""
        try:
            return file_status.is_file(self.readable_path(host_path))
        except OSError:
            return False


class FilesOfStoppedHost(HostFiles):
    """A view of a host's files in which the manifests of stopped static pods appear to be in the kubelet's directory
    (`manifests`). They have actually been moved to the `aside` directory to stop the pods.
    """

    def __init__(self, root: Path, manifests: Path, aside: Path) -> None:
        super().__init__(root)
        self._manifests = manifests
        self._aside = aside

    def readable_path(self, host_path: str) -> Path:
        belongs = self.path(host_path)
        waits = self._aside / belongs.name
        return (
            waits
            if belongs.parent == self._manifests and not file_status.exists(belongs) and file_status.exists(waits)
            else belongs
        )

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        found = super().names(host_path, pattern)
        if self.path(host_path) != self._manifests or not file_status.is_dir(self._aside):
            return found
        waiting = fnmatch.filter(os.listdir(self._aside), pattern)
        return sorted({*found, *(f"{host_path.rstrip('/')}/{name}" for name in waiting)})
