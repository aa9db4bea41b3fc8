"""Moves alert receivers that contain secrets from backstay.toml into files that only their owner can read."""

import itertools
import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.alert_references import Unresolved, is_secret, read_reference, resolve_receivers
from backstay.config.parser import read
from backstay.config.template import with_receivers
from backstay.durable import LocalDisk, rewrite
from backstay.errors.suggest import advice
from backstay.findings.backups import ALERT_UNRESOLVED
from backstay.resolve.change_lock import locked_directory
from backstay.resolve.secret_directory import save_secret, secret_directory
from backstay.telemetry import Reporter
from backstay.text.file_references import reference_to, referenced_file


class AlertFiles(NamedTuple):
    """The result of moving the secrets in the `alert` setting into files. `settings` contains the new values, which
    refer to those files, and `new` maps the path of each file to create to its contents.
    """

    settings: tuple[str, ...]
    new: Mapping[Path, str]

    def save(self, state: Path, reporter: Reporter) -> None:
        """Create the secret files. This must be called before backstay.toml refers to them."""
        for file, receiver in self.new.items():
            save_secret(file, f"{receiver}\n", state)
            reporter.note(f"saved the alert receiver to {file}, which is not readable by other users")


def plan_alert_files(settings: Iterable[str], directory: Path) -> AlertFiles:
    """Choose a file in `directory` for each alert receiver that contains a secret, reusing a file that already contains
    the receiver.

    The files are numbered, because a name derived from the URL would let other users confirm a guess of the URL.
    """
    result = []
    new: dict[Path, str] = {}
    for setting in settings:
        if not is_secret(setting):
            result.append(setting)
            continue
        receiver = setting.strip()
        for number in itertools.count(1):
            file = directory / f"alert-{number}.secret"
            if file not in new and not os.path.lexists(file):
                new[file] = receiver
            if new.get(file) == receiver or read_reference(file) == receiver:
                result.append(reference_to(file))
                break
    return AlertFiles(tuple(result), new)


def with_known_values(settings: Iterable[str], values: Mapping[str, str]) -> list[str]:
    """Replace file references in the alert settings with the alert receivers that the files should contain. `values`
    maps each file's path to its intended receiver.

    A reference is kept if the file already contains that receiver or is not listed in `values`.
    """
    result = []
    for setting in settings:
        file = referenced_file(setting)
        value = values.get(str(file))
        is_current = file is None or value is None or read_reference(file) == value
        result.append(setting if is_current else values[str(file)])
    return result


def referenced_values(settings: Iterable[str]) -> dict[str, str]:
    """Return the alert receivers stored in the referenced files, keyed by path. Unreadable files are skipped."""
    files = filter(None, map(referenced_file, settings))
    values = {str(file): read_reference(file) for file in files}
    return {path: value for path, value in values.items() if not isinstance(value, Unresolved)}


def require_resolved(settings: Sequence[str]) -> None:
    """Raise `ConfigurationInvalid` if a file reference in `alert` cannot be resolved. Permission errors are ignored."""
    for problem in resolve_receivers(settings).unresolved:
        if not problem.is_denied:
            raise errors.ConfigurationInvalid(
                "alerts would not be delivered because the `alert` setting refers to a file that cannot be used",
                where=str(problem.file),
                why=problem.why,
                next_step=advice(ALERT_UNRESOLVED.remedy),
            )


def replace_receivers(text: str, settings: Sequence[str]) -> str:
    """Return the configuration `text` with `alert` set to `settings`. The text is unchanged if the values already match."""
    configuration = read(text.encode()).require("backstay.toml")
    return text if tuple(settings) == configuration.receivers else with_receivers(text, settings)


def protect_receivers(file: Path, state: Path, reporter: Reporter) -> None:
    """Move alert receivers that contain secrets from the configuration `file` into separate files. Write errors are propagated."""
    with locked_directory(file.resolve().parent):
        text = file.read_bytes().decode("utf-8-sig")
        settings = read(text.encode()).require(str(file)).receivers
        plan = plan_alert_files(settings, secret_directory(file, state))
        if plan.settings == settings:
            return
        plan.save(state, reporter)
        rewrite(LocalDisk(), file.resolve(), with_receivers(text, plan.settings).encode())
    reporter.note(
        f"removed alert receivers that contain secrets from {file}. If the file was readable by other users or was "
        "ever committed to git, rotate those webhook URLs"
    )
