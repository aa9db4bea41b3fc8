"""`backstay deploy systemd --start`: installs the units on this host, starts them, and prints the first backup."""

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.environment import needed_variables
from backstay.backups.deploy.systemd_install import UNITS, enabled_units, install, link_configuration, start
from backstay.cli.context import Call
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.errors.suggest import advice
from backstay.host import systemd
from backstay.jobs.deploy.alert_files import protect_receivers
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.resolve.clusters import host_root
from backstay.runtime.machine import SYSTEM_CONFIGURATION


def start_units(
    call: Call,
    deployment: Deployment,
    units: Mapping[str, str],
    directory: Path | None,
    program: Sequence[str],
    source: Path,
    config: Path,
) -> ExitStatus:
    """Install and start `units`, which run `program` with the file `config`. The units were generated from `source`.

    Raises `HostRefused` without systemd, and what `install` and `start` raise.
    """
    manager = systemd.running_systemd()
    if manager is None:
        command = [*program, "run", "--once", "--cluster", deployment.cluster, "--config", str(config)]
        line = f"* * * * * {shlex.join(command)} --quiet".replace("%", "\\%")  # cron ends a command at `%`
        whose = " as root" if os.geteuid() == 0 else ""
        raise errors.HostRefused(
            "systemd does not run on this host", next_step=f"run `crontab -e`{whose}, and add this line: {line}"
        )
    root = host_root(call.environment)
    unit_dir = directory or root / UNITS
    protect_receivers(source, Path(deployment.state), call.reporting)
    replaced = install(units, unit_dir, Path(deployment.state), LocalDisk())
    VariablesFile(root, deployment.cluster).deploy(needed_variables(deployment, call.environment), call.reporting)
    link_configuration(config, root / SYSTEM_CONFIGURATION.relative_to("/"), call.reporting)
    with call.reporting.waiting("waiting for the end of an active backup"):
        RunJournal(Path(deployment.state), deployment.cluster, LocalDisk()).request()
    enabled = enabled_units(units)
    printed, has_warnings = start(f"{deployment.name}.service", enabled, manager, replaced)
    lines = [*printed, ""] if has_warnings or call.reporting.shows_rows else ["The service has made a backup."]
    call.show(
        {"directory": str(unit_dir), "units": list(units), "enabled": enabled, "output": list(printed)},
        lambda: wrapped_lines("\n".join((*lines, f"From now on, systemd makes the backups: {', '.join(enabled)}"))),
    )
    if has_warnings:
        call.reporting.warn(
            advice(
                "a backup was made, but it has a warning, or did not reach every repository; `backstay status` has the "
                "details"
            )
        )
    return ExitStatus.WARNINGS if has_warnings else ExitStatus.OK
