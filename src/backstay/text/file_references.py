"""Handles the `file:PATH` notation, which lets a setting refer to a secret stored in another file."""

from pathlib import Path

_PREFIX = "file:"
POD_SECRETS = Path("/run/secrets")
"""The directory in which Kubernetes Secrets are mounted. Files under it exist only inside pods."""


def reference_to(file: Path) -> str:
    """Return the value of a setting that refers to `file`."""
    return f"{_PREFIX}{file}"


def referenced_file(setting: str) -> Path | None:
    """Return the file that `setting` refers to, or None if it is not a reference."""
    text = setting.strip()
    return Path(text.removeprefix(_PREFIX)) if text.startswith(_PREFIX) else None
