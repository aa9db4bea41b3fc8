"""Reads the files of a host below one root directory. Discovery reads files only through this module.

The root is `/`, the directory where a container has mounted the host, or a test's directory. Paths come from files that
others wrote, so they are normalised first: `..` cannot lead out of the root.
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
"""A larger file is refused: it cannot be a manifest, a unit or a settings file."""


class Presence(Enum):
    """Whether a file exists, as far as this user can tell."""

    ABSENT = "absent"
    PRESENT = "present"
    FORBIDDEN = "forbidden"


class HostFiles:
    """Reads files of the host whose `/` is `root`. All `host_path` arguments are paths as the host sees them."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def path(self, host_path: str) -> Path:
        """The path under which this process sees the host's `host_path`."""
        return self.root / os.path.normpath(f"/{host_path}").lstrip("/")

    def host_path(self, path: Path) -> str:
        """The reverse of `path()`: the path as the host sees it."""
        return f"/{path.relative_to(self.root)}"

    def readable_path(self, host_path: str) -> Path:
        """The file that is read for `host_path`. `FilesOfStoppedHost` overrides this method."""
        return self.path(host_path)

    def presence(self, host_path: str) -> Presence:
        """Whether `host_path` exists."""
        try:
            self.readable_path(host_path).stat()
        except PermissionError:
            return Presence.FORBIDDEN
        except OSError, ValueError:  # missing, or not a valid file name
            return Presence.ABSENT
        return Presence.PRESENT

    def is_present(self, host_path: str) -> bool:
        """Whether `host_path` certainly exists."""
        return self.presence(host_path) is Presence.PRESENT

    def may_exist(self, host_path: str) -> bool:
        """Whether `host_path` exists, or this user may not find out."""
        return self.presence(host_path) is not Presence.ABSENT

    def read(self, host_path: str) -> str:
        """The text of a file. Raises `OSError`, and `ValueError` if the file is too large or not text."""
        try:
            return self.read_bytes(host_path).decode("utf-8-sig")
        except UnicodeDecodeError as problem:
            raise ValueError(f"line {undecodable_line(problem)} is not valid UTF-8: {SAVE_AS_UTF_8}") from None

    def read_bytes(self, host_path: str) -> bytes:
        """The content of a file. Raises `OSError`, and `ValueError` for a file that is too large."""
        with self.readable_path(host_path).open("rb") as file:
            content = file.read(SIZE_LIMIT_BYTES + 1)
        if len(content) > SIZE_LIMIT_BYTES:
            raise ValueError(f"the file is larger than {SIZE_LIMIT_BYTES} bytes")
        return content

    def last_with(self, host_paths: Iterable[str], text: str) -> Path | None:
        """The last of the files that contains `text`. Files that cannot be read are skipped."""
        found = None
        for path in host_paths:
            with contextlib.suppress(OSError, ValueError):
                found = self.path(path) if text.encode() in self.read_bytes(path).replace(b"\0", b"") else found
        return found

    def why_unreadable(self, host_path: str) -> OSError | None:
        """The error on opening the file for reading; None if it can be read."""
        try:
            self.readable_path(host_path).open("rb").close()
        except OSError as problem:
            return problem
        return None

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        """The sorted paths in a directory whose names match a shell `pattern`; none if the directory cannot be listed."""
        try:
            names = sorted(fnmatch.filter(os.listdir(self.path(host_path)), pattern))
        except OSError:
            return []
        return [f"{host_path.rstrip('/')}/{name}" for name in names]

    def is_file(self, host_path: str) -> bool:
        """Whether `host_path` is a regular file or a link to one."""
        try:
            return file_status.is_file(self.readable_path(host_path))
        except OSError:
            return False


class FilesOfStoppedHost(HostFiles):
    """The files of a host whose static pods were stopped by moving their manifests to the directory `aside`.

    It reads such a manifest as if it were still in the kubelet's directory, `manifests`.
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
