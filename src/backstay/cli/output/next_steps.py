"""Suggests the command that starts taking backups after backstay.toml has been created or changed."""

import os
from collections.abc import Sequence
from pathlib import Path

from backstay.cli.output.tables import bullets
from backstay.config.search_path import NAME
from backstay.errors.suggest import OWN, Command, options, suggest
from backstay.host import systemd
from backstay.runtime import machine


def next_commands(
    file: Path, cluster: str, variables: Sequence[str], *, needs_no_root: bool = False
) -> tuple[Command, ...]:
    """Return the command to suggest for starting scheduled backups. This is normally `backstay deploy systemd`. If
    systemd is not running or `needs_no_root` is set, it is `backstay run`.

    `variables` lists the environment variables that sudo must preserve for the command.
    """
    config = options("--config", [] if file in (Path(NAME), machine.system_configuration()) else [file])
    if needs_no_root:
        return (suggest(OWN, "backstay run{}", config, note="runs continuously; --now takes a single backup"),)
    if systemd.running_systemd() is None:
        note = "systemd not found: leave this running"
        if os.geteuid() == 0:  # If the setup ran as root, the state directory is owned by root.
            return (suggest(OWN, "sudo backstay run --cluster {}{}", cluster, config, note=note),)
        return (suggest(OWN, "backstay run --cluster {}{}", cluster, config, note=note),)
    note = "back up now, then on a schedule"
    if variables:
        names = ",".join(variables)
        return (suggest(OWN, "sudo --preserve-env={} backstay deploy systemd --start{}", names, config, note=note),)
    return (suggest(OWN, "sudo backstay deploy systemd --start{}", config, note=note),)


def keys_advice(descriptions: Sequence[str]) -> str:
    """Return a paragraph that lists the new key files and explains how to move them off the host safely."""
    test = suggest(OWN, "backstay recipient test --identity -")
    return (
        f"Move these keys off this host. Copy them, test your copy with\n`{test}`, and only then delete the originals:\n"
        f"{bullets(descriptions)}"
    )
