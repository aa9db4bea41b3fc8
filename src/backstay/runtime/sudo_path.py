"""Find installed binaries that are not on sudo's PATH.

sudo replaces PATH with its `secure_path`. On RHEL and its derivatives, this excludes /usr/local/bin, where pipx, k0s
and k3s install their binaries.
"""

import os
import re

LOCAL_PROGRAMS = "/usr/local/bin"
SUDO_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""The typical value of sudo's `secure_path`."""

_SUDOERS = "/etc/sudoers"
_SECURE_PATH = re.compile(r'(?m)^Defaults\s[^#\n]*?\bsecure_path\s*=\s*"?([^"\s,]+)')


def programs_hidden_from_sudo(root: str = "") -> frozenset[str]:
    """Return the binaries that sudo may not find on the host at `root`. These are the files in /usr/local/bin, unless
    sudo is known to search that directory.
    """
    try:
        return frozenset() if _searches_local_programs(root) else frozenset(os.listdir(root + LOCAL_PROGRAMS))
    except OSError:
        return frozenset()


def _searches_local_programs(root: str) -> bool:
    """Check whether sudo's `secure_path` includes /usr/local/bin. Only root can read sudoers, so for other users the
    result is inferred from the distribution.
    """
    directory, path = f"{root}{_SUDOERS}.d", LOCAL_PROGRAMS
    try:
        included = sorted(os.listdir(directory)) if os.path.isdir(directory) else []
        for name in (root + _SUDOERS, *(f"{directory}/{name}" for name in included if "." not in name)):
            with open(name, errors="replace") as file:
                path = (path, *_SECURE_PATH.findall(file.read()))[-1]
    except FileNotFoundError:
        return True  # sudo is not installed.
    except OSError:
        return not os.path.exists(f"{root}/etc/redhat-release")
    return LOCAL_PROGRAMS in path.split(":")
