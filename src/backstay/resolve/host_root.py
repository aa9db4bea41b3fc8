"""Locate the host's root file system."""

from collections.abc import Mapping
from pathlib import Path

from backstay.runtime import machine


def host_root(environment: Mapping[str, str]) -> Path:
    """Return the host's root directory or, in a container, the path at which it is mounted."""
    return Path(environment.get("BACKSTAY_HOST_ROOT") or machine.root())
