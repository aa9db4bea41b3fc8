"""`backstay deploy systemd --remove`: ends the scheduled backups of this host, and lists what stays."""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.systemd_install import UNITS, plan_removal, remove
from backstay.cli.context import Call
from backstay.cli.output.tables import pairs
from backstay.config.parser import load
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.host import systemd
from backstay.resolve.clusters import host_root


def remove_units(call: Call, deployment: Deployment, directory: Path | None, config: Path) -> None:
    """Disable the units of `deployment`, and move them aside. Raises `HOST_REFUSED`."""
    manager = systemd.running_systemd()
    if manager is None:
        raise errors.HOST_REFUSED.error(
            "systemd does not run on this host",
            next_step="end `backstay run`, or take its line out of the crontab; the backups and the keys stay",
        )
    root = host_root(call.environment)
    state = Path(deployment.state)
    clusters = load(config).clusters
    removal = plan_removal(deployment.cluster, clusters, directory or root / UNITS)
    units = sorted({*removal.disabled, *(file.name for file in removal.files)})
    if units and not call.dry_run:
        remove(removal, state, manager, LocalDisk())

    repositories = list(clusters[deployment.cluster].places.values())
    variables = (root / f"etc/backstay/{deployment.name}{role}.env" for role in ("", "-archive", "-maintain"))
    credentials = [str(file) for file in variables if file.exists()]
    kept = [
        ("Backups", f"{', '.join(repositories)}; keep operator.key and the recovery kits as long as you keep these"),
        ("Settings", str(config)),
        (
            "State",
            f"{state}, with this host's keys, its logs, and the units in {StateDirectory(state).removed_units.name}/",
        ),
        *(("Credentials", file) for file in credentials),
    ]
    if not units:
        outcome = [("Removed", f"nothing: this host has no units for {deployment.cluster}")]
    elif call.dry_run:
        outcome = [("Would remove", ", ".join(units))]
    else:
        outcome = [
            ("Removed", ", ".join(units)),
            ("Result", f"systemd no longer backs up {deployment.cluster} on this host"),
        ]
    result = {
        "units": units,
        "changed": bool(units) and not call.dry_run,
        "kept": {
            "repositories": repositories,
            "configuration": str(config),
            "state": str(state),
            "credentials": credentials,
        },
    }
    call.show(result, lambda: f"These stay:\n{pairs(kept, indent='  ')}\n\n{pairs(outcome)}")
