"""Saves environment variables from the user's shell to /etc/backstay/backstay-CLUSTER.env for the systemd units.

The shell may contain an operator's personal key, so `config init` and `config add` add missing credentials but do not
overwrite generic ones. They replace a saved value only if the variable is for a specific repository.

For `deploy`, the module `credential_changes` decides what is saved. Operators create a repository with their own key
and then deploy with the host's key, which must replace it. If the file was written by `config init` and has not been
edited since, `deploy` therefore treats the run as a first deployment.
"""

import hashlib
import os
import re
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from backstay import errors
from backstay.backups.deploy.deployment import deployment_name
from backstay.backups.deploy.environment import TEMPORARY, environment_file, storage_variables
from backstay.durable import LocalDisk, rewrite
from backstay.durable.git_trees import working_tree_of
from backstay.durable.state_directory import StateDirectory
from backstay.host.discovery import systemd_syntax
from backstay.https.proxies import NO_PROXY_VARIABLES, PROXY_VARIABLES
from backstay.resolve.saved_credentials import CREDENTIALS
from backstay.resolve.secret_directory import prepare_secret_directory
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_STATE
from backstay.runtime.variables import OWN_VARIABLE
from backstay.telemetry import Reporter
from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

_TRAILING_COMMENT = re.compile(r"""\s*\w+=(?:[^"'#]*|"(?:[^"\\]|\\.)*"\s*|'[^']*'\s*)\s#""")
_LOGINS = ("BACKSTAY_PASSWORD", "BACKSTAY_SMTP_USER", "BACKSTAY_SMTP_PASSWORD")
_MODE = 0o600


class VariablesFile:
    """The `EnvironmentFile=` of a cluster's systemd units on the host at `root`. The file does not have to exist."""

    def __init__(self, root: Path, cluster: str) -> None:
        self.path = root / f"etc/backstay/{deployment_name(cluster)}.env"
        self._state = root.absolute() / SYSTEM_STATE.lstrip("/")
        self._initial_digest = self.path.with_suffix(".initial")

    @property
    def is_writable(self) -> bool:
        nearest = next(path for path in (self.path, *self.path.parents) if os.path.exists(path))
        return os.access(nearest, os.R_OK | os.W_OK)

    def read(self) -> dict[str, str]:
        """Return the saved environment variables. Raises `Usage` if systemd could not parse the file correctly."""
        if not file_status.exists(self.path):
            return {}
        _check_variables(self.path)
        return systemd_syntax.variables(self.path.read_bytes())

    def after_extending(self, given: Mapping[str, str]) -> dict[str, str]:
        """Return the environment variables that the file would contain after `extend`."""
        saved = self.read()
        return saved | additions(saved, given) if file_status.exists(self.path) else dict(given)

    def extend(self, given: Mapping[str, str], reporter: Reporter) -> None:
        """Add the environment variables that `config init` or `config add` used to the environment file of the systemd units."""
        is_initial = not file_status.exists(self.path) or self.is_initial
        self._write(self.after_extending(given), reporter)
        if is_initial and file_status.exists(self.path):
            rewrite(LocalDisk(), self._initial_digest, self._digest(), mode=_MODE)

    def deploy(self, variables: Mapping[str, str], reporter: Reporter) -> None:
        """Replace the saved environment variables with `variables`."""
        self._write(variables, reporter)
        self._initial_digest.unlink(missing_ok=True)

    def _write(self, variables: Mapping[str, str], reporter: Reporter) -> None:
        """Write `variables` to the file, preserving the user's other lines and comments where possible."""
        saved = self.read()
        new = {name: text for name, text in variables.items() if saved.get(name) != text}
        removed = [name for name in saved if name not in variables]
        if not new and not removed:
            return
        content = environment_file(variables).encode()
        if file_status.exists(self.path) and not self.is_initial:
            self.path.chmod(_MODE)
            edited = _without_lines(self.path.read_bytes(), {*new, *removed}) + environment_file(new).encode()
            if _is_complete_edit(edited, variables, [saved.get(name, "") for name in (*new, *removed)]):
                content = edited
        self.path.parent.mkdir(parents=True, exist_ok=True)
        if not os.path.lexists(self.path) and working_tree_of(self.path) is not None:
            self._link_to_state_directory()
        rewrite(LocalDisk(), self.path.resolve(), content, mode=_MODE)
        if names := ", ".join(name for name, text in new.items() if text):
            reporter.note(f"saved {names} for scheduled backups in {self.path}, which is readable only by root")
        if expiring := [name for name, text in new.items() if text and name.partition(OWN_VARIABLE)[0] in TEMPORARY]:
            reporter.warn(
                f"{expiring[0]} is temporary, so backups will fail when it expires; replace it with permanent "
                f"credentials in {self.path}"
            )

    def _link_to_state_directory(self) -> None:
        """Make the file a symlink into the state directory, to keep credentials out of a git working tree in /etc.
        systemd follows the link.
        """
        directory = StateDirectory(self._state).secrets
        prepare_secret_directory(directory, self._state)
        self.path.symlink_to(directory / self.path.name)

    @property
    def is_initial(self) -> bool:
        """Whether the file was created by `config init` or `config add` and has not been deployed or manually edited since."""
        try:
            return self._initial_digest.read_bytes() == self._digest()
        except FileNotFoundError:
            return False

    def _digest(self) -> bytes:
        return hashlib.sha256(self.path.read_bytes()).hexdigest().encode()


def additions(saved: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """Decide which of the environment variables in `given` may be added to a credentials file. `saved` contains the
    variables that are already in the file. This is a pure function.

    A region, endpoint, token or proxy is only saved together with the credentials that it belongs to. A variable for
    one specific repository always replaces the saved value, because nobody sets such a variable by accident.
    """
    wanted = set(_LOGINS)
    for scheme, credentials in CREDENTIALS.items():
        old = {name: saved[name] for name in credentials if saved.get(name)}
        new = {name: given[name] for name in credentials if given.get(name)}
        if new and not old:
            wanted.update(storage_variables(scheme, given), PROXY_VARIABLES, NO_PROXY_VARIABLES)
        elif new and new == old:
            wanted.update(storage_variables(scheme, given).keys() - TEMPORARY)
    own = {name: text for name, text in given.items() if OWN_VARIABLE in name}
    return {name: text for name, text in given.items() if name in wanted and not saved.get(name)} | own


def _is_complete_edit(edited: bytes, variables: Mapping[str, str], old_values: Iterable[str]) -> bool:
    """Check that the line-based edit produced the expected variables. It can fail because a value may span several lines."""
    return not any("\n" in text for text in old_values) and systemd_syntax.variables(edited) == variables


def _without_lines(content: bytes, names: Collection[str]) -> bytes:
    """Return `content` without the assignments to `names`, so that replaced secrets do not remain in the file."""
    kept = (line for line in content.splitlines() if line.partition(b"=")[0].strip().decode() not in names)
    return b"".join(line + b"\n" for line in kept)


def _check_variables(file: Path) -> None:
    """Raise `Usage` if systemd would silently ignore or misread part of the file."""
    try:
        text = file.read_bytes().decode()
    except UnicodeDecodeError as problem:
        raise errors.Usage(
            "systemd cannot read the file because it is not valid UTF-8",
            where=f"{file}:{undecodable_line(problem)}",
            next_step=f"{SAVE_AS_UTF_8} without a byte-order mark (BOM)",
        ) from None
    if text.startswith("\ufeff"):
        raise errors.Usage(
            "the file begins with a byte-order mark, so systemd cannot parse its first line and may ignore "
            "environment variables",
            where=str(file),
            next_step="save the file as UTF-8 without a byte-order mark (BOM)",
        )
    for number, line in enumerate(text.splitlines(), start=1):
        if line.split()[:1] == ["export"]:
            raise errors.Usage(
                "systemd ignores lines that begin with `export`, so this variable would not be set for backups",
                where=f"{file}:{number}",
                next_step="remove `export`; the line must have the form NAME=value",
            )
        if "\0" in line:
            raise errors.Usage(
                "systemd cannot read files that contain NUL bytes, such as UTF-16 files",
                where=f"{file}:{number}",
                next_step=f"{SAVE_AS_UTF_8} without a byte-order mark (BOM)",
            )
        if _TRAILING_COMMENT.match(line):
            raise errors.Usage(
                "systemd treats a trailing comment as part of the value",
                where=f"{file}:{number}",
                next_step="move the comment to a separate line; if `#` is part of the value, quote the value",
            )
