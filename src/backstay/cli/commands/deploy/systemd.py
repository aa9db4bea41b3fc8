"""`backstay deploy systemd`: print or write the units that start `backstay run`."""

import sys
from dataclasses import replace
from pathlib import Path, PurePosixPath

import click

from backstay import errors
from backstay.backups.agent.alert_references import is_secret
from backstay.backups.deploy.installed_options import UnitOptions, installed_options, with_installed
from backstay.backups.deploy.systemd import systemd_units
from backstay.backups.deploy.systemd_install import UNITS
from backstay.cli.commands.deploy.output import deliver, directory_option
from backstay.cli.context import Call, own_command
from backstay.cli.options.hosts import hosts_option
from backstay.cli.options.shared import Format, chosen_file, config_option
from backstay.config.parser import load
from backstay.errors import ExitStatus
from backstay.errors.suggest import ROUTINE, advice, arguments, suggest
from backstay.jobs.deploy.alert_files import require_resolved
from backstay.jobs.deploy.deployments import deployment_of, host_path, key_services_of
from backstay.resolve.clusters import host_root
from backstay.resolve.repository_names import named_cluster
from backstay.runtime import machine
from backstay.runtime.child_processes import program_of
lazy from backstay.cli.commands.deploy.systemd_hosts import start_hosts
lazy from backstay.cli.commands.deploy.systemd_remove import remove_units
lazy from backstay.cli.commands.deploy.systemd_start import start_units


@own_command(
    examples="""
    sudo backstay deploy systemd --start
    sudo backstay deploy systemd --remove
    backstay deploy systemd --hosts cp1,cp2,cp3 --start
    backstay deploy systemd payments-fra --to units/
    backstay deploy systemd payments-fra --program /usr/bin/backstay --metrics-dir /var/lib/node_exporter
    # on the host that may read backups
    backstay deploy systemd payments-fra --identity /etc/backstay/operator.key --to units/
    """,
    changes=True,
)
@config_option
@click.option(
    "--program",
    default="",
    metavar="FILE",
    help="The path of the backstay program on the target host; by default the same path as on this host.",
)
@click.option(
    "--installed-config",
    default="",
    metavar="FILE",
    help="The path of backstay.toml on the target host; by default the same path as on this host.",
)
@click.option(
    "--state-dir",
    default="",
    metavar="DIR",
    help="The directory on the target host for the signing key and for the state that backstay keeps between backups.",
)
@click.option(
    "--metrics-dir",
    metavar="DIR",
    help="The directory on the target host in which node_exporter looks for *.prom files, instead of `metrics_dir` in "
    "backstay.toml. An empty DIR ends the metrics of an earlier --metrics-dir.",
)
@click.option(
    "--identity",
    default="",
    metavar="FILE",
    help="The private key on the target host that decrypts backups. Adds systemd units that run drills "
    "and delete expired backups.",
)
@click.option(
    "--start",
    is_flag=True,
    help="Install the units on this host, make the first backup with them, and start the timer for all later ones.",
)
@click.option(
    "--remove", is_flag=True, help="Stop the timers of this host, and remove their units. Backups and keys stay."
)
@hosts_option
@click.option(
    "--root-key",
    "kit_files",
    type=click.Path(path_type=Path),
    multiple=True,
    metavar="FILE",
    help="With --hosts: a recovery kit, to admit new hosts. May be repeated. Kits beside backstay.toml are found without it.",
)
@directory_option
@click.argument("cluster", required=False, default="", metavar="[CLUSTER]")
def systemd(
    call: Call,
    *,
    cluster: str,
    config: str,
    program: str,
    installed_config: str,
    state_dir: str,
    metrics_dir: str | None,
    identity: str,
    start: bool,
    remove: bool,
    host_names: str | None,
    kit_files: tuple[Path, ...],
    directory: Path | None,
) -> ExitStatus:
    """Print a systemd service and timer that back up CLUSTER of backstay.toml. With --start, install and start them.

    The credentials for storages and Vault come from /etc/backstay/backstay-CLUSTER.env, which only root can read. If this
    file lacks credentials that this shell has, --start adds them. If backstay.toml sets `archive` for the cluster,
    a second service stores every change.

    If `alert` in backstay.toml contains a webhook URL, --start moves it to a file that only root can read.
    If /etc/backstay/backstay.toml does not exist, --start creates it as a link to your configuration, so that every command finds
    it. With --start, the exit status is 3 if the first backup has a warning, or did not reach every repository.

    If the units exist, --start keeps their --metrics-dir, --state-dir and --identity, unless you or backstay.toml name others.
    With --hosts, each host also gets backstay.toml and its own signing key. The recovery kits stay on this machine.
    """
    if remove and (start or host_names is not None):
        raise errors.Usage(
            "--remove cannot be combined with --start or --hosts",
            next_step=advice("run `sudo backstay deploy systemd --remove` on each host"),
        )
    if host_names is not None:
        file = chosen_file(config)
        return start_hosts(call, host_names, file, cluster, metrics_dir=metrics_dir, kit_files=kit_files, start=start)
    if kit_files:
        raise errors.Usage(
            "--root-key needs --hosts",
            next_step=advice("to admit only this host, run `backstay admit REPO --root-key KIT`"),
        )
    words = (program,) if program else program_of(sys.argv, sys.executable)
    if program:
        host_path(program, "--program")
    config_path = host_path(installed_config, "--installed-config") if installed_config else _here(config)
    wanted = UnitOptions(tuple(words), str(config_path), state_dir, metrics_dir, identity)
    if start and not remove:
        configuration = load(chosen_file(config))
        name = named_cluster(configuration, cluster, chosen_file(config)).name
        installed = installed_options(name, directory or host_root(call.environment) / UNITS)
        wanted = with_installed(wanted, installed, configuration, call.reporting)
    deployment = deployment_of(
        chosen_file(config),
        cluster,
        state=wanted.state_dir,
        metrics=wanted.metrics_dir or "",
        default_state=machine.system_state(),
    )
    if remove:
        remove_units(call, deployment, directory, chosen_file(config).absolute())
        return ExitStatus.OK
    if not installed_config:
        require_resolved(load(chosen_file(config)).receivers)
    if deployment.unkept_changes:
        call.reporting.warn(deployment.unkept_changes)
    key = host_path(wanted.identity, "--identity") if wanted.identity else None
    units = systemd_units(deployment, words, configuration=config_path, identity=key)
    if start and not call.dry_run:
        services = key_services_of(chosen_file(config), cluster, call.environment)
        deployment = replace(deployment, credentials=(*deployment.credentials, *services))
        return start_units(call, deployment, units, directory, words, chosen_file(config), Path(config_path))
    if start:
        call.reporting.note(
            "without --dry-run, this command installs the units below, makes the first backup, and starts the timer. Each time "
            "the timer fires, backstay makes a backup only if one is due; backstay.toml has the times of the backups"
        )
        if any(map(is_secret, configuration.receivers)):
            call.reporting.note(
                "it also moves the secret in `alert` from backstay.toml to a file that only root can read"
            )
    if call.output is not Format.TABLE:
        call.show(units, str)
    elif directory is None or call.dry_run:
        click.echo(deliver({name: f"# --- {name}\n{text}" for name, text in units.items()}, None, "\n\n"))
    else:
        click.echo(deliver(units, directory, ""))
        started = arguments(name for name, text in units.items() if "[Install]" in text)
        click.echo(f"\nNext: {suggest(ROUTINE, 'systemctl daemon-reload && systemctl enable --now {}', started)}")
    return ExitStatus.OK


def _here(config: str) -> PurePosixPath:
    return PurePosixPath(chosen_file(config).absolute())
