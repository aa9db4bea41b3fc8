"""Looks up time zones by name, such as Europe/Berlin."""

import contextlib
from collections.abc import Mapping
from datetime import UTC, tzinfo
from pathlib import Path
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError


def read_zone(name: str) -> tzinfo:
    """Return the time zone called `name`. Raises `ValueError` if it is not found."""
    if name.upper() in ("UTC", "Z"):
        return UTC
    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as problem:
        raise ValueError(
            f"the time zone {name!r} was not found on this host; use a name such as Europe/Berlin"
        ) from problem


def local_zone_name(environment: Mapping[str, str], root: Path) -> str:
    """Return the name of the time zone of the host whose file system is mounted at `root`, or UTC if it cannot be determined."""
    names = [environment.get("TZ", "").removeprefix(":")]
    with contextlib.suppress(OSError):
        names.append(str((root / "etc/localtime").readlink()).rpartition("zoneinfo/")[2])
    with contextlib.suppress(OSError, ValueError):
        names.append((root / "etc/timezone").read_text(encoding="ascii").strip())
    for name in names:
        with contextlib.suppress(ValueError):
            return str(read_zone(name)).replace("Etc/UTC", "UTC")
    return "UTC"
