"""The shell of a person who copies a command from an alert or from the console, and has neither our user nor our directory."""

from __future__ import annotations

import os
import shutil

from backstay import errors
from backstay.errors.known_values import Shell, current_shell
from backstay.resolve.repositories import Access
from backstay.runtime import machine


def other_terminal(access: Access) -> Shell:
    """The shell for commands that must find the configuration and the state directory of `access`."""
    shell = current_shell()
    needs_sudo = os.geteuid() == 0 and shutil.which("sudo", path=access.environment.get("PATH", ""))
    return shell._replace(
        user=shell.user or ("root" if needs_sudo else ""),
        config=_configuration(access),
        state_directory=os.path.abspath(access.state_directory) if access.is_state_given else "",
    )


def _configuration(access: Access) -> str:
    """Empty if there is none, or if every command finds it."""
    if access.config:
        return os.path.abspath(access.config)
    try:
        file = access.configuration_file()
    except errors.ConfigurationNotFound:
        return ""
    return "" if os.path.realpath(file) == os.path.realpath(machine.system_configuration()) else os.path.abspath(file)
