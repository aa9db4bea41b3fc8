"""Describe the shell in which an operator runs a command copied from an alert or the console. That shell may have a
different user and working directory than this process.
"""

import os
import shutil

from backstay import errors
from backstay.errors.known_values import Shell, current_shell
from backstay.resolve.repositories import Access, usual_state_directory
from backstay.runtime import machine


def other_terminal(access: Access) -> Shell:
    """Describe how to run a suggested command from another shell so that it uses the same configuration and state
    directory as this process.
    """
    shell = current_shell()
    needs_sudo = os.geteuid() == 0 and shutil.which("sudo", path=access.environment.get("PATH", ""))
    return shell._replace(
        user=shell.user or ("root" if needs_sudo else ""),
        config=_configuration(access),
        state_directory=_state_directory(access),
    )


def _state_directory(access: Access) -> str:
    """Return the state directory that a suggested command must specify, or an empty string if the command would use the
    right one by default.
    """
    if not access.is_state_given:
        return ""
    usual = usual_state_directory(access.environment, access.find_configuration())
    is_usual = os.path.realpath(access.state_directory) == os.path.realpath(usual)
    return "" if is_usual else os.path.abspath(access.state_directory)


def _configuration(access: Access) -> str:
    """Return the configuration path to pass explicitly, or an empty string if there is none or it is the system default."""
    try:
        file = access.config or access.configuration_file()
    except errors.ConfigurationNotFound:
        return ""
    return "" if os.path.realpath(file) == os.path.realpath(machine.system_configuration()) else os.path.abspath(file)
