"""Adapts a suggested command to this host: sudo may not find backstay, or may not be installed."""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path

from backstay.errors.suggest import quoted, replace_unquoted, split_note

SUDO_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""The usual `secure_path` of sudo, which replaces the user's PATH."""

_SUDO = re.compile(r"\bsudo ")
_OWN_NAME = re.compile(r"(?<![\w./-])backstay(?= )")


def as_typed(command: str, environment: Mapping[str, str], *, started_as: str = "", is_root: bool | None = None) -> str:
    """`command` with the path of backstay if the shell would not find backstay, and without `sudo` if root has no sudo.

    By default, `started_as` and `is_root` describe this process.
    """
    started_as = started_as or sys.argv[0]
    is_root = os.geteuid() == 0 if is_root is None else is_root
    line, note = split_note(command)
    if line.startswith("ssh "):
        return command  # the programs of the other host are not known
    if is_root and shutil.which("sudo", path=SUDO_PATH) is None:
        line, note = replace_unquoted(line, _SUDO, ""), _SUDO.sub("", note)
    searched = environment.get("PATH", "") if "sudo " not in line else SUDO_PATH
    if Path(started_as).name == "backstay" and shutil.which("backstay", path=searched) is None:
        line = replace_unquoted(line, _OWN_NAME, quoted(os.path.abspath(started_as)))
    return f"{line}{note}"
