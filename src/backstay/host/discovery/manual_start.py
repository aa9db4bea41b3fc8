"""Describes an etcd that somebody has started by hand: no unit, manifest or container names its settings.

`doctor` calls it with the command line and the environment of the process.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from backstay.host.discovery import etcd_flags, systemd, systemd_unit
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind


def read_process(
    files: HostFiles, pid: int, arguments: Sequence[str], variables: Mapping[str, str], output: Path | None
) -> Installation:
    """The etcd of a process. `output` is the file to which it writes its log. Raises `OSError` for an unreadable settings file."""
    settings = {**etcd_flags.of_variables(variables), **etcd_flags.of_words(arguments[1:])}
    service = systemd_unit.UnitService([], "", variables, variables.get("PWD", ""))
    found = systemd.describe(files, f"/proc/{pid}/cmdline", InstallationKind.SETTINGS_FILE, settings, service)
    return replace(found, process=pid, output=output)
