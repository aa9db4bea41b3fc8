"""Where the files of the host are."""

from collections.abc import Mapping
from pathlib import Path

from backstay.runtime import machine


def host_root(environment: Mapping[str, str]) -> Path:
    """The root directory of the host; in a container, the place where that is mounted."""
    return Path(environment.get("BACKSTAY_HOST_ROOT") or machine.root())
