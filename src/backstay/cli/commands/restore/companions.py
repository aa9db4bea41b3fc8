"""The `backstay restore --companions DIR` command, which restores a backup's control-plane files into a new directory."""

import os
from pathlib import Path

from backstay.backups.restore.companions import require_companions, restore_companions
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import columns, printable
from backstay.durable import LocalDisk
from backstay.repository.points.companions import Companion
from backstay.repository.points.reader import PointReader
from backstay.resolve.repositories import Access
from backstay.text.plural import counted
from backstay.text.values import size_text


class CompanionsRestore:
    """Restores a backup's control-plane files to a directory. Raises `CompanionsMissing` if the backup has none, and
    `TargetExists` if the directory exists and is not empty.
    """

    def __init__(self, point: PointReader, directory: Path, access: Access) -> None:
        self._point, self._directory, self._access = point, directory, access
        self._files = require_companions(point, directory)
        self._done = False
        self._owners_kept = False

    def run(self) -> None:
        """Write the control-plane files atomically. Errors from `restore_companions` are propagated."""
        brought = restore_companions(
            self._point, self._directory, self._access.identities(), disk=LocalDisk(), as_root=os.geteuid() == 0
        )
        self._done, self._owners_kept = True, brought.owners_kept

    def as_data(self) -> dict[str, Plain]:
        """Return the file list and whether the files were restored, for JSON and YAML output."""
        return {
            "directory": str(self._directory),
            "changed": self._done,
            "owners_kept": self._owners_kept if self._done else None,
            "files": [companion_plain(file) for file in self._files],
        }

    def as_text(self, *, with_files: bool) -> str:
        """Format the result as text. A dry run always lists the files."""
        word = "Certificates and configuration in" if self._done else "Would write certificates and configuration to"
        text = f"{word} {self._directory}:\n\n{companions_table(self._files)}"
        if self._done and not with_files:
            what = f"{counted(len(self._files), 'control-plane file')}"
            text = paragraph(f"Restored {what} to {self._directory}.")
        if self._done and not self._owners_kept:
            text += "\n\nThe files are owned by you because only root can restore their original ownership."
        return text


def companion_plain(file: Companion) -> Plain:
    """Return a control-plane file's metadata for JSON and YAML output."""
    return {
        "path": file.path,
        "kind": file.kind,
        "mode": f"{file.mode:04o}",
        "owner": file.owner or str(file.uid),
        "group": file.group or str(file.gid),
        "size": file.size,
        "link": file.link or None,
    }


def companions_table(files: tuple[Companion, ...]) -> str:
    """Format the control-plane files as a table."""
    rows = [
        (
            file.kind,
            f"{file.mode:04o}",
            f"{printable(file.owner) or file.uid}:{printable(file.group) or file.gid}",
            size_text(file.size),
            printable(file.path) + (f" -> {printable(file.link)}" if file.link else ""),
        )
        for file in files
    ]
    return columns(("KIND", "MODE", "OWNER", "SIZE", "PATH"), rows, optional=("KIND", "SIZE", "OWNER", "MODE"))
