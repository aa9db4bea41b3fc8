"""Adapts suggested commands to this host, where sudo may not be installed or may not have backstay on its PATH."""

import os
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path

from backstay.errors.suggest import Command
from backstay.runtime.sudo_path import SUDO_PATH


def as_typed(
    command: Command, environment: Mapping[str, str], *, started_as: str = "", is_root: bool | None = None
) -> Command:
    """Adapt `command` so that it runs on this host. Use backstay's full path if it is not on the PATH, and omit `sudo`
    if the user is root and sudo is not installed.

    `started_as` and `is_root` default to the values for this process.
    """
    started_as = started_as or sys.argv[0]
    is_root = os.geteuid() == 0 if is_root is None else is_root
    shell = command.shell._replace(uses_sudo=not is_root or shutil.which("sudo", path=SUDO_PATH) is not None)
    needs_sudo = shell.uses_sudo and command.needs_root and not shell.owns_etcd
    searched = SUDO_PATH if needs_sudo else environment.get("PATH", "")
    if Path(started_as).name == "backstay" and shutil.which("backstay", path=searched) is None:
        shell = shell._replace(program=os.path.abspath(started_as))
    return command.for_shell(shell)
