"""Locates the configuration file. The search order is:

    --config FILE          the file must exist; no other location is tried
    BACKSTAY_CONFIG        likewise
    ./backstay.toml
    $XDG_CONFIG_HOME/backstay/backstay.toml      default: ~/.config/backstay/backstay.toml
    /etc/backstay/backstay.toml

Only the first file found is used; files are never merged. An empty environment variable is treated as unset.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.runtime import file_status, machine

NAME = "backstay.toml"
VARIABLE = "BACKSTAY_CONFIG"
_AS_ROOT = "run the command with sudo or as a user who can read this directory"


def candidates(environment: Mapping[str, str], directory: Path) -> tuple[Path, ...]:
    """Return the default configuration paths in search order. `directory` is the working directory."""
    paths = (directory / NAME, machine.personal_configuration(environment), machine.system_configuration())
    return tuple(path for path in paths if path is not None)


def find(named: str, environment: Mapping[str, str], directory: Path) -> Path:
    """Return the path of the configuration file. `named` is the value of `--config`, if any. Raise
    `ConfigurationNotFound` if there is no such file.
    """
    for text, origin in ((named, "--config"), (environment.get(VARIABLE, ""), VARIABLE)):
        if text:
            path = directory / text
            if os.path.isfile(path):
                return path
            whole = os.path.abspath(path)
            if os.path.isdir(path):
                step = (
                    "specify one file from the directory, because this command reads only a single configuration file"
                    if any(file_status.glob(path, "*.toml"))
                    else ""
                )
                if os.path.isfile(path / NAME):
                    step = f"specify the file: `{fragment('{}', path / NAME)}`"
                raise errors.ConfigurationNotFound(
                    f"`{text}` is a directory, not a configuration file",
                    where=whole,
                    why=f"this directory was specified by {origin}",
                    next_step=step,
                )
            if _is_hidden(path):
                raise errors.ConfigurationNotFound(
                    f"you do not have permission to read the directory that contains the configuration file `{text}`",
                    where=whole,
                    next_step=_AS_ROOT,
                )
            raise errors.ConfigurationNotFound(
                f"the configuration file `{text}` does not exist",
                where=whole,
                why=f"this file was specified by {origin}",
                next_step="specify the absolute path of the file" if not text.startswith("/") else "",
            )
    paths = candidates(environment, directory)
    for path in paths:
        # Use `isfile` because it returns False instead of raising an error if the directory is unreadable. With
        # `sudo -u backup`, the working directory may be unreadable.
        if os.path.isfile(path):
            return path
    hidden = [place for place in paths if _is_hidden(place)]
    if own := _of_sudo_user(environment):
        raise errors.ConfigurationNotFound(
            "no configuration file was found for root",
            where=str(paths[0]),
            why=f"`{own}` is in the home directory of {environment['SUDO_USER']}, but backstay searches root's home "
            "directory when it is run with `sudo`",
            next_step=f"add `{fragment('--config {}', own)}`",
        )
    raise errors.ConfigurationNotFound(
        "no configuration file was found",
        where=str(hidden[0] if hidden else paths[0]),
        why=f"you do not have permission to read the directory `{hidden[0].parent}`"
        if hidden
        else f"none of these files exists: {', '.join(map(str, paths))}",
        next_step=_AS_ROOT if hidden else "",
    )


def _of_sudo_user(environment: Mapping[str, str]) -> Path | None:
    """Return the configuration file in the home directory of the user who invoked `sudo`, or None if there is none."""
    user = environment.get("SUDO_USER", "")
    home = os.path.expanduser(f"~{user}") if user.isidentifier() else ""
    path = machine.personal_configuration({"HOME": home})
    return path if path is not None and os.path.isfile(path) else None


def _is_hidden(path: Path) -> bool:
    """Check whether permissions prevent this user from determining whether `path` exists."""
    try:
        os.stat(path)
    except PermissionError:
        return True
    except OSError:
        return False
    return False
