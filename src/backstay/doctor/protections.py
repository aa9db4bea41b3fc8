"""Finds a setting that makes directories read-only for etcd's unit or container. Called by `start`."""

from __future__ import annotations

import re

from backstay.host.discovery import Installation

_OF_UNITS = r"(?:ProtectSystem|ProtectHome|ReadOnlyPaths|ReadOnlyDirectories)=(?!no\b|false\b)\S.*"
_OF_CONTAINERS = r".*(?::ro\b|--read-only\b|read_only: *true|readOnly(?:RootFilesystem)?: *true).*"
_FORBIDS = re.compile(rf"^[ \t]*({_OF_UNITS}|{_OF_CONTAINERS})$", re.MULTILINE)


def forbids_writing(installation: Installation) -> str:
    """The first line with such a setting, "" if there is none."""
    for source in installation.sources:
        try:
            found = _FORBIDS.search(source.read_text(encoding="utf-8"))
        except (OSError, ValueError):
            continue
        if found is not None:
            return found[1].strip()
    return ""
