"""`backstay deploy systemd --start`: installs the units on this host, starts them, and prints the first backup."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from backstay import errors
from backstay.assembly.clusters import host_root
from backstay.cli.call import Call
from backstay.cluster.host import systemd
from backstay.deploy.deployment import Deployment
from backstay.deploy.starting import UNITS, install, start
from backstay.deploy.variables import TEMPORARY, environment_file, lacking, needed_variables
from backstay.durable import LocalDisk, write_durable
from backstay.jobs.automation.journal import RunJournal
from backstay.text.encoding import decode_text, marked_encoding


def start_units(
    call: Call, deployment: Deployment, units: Mapping[str, str], directory: Path | None, command: Sequence[str]
) -> None:
    """Install and start `units`. `command` makes one backup if it is due; cron can start it on a host without systemd.

    Raises `HOST_REFUSED` without systemd, and what `install` and `start` raise.
    """
    manager = systemd.running_systemd()
    if manager is None:
        line = f"* * * * * {shlex.join(command)} --quiet".replace("%", "\\%")  # cron ends a command at `%`
        raise errors.HOST_REFUSED.error(
            "systemd does not run on this host", next_step=f"run `crontab -e` as root, and add this line: {line}"
        )
    root = host_root(call.environment)
    place = directory or root / UNITS
    install(units, place, LocalDisk())
    _save_variables(call, deployment, root / f"etc/backstay/{deployment.name}.env")
    with call.reporting.waiting("waiting for the end of an active backup"):
        RunJournal(Path(deployment.state), deployment.cluster, LocalDisk()).request()
    enabled = [name for name, text in units.items() if "[Install]" in text]
    printed = start(f"{deployment.name}.service", enabled, manager)
    call.show(
        {"directory": str(place), "units": list(units), "enabled": enabled, "output": list(printed)},
        lambda: "\n".join((*printed, "", f"From now on, systemd makes the backups: {', '.join(enabled)}")),
    )


def _save_variables(call: Call, deployment: Deployment, file: Path) -> None:
    """Save the variables that the units need and this shell has. An existing file stays as it is."""
    variables = needed_variables(deployment, call.environment)
    if file.exists():
        _check_variables(file)
        if missing := lacking(decode_text(file.read_bytes()), variables):
            call.reporting.warn(f"{file} lacks {', '.join(missing)} of this shell: add the variables that backups need")
        return
    if not variables:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    write_durable(LocalDisk(), file, environment_file(variables).encode(), mode=0o600)
    call.reporting.note(f"{file} now has {', '.join(variables)} from this shell, and only root can read it")
    if expiring := [name for name in TEMPORARY if name in variables]:
        call.reporting.warn(f"{expiring[0]} expires, and then backups fail: write permanent credentials into {file}")


def _check_variables(file: Path) -> None:
    """Refuse a file that systemd would not read completely, because it reports no error. Raises `USAGE`."""
    content = file.read_bytes()
    if marked_encoding(content):
        raise errors.USAGE.error(
            "the file begins with a byte-order mark, so systemd would ignore at least its first variable",
            where=str(file),
            next_step="save the file as UTF-8 without a byte-order mark (BOM)",
        )
    for number, line in enumerate(decode_text(content).splitlines(), start=1):
        if line.split()[:1] == ["export"]:
            raise errors.USAGE.error(
                "systemd ignores lines that begin with `export`, so the backups would lack this variable",
                where=f"{file}:{number}",
                next_step="remove the word `export`: the line may contain only NAME=value",
            )
