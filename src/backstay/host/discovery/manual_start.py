"""Describes a manually started etcd, whose settings are not in any systemd unit, manifest or container."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay.errors.suggest import quoted
from backstay.host.discovery import etcd_flags, systemd, systemd_unit
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import EtcdHost, Installation, InstallationKind
lazy from backstay.host.discovery.command_lines import serve_arguments


class ManualStart(NamedTuple):
    """The command line and environment of a manually started etcd. `user` is empty if it is the user running backstay.
    `output` is its log file, if any.
    """

    arguments: tuple[str, ...]
    variables: Mapping[str, str]
    working_directory: str
    user: str = ""
    output: str = ""

    @property
    def command(self) -> str:
        """The shell command that starts this etcd again."""
        as_user = ("sudo", "-u", quoted(self.user)) if self.user else ()
        variables = (f"{name}={quoted(value)}" for name, value in self.variables.items())
        words = (*as_user, *variables, *map(quoted, self.arguments))
        return " ".join(("cd", quoted(self.working_directory), "&&", *words))

    def describe(self, pid: int = 0) -> Installation:
        """Build the `Installation` for this manually started etcd. `pid` is its process ID if it is running. Raises
        `OSError` or `ValueError` if etcd's configuration file is unreadable.
        """
        typed = etcd_flags.of_words(self.arguments[1:])
        settings = {**etcd_flags.of_variables(self.variables), **typed}
        service = systemd_unit.UnitService([], "", self.variables, self.working_directory)
        files = HostFiles(Path("/"))  # This etcd shares the file system of the current process.
        found = systemd.describe(files, self.working_directory, InstallationKind.MANUAL, settings, service)
        keys = typed.get("encryption-config")
        return replace(
            found,
            process=pid,
            user=self.user,
            output=Path(self.output) if self.output else None,
            start_command=self.command,
            is_store=serve_arguments(self.arguments) is not None,
            store_keys=Path(self.working_directory, keys) if keys else None,
        )


class FilesOfManualHost(HostFiles):
    """A view of the host's files in which discovery finds only the given manually started etcd. Used by commands that
    operate on that etcd.
    """

    def __init__(self, root: Path, etcd: Installation, neighbours: frozenset[Path]) -> None:
        super().__init__(root)
        reason = f"found {etcd} at {etcd.endpoint}, data in {etcd.data_dir}"
        self.found = EtcdHost(
            found=(etcd,), chosen=etcd, reasons=(reason,), looked_at=(), is_selected=True, neighbours=neighbours
        )
