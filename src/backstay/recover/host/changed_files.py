"""A view of a host's files as they will be after a planned change."""

from collections.abc import Mapping
from pathlib import Path

from backstay.host.discovery import HostFiles
from backstay.host.discovery.host_files import Presence

Files = Mapping[str, bytes]
"""File contents, keyed by path on the host."""


class ChangedFiles(HostFiles):
    """The files of `host`, with the contents in `changed` taking precedence."""

    def __init__(self, host: HostFiles, changed: Files) -> None:
        super().__init__(host.root)
        self._host = host
        self._changed = changed

    def readable_path(self, host_path: str) -> Path:
        return self._host.readable_path(host_path)

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        return self._host.names(host_path, pattern)

    def presence(self, host_path: str) -> Presence:
        return Presence.PRESENT if host_path in self._changed else self._host.presence(host_path)

    def read_bytes(self, host_path: str) -> bytes:
        return self._changed[host_path] if host_path in self._changed else self._host.read_bytes(host_path)
