"""Resolve `file:PATH` references, which keep secret alert receivers out of backstay.toml.

backstay.toml is world-readable and is often stored in git or a ConfigMap. Anyone who knows a webhook URL can read or
forge alerts, and command arguments may contain a token, so these receivers are stored in separate files.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from backstay.backups.agent.alert_receivers import Receiver, read_receiver, read_receivers
from backstay.errors.findings import Finding
from backstay.findings.backups import ALERT_UNRESOLVED
lazy from backstay.runtime.small_files import read_small
lazy from backstay.text.file_references import referenced_file


class Unresolved(NamedTuple):
    """A failure to read an alert receiver from a referenced file. `is_denied` indicates a permission error, in which
    case the file may still be valid when read as root.
    """

    file: Path
    why: str
    is_denied: bool = False

    def as_finding(self) -> Finding:
        """Convert the failure to a finding for `backstay status`."""
        return ALERT_UNRESOLVED.at(str(self.file), f"cannot read the alert receiver: {self.why}")


class Resolved(NamedTuple):
    """The alert receivers that were parsed successfully, and the references to receiver files that could not be resolved."""

    receivers: tuple[Receiver, ...]
    unresolved: tuple[Unresolved, ...]


def is_secret(setting: str) -> bool:
    """Check whether a valid `alert` value may contain a secret, which is the case for webhook URLs and commands with arguments."""
    if referenced_file(setting) is not None:
        return False
    receiver = read_receiver(setting)
    return bool(receiver.hook) or len(receiver.command) > 1


def read_reference(file: Path) -> str | Unresolved:
    """Read the receiver setting from `file`, or return `Unresolved` on failure. Error messages never include the file's
    contents.
    """
    try:
        text = read_small(file).decode("utf-8-sig").strip()
        is_program = text.startswith("/")  # A command's arguments may span several lines, as in backstay.toml.
        if len(text.splitlines()) != 1 and not is_program:
            return Unresolved(file, "the file must contain exactly one line")
        read_receiver(text)
    except OSError as problem:
        return Unresolved(file, problem.strerror or str(problem), is_denied=isinstance(problem, PermissionError))
    except UnicodeDecodeError:
        return Unresolved(file, "the file is not valid UTF-8")
    except ValueError as problem:
        return Unresolved(file, str(problem))
    return text


def resolve_receivers(settings: Iterable[str]) -> Resolved:
    """Parse the `alert` values and read any files that they reference. Raises `ValueError` for an invalid inline value."""
    texts = []
    unresolved = []
    for setting in settings:
        file = referenced_file(setting)
        value = setting if file is None else read_reference(file)
        if isinstance(value, Unresolved):
            unresolved.append(value)
        else:
            texts.append(value)
    return Resolved(read_receivers(texts), tuple(unresolved))
