"""Install or remove the systemd units on this host. Installing also takes the first backup and starts the timers.

The first backup runs in the service instead of the user's shell, so it also tests what scheduled backups depend on: the
storage credentials, the unit's writable paths and the signing key.
"""

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.deploy.deployment import deployment_name
from backstay.durable import Disk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors import ExitStatus
from backstay.errors.suggest import fragment
from backstay.runtime import file_status
from backstay.telemetry import Reporter
lazy from backstay.backups.deploy.systemd import UNIT_ENDINGS
lazy from backstay.host.systemd import Systemd

UNITS = "etc/systemd/system"
"""The directory for administrator-installed units, relative to the host's root directory."""
_MODE = 0o644
_SHOWN = 12
"""The number of output lines from a failed backup to include in the error message."""


class FirstRun(NamedTuple):
    """The output of the first run. If `has_warnings` is set, a backup was taken but may not have reached every repository."""

    printed: tuple[str, ...]
    has_warnings: bool


def changed_units(units: Mapping[str, str], directory: Path, state: Path) -> list[str]:
    """Return the names of the units that are missing or outdated. Raise `TargetExists` if an outdated unit differs from
    the version that `install` last wrote.
    """
    changed = [name for name, text in units.items() if _read(directory / name) != text]
    others = [
        directory / name
        for name in changed
        if _read(directory / name) not in (None, _read(StateDirectory(state).installed_units / name))
    ]
    if others:
        raise errors.TargetExists(
            f"the directory already contains systemd units, and {len(others)} of them would be modified",
            where=", ".join(map(str, others)),
            next_step="move these units to another directory and run this command again; if the old units were "
            "edited manually, reapply those edits to the new ones",
        )
    return changed


def install(units: Mapping[str, str], directory: Path, state: Path, disk: Disk) -> list[str]:
    """Write the missing and outdated units, and return the names of those that replaced an older version."""
    changed = changed_units(units, directory, state)
    replaced = [name for name in changed if file_status.exists(directory / name)]
    directory.mkdir(parents=True, exist_ok=True)
    state.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, text in units.items():
        if name in changed:
            rewrite(disk, directory / name, text.encode(), mode=_MODE)
        rewrite(disk, StateDirectory(state).installed_units / name, text.encode(), mode=_MODE)
    return replaced


def _read(path: Path) -> str | None:
    return path.read_text(errors="replace") if file_status.exists(path) else None


def link_configuration(file: Path, link: Path, reporter: Reporter) -> None:
    """Create a symlink to `file` at the host's default configuration path, so that `doctor` and `recover` find the
    backups from any directory.

    An existing file or link is not replaced. The configuration contains only absolute paths, so it works the same way
    when read through the link.
    """
    if os.path.realpath(link) == os.path.realpath(file):
        return
    try:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(file)
    except OSError as problem:
        reporter.note(
            f"cannot create a symlink from {link} to {file} ({problem.strerror}). When you run `status`, `doctor` or "
            f"`recover` from another directory, add `{fragment('--config {}', file)}`"
        )
    else:
        reporter.note(f"Linked {link} to {file} so that backstay finds this configuration from any directory")


def enabled_units(units: Mapping[str, str]) -> list[str]:
    """Return the names of the units that start at boot."""
    return [name for name, text in units.items() if "[Install]" in text]


def start(
    service: str, enabled: Sequence[str], systemd: Systemd, replaced: Sequence[str], has_succeeded: Callable[[], bool]
) -> FirstRun:
    """Run `service` once and then enable the given units. Enabled units whose files were replaced are also restarted.

    Raise `HostRefused` if systemd rejects a command, or `FirstBackupFailed` if the backup fails. The units are enabled
    even after a failed backup, so that the timer retries it.
    """
    systemd.reload()
    failure = None
    try:
        systemd.start(service)
    except errors.BackstayError as problem:
        failure = problem
    printed = systemd.output(service)
    has_warnings = failure is not None and systemd.exit_status(service) == ExitStatus.WARNINGS
    # systemd treats exit status 75 (a temporary failure) as success, so the run's own record must confirm the backup.
    is_backed_up = has_warnings or (failure is None and has_succeeded())
    systemd.enable(enabled)
    for unit in enabled:
        if unit in replaced:
            systemd.restart(unit)
    if not is_backed_up:
        raise errors.FirstBackupFailed(
            "the units were installed, but the first backup failed",
            where=service,
            why="\n".join(printed[-_SHOWN:]) or (failure.why if failure else ""),
        ) from failure
    return FirstRun(printed, has_warnings)


class Removal(NamedTuple):
    """The units to disable, and the files to move aside."""

    disabled: tuple[str, ...]
    files: tuple[Path, ...]


def plan_removal(cluster: str, all_clusters: Iterable[str], directory: Path) -> Removal:
    """Find the units to remove for `cluster`, including the packaged timer, regardless of the options they were installed with."""
    # Do not mistake the units of a cluster named `shop-archive` for the archive service of the cluster `shop`.
    foreign = {deployment_name(other) for other in all_clusters if other != cluster}
    candidates = (directory / f"{deployment_name(cluster)}{ending}" for ending in UNIT_ENDINGS)
    files = tuple(file for file in candidates if file_status.exists(file) and file.stem not in foreign)
    disabled = [file.name for file in files if file.name.endswith((".timer", "-archive.service"))]
    packaged = f"backstay@{cluster}.timer"
    if os.path.lexists(directory / "timers.target.wants" / packaged):
        disabled.append(packaged)
    return Removal(disabled=tuple(disabled), files=files)


def remove(removal: Removal, state: Path, systemd: Systemd, disk: Disk) -> None:
    """Disable the units in `removal` and move their files aside. A backup in progress is allowed to finish. Raise
    `HostRefused` if systemd rejects a command.
    """
    if removal.disabled:
        systemd.disable(removal.disabled)
    # The packaged unit file is left in place.
    for unit in set(removal.disabled) - {file.name for file in removal.files}:
        rewrite(disk, StateDirectory(state).removed_units / unit, b"", mode=_MODE)
    for file in removal.files:
        rewrite(disk, StateDirectory(state).removed_units / file.name, file.read_bytes(), mode=_MODE)
        file.unlink()
    systemd.reload()
