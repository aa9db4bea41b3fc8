"""`backstay deploy systemd --remove`: stop scheduled backups on this host and list the files that are kept."""

from pathlib import Path

from backstay import errors
from backstay.backups.deploy.deployment import Deployment, metrics_name
from backstay.backups.deploy.installed_options import installed_options
from backstay.backups.deploy.systemd_install import UNITS, plan_removal, remove
from backstay.cli.context import Call
from backstay.cli.output.tables import pairs
from backstay.config.parser import load
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.host import systemd
from backstay.recover import journal
from backstay.recover.journal_lines import DIRECTORY
from backstay.resolve.clusters import host_root
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_STATE

_WITH_SECRETS = ("recover", "repair", "hosts", "snapshots")


def remove_units(call: Call, deployment: Deployment, directory: Path | None, config: Path) -> None:
    """Disable the systemd units of `deployment` and move them aside. Raise `HostRefused` if systemd is not running or
    rejects a command.
    """
    manager = systemd.running_systemd()
    if manager is None:
        raise errors.HostRefused(
            "systemd is not running on this host",
            next_step="stop `backstay run`, or remove its line from the crontab; backups and keys are not affected",
        )
    root = host_root(call.environment)
    state = Path(deployment.state)
    clusters = load(config).clusters
    removal = plan_removal(deployment.cluster, clusters, directory or root / UNITS)
    units = sorted({*removal.disabled, *(file.name for file in removal.files)})
    metrics = _metrics_files(deployment, directory or root / UNITS)
    if units and not call.dry_run:
        remove(removal, state, manager, LocalDisk())

    repositories = list(clusters[deployment.cluster].places.values())
    variables = (root / f"etc/backstay/{deployment.name}{role}.env" for role in ("", "-archive", "-maintain"))
    credentials = [str(file) for file in variables if file_status.exists(file)]
    old_data = _old_data(root, call)
    folders = (StateDirectory(state).kube_restore, *(root / SYSTEM_STATE.lstrip("/") / name for name in _WITH_SECRETS))
    plain = [str(folder) for folder in folders if any(entry.name != "lock" for entry in file_status.glob(folder, "*"))]
    kept = [
        (
            "Backups",
            f"{', '.join(repositories)}; keep operator.key and the recovery kits for as long as you keep these backups",
        ),
        ("Settings", str(config)),
        (
            "State",
            f"{state}, which contains this host's keys and logs; the removed units are saved there in "
            f"{StateDirectory(state).removed_units.name}/",
        ),
        *(("Credentials", file) for file in credentials),
        *(("Metrics", f"{file}, which node_exporter will keep exporting until you delete it") for file in metrics),
        *(("Old data", f"{path}, left over from a recovery; not encrypted") for path in old_data),
        *(("Secrets", f"{folder} may contain unencrypted keys and Secrets") for folder in plain),
    ]
    if not units:
        outcome = [("Removed", f"none, because this host has no units for {deployment.cluster}")]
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
            "metrics": metrics,
            "old_data": old_data,
            "unencrypted": plain,
        },
    }
    call.show(result, lambda: f"The following are kept:\n{pairs(kept, indent='  ')}\n\n{pairs(outcome)}")


def _metrics_files(deployment: Deployment, units: Path) -> list[str]:
    """Return the existing metrics files in `metrics_dir` and in the directory specified by the installed units."""
    directories = {str(deployment.metrics or ""), installed_options(deployment.cluster, units).metrics_dir}
    names = [metrics_name(deployment.cluster, is_maintainer=is_maintainer) for is_maintainer in (False, True)]
    files = (Path(directory, name) for directory in directories if directory for name in names)
    return sorted(str(file) for file in files if file_status.exists(file))


def _old_data(root: Path, call: Call) -> list[str]:
    """Return the old data directories that recoveries and rollbacks have moved aside."""
    try:
        recoveries = journal.since(root / DIRECTORY.lstrip("/"), "", LocalDisk(), call.clock)
    except (errors.BackstayError, OSError) as problem:
        call.reporting.warn(f"cannot determine which old data directories remain: {problem}")
        return []
    exchanges = (exchange for recovery in recoveries for exchange in recovery.plan.exchanges)
    return [
        str(path) for exchange in exchanges for path in (exchange.kept, exchange.rejected) if file_status.exists(path)
    ]
