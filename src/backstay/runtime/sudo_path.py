"""Finds the programs that a person has installed, but that sudo does not find.

sudo replaces PATH with its `secure_path`. RHEL and its rebuilds leave /usr/local/bin out of that, where pipx, k0s and k3s install.
"""

import os
import re

LOCAL_PROGRAMS = "/usr/local/bin"
SUDO_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""The usual `secure_path`."""

_SUDOERS = "/etc/sudoers"
_SECURE_PATH = re.compile(r'(?m)^Defaults\s[^#\n]*?\bsecure_path\s*=\s*"?([^"\s,]+)')


def programs_hidden_from_sudo(root: str = "") -> frozenset[str]:
    """The programs in `LOCAL_PROGRAMS` of the host below `root`, unless sudo is known to search there."""
    try:
        return frozenset() if _searches_local_programs(root) else frozenset(os.listdir(root + LOCAL_PROGRAMS))
    except OSError:
        return frozenset()


def _searches_local_programs(root: str) -> bool:
    """Only root can read sudo's settings. For other users, the distribution decides."""
    directory, path = f"{root}{_SUDOERS}.d", LOCAL_PROGRAMS
    try:
        included = sorted(os.listdir(directory)) if os.path.isdir(directory) else []
        for name in (root + _SUDOERS, *(f"{directory}/{name}" for name in included if "." not in name)):
            with open(name, errors="replace") as file:
                path = (path, *_SECURE_PATH.findall(file.read()))[-1]
    except FileNotFoundError:
        return True  # there is no sudo
    except OSError:
        return not os.path.exists(f"{root}/etc/redhat-release")
    return LOCAL_PROGRAMS in path.split(":")
