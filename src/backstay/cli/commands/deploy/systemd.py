"""`backstay deploy systemd`: print or install the systemd units that start `backstay run`."""

import os
import shlex
import socket
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath

import click

from backstay import errors
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.installed_options import UnitOptions, installed_options, with_installed
from backstay.backups.deploy.systemd import systemd_units
from backstay.backups.deploy.systemd_install import UNITS
from backstay.cli.commands.deploy.output import deliver, directory_option
from backstay.cli.context import Call, own_command
from backstay.cli.options.hosts import hosts_option
from backstay.cli.options.shared import Format, chosen_file, chosen_files, config_option
from backstay.config.directories import file_of_cluster
from backstay.config.parser import load
from backstay.errors import ExitStatus
from backstay.errors.suggest import ROUTINE, advice, arguments, suggest
from backstay.host import systemd as host_systemd
from backstay.jobs.deploy.alert_files import require_resolved
from backstay.jobs.deploy.deployments import deployment_of, host_path
from backstay.jobs.deploy.targets import Target, require_distinct_endpoints, targets_in
from backstay.resolve.clusters import host_root
from backstay.resolve.repository_names import named_cluster
from backstay.runtime import file_status, machine
from backstay.runtime.child_processes import program_of
lazy from backstay.cli.commands.deploy.systemd_hosts import start_hosts
lazy from backstay.cli.commands.deploy.systemd_remove import remove_units
lazy from backstay.cli.commands.deploy.systemd_start import GivenKeys, converge
lazy from backstay.jobs.deploy.installation import InPlace, Setup
lazy from backstay.remote.rollout import Rollout, ThisMachine


@own_command(
    examples="""
    sudo backstay deploy systemd --start
    sudo backstay deploy systemd --remove
    backstay deploy systemd --hosts cp1,cp2,cp3 --start
    backstay deploy systemd --config clusters/ --hosts fra=fra1,ams=ams1 --root-key kit.txt --start
    backstay deploy systemd payments-fra --to units/
    backstay deploy systemd payments-fra --program /usr/bin/backstay --metrics-dir /var/lib/node_exporter
    # on a maintenance host, which can decrypt backups
    backstay deploy systemd payments-fra --identity /etc/backstay/operator.key --to units/
    """,
    changes=True,
)
@config_option
@click.option(
    "--program",
    default="",
    metavar="FILE",
    help="The path of the backstay executable on the target host. Default: the same path as on this host.",
)
@click.option(
    "--installed-config",
    default="",
    metavar="FILE",
    help="The path of backstay.toml on the target host. Default: the same path as on this host.",
)
@click.option(
    "--state-dir",
    default="",
    metavar="DIR",
    help="The directory on the target host for the signing key and the state that backstay keeps between backups.",
)
@click.option(
    "--metrics-dir",
    metavar="DIR",
    help="The node_exporter textfile collector directory (*.prom files) on the target host. Overrides `metrics_dir` "
    "in backstay.toml. Pass an empty string to clear a previously set value.",
)
@click.option(
    "--identity",
    default="",
    metavar="FILE",
    help="The path on the target host to the private key that decrypts backups. This option adds systemd units that "
    "run restore tests and delete expired backups.",
)
@click.option(
    "--start",
    is_flag=True,
    help="Install the units on this host, run them to take the first backup, and start the timer.",
)
@click.option(
    "--remove", is_flag=True, help="Stop this host's timers and remove their units. Backups and keys are kept."
)
@hosts_option
@click.option(
    "--root-key",
    "kit_files",
    type=click.Path(path_type=Path),
    multiple=True,
    metavar="FILE",
    help="The recovery kit used to create repositories and authorise new hosts. May be repeated, in which case the "
    "first kit is used to create repositories. To authorise hosts, backstay also tries any kits in the same "
    "directory as backstay.toml.",
)
@click.option(
    "--recipient",
    multiple=True,
    metavar="[LABEL=]AGE1...",
    help="A public key to encrypt new repositories to; may be repeated. Default: the keys of the other repositories "
    "that use the same recovery kit.",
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
    recipient: tuple[str, ...],
    directory: Path | None,
) -> ExitStatus:
    """Print a systemd service and timer that back up CLUSTER as configured in backstay.toml. With --start, install and start them.

    With --start, the command updates the host to match backstay.toml, or makes no changes if it fails. With --root-key,
    it also creates new repositories and authorises new hosts to write to them. It never recreates a lost repository or
    reauthorises a revoked host. The command is idempotent, and --dry-run shows the pending changes. The exit status is
    3 if the first backup produces a warning or is not stored in every repository.

    Storage and Vault credentials are saved in /etc/backstay/backstay-CLUSTER.env, which only root can read. The first run with
    --start copies them from the current environment. To replace a credential later, set the repository-specific environment
    variable, such as AWS_ACCESS_KEY_ID_FOR_FAR. If backstay.toml sets `archive` for the cluster, a second service archives changes
    continuously.

    If `alert` in backstay.toml contains a webhook URL, --start moves the URL to a file that only root can read. It also
    links /etc/backstay/backstay.toml to your configuration, unless that path already exists, so that every command can
    find the configuration.

    If the units already exist, their --metrics-dir, --state-dir and --identity values are kept unless you override them
    on the command line or in backstay.toml.

    With --hosts, backstay.toml is also copied to each host, and each host gets a separate signing key. The recovery kits stay on
    this machine. With --start, --config can be a directory of configuration files. To deploy several clusters, specify each host as
    CLUSTER=HOST.
    """
    if remove and (start or host_names is not None):
        raise errors.Usage(
            "--remove cannot be combined with --start or --hosts",
            next_step=advice("run `sudo backstay deploy systemd --remove` on each host"),
        )
    if (kit_files or recipient) and not start and host_names is None:
        raise errors.Usage("--root-key and --recipient require --start", next_step="add --start")
    is_directory = bool(config) and file_status.is_dir(Path(config)) and not cluster
    if host_names is not None:
        targets = _targets(config, cluster, selects_all=is_directory or "=" in host_names)
        keys = GivenKeys(kit_files, recipient)
        return start_hosts(
            call, host_names, targets, keys, metrics_dir=metrics_dir, start=start, is_directory=is_directory
        )
    words = (str(host_path(program, "--program")),) if program else tuple(program_of(sys.argv, sys.executable))
    wanted = UnitOptions(words, installed_config, state_dir, metrics_dir, identity)
    if start:
        targets = _targets(config, cluster, selects_all=is_directory)
        require_distinct_endpoints(targets)
        keys = GivenKeys(kit_files, recipient)
        progress = call.reporting.watch()
        host = ThisMachine(call.environment, call.reporting, progress)
        rollouts = [_local_rollout(call, host, target, wanted, keys, directory) for target in targets]
        return converge(call, rollouts, keys, progress, is_directory=is_directory)
    (target,) = _targets(config, cluster, selects_all=False)
    if remove:
        remove_units(call, _deployment(target, wanted), directory, target.file.absolute())
        return ExitStatus.OK
    units = _units(call, target, wanted)
    if call.output is not Format.TABLE:
        call.show(units, str)
    elif directory is None or call.dry_run:
        click.echo(deliver({name: f"# --- {name}\n{text}" for name, text in units.items()}, None, "\n\n"))
    else:
        click.echo(deliver(units, directory, ""))
        started = arguments(name for name, text in units.items() if "[Install]" in text)
        click.echo(f"\nNext: {suggest(ROUTINE, 'systemctl daemon-reload && systemctl enable --now {}', started)}")
    return ExitStatus.OK


def _targets(config: str, cluster: str, *, selects_all: bool) -> list[Target]:
    if selects_all and not cluster:
        return targets_in(chosen_files(config))
    file = file_of_cluster(config, cluster) or chosen_file(config)
    return [Target(file, named_cluster(load(file), cluster, file).name)]


def _deployment(target: Target, options: UnitOptions) -> Deployment:
    return deployment_of(
        target.file,
        target.cluster,
        state=options.state_dir,
        metrics=options.metrics_dir or "",
        default_state=machine.system_state(),
    )


def _installed_file(target: Target, options: UnitOptions) -> PurePosixPath:
    return host_path(options.config, "--installed-config") if options.config else PurePosixPath(target.file.absolute())


def _units(call: Call, target: Target, options: UnitOptions) -> Mapping[str, str]:
    deployment = _deployment(target, options)
    if not options.config:
        require_resolved(load(target.file).receivers)
    if deployment.unkept_changes:
        call.reporting.warn(deployment.unkept_changes)
    key = host_path(options.identity, "--identity") if options.identity else None
    return systemd_units(deployment, options.program, configuration=_installed_file(target, options), identity=key)


def _local_rollout(
    call: Call, host: ThisMachine, target: Target, wanted: UnitOptions, keys: GivenKeys, directory: Path | None
) -> Rollout:
    """Return the rollout for the local host, preserving the options of any installed units."""
    directory = directory or host_root(call.environment) / UNITS
    file = _installed_file(target, wanted)
    installed = installed_options(target.cluster, directory)
    options = with_installed(wanted._replace(config=str(file)), installed, load(target.file), call.reporting)
    options = options._replace(config=wanted.config)
    in_place = InPlace(
        file=target.file,
        installed_file=Path(file),
        state=Path(_deployment(target, options).state),
        unit_directory=directory,
        units=_units(call, target, options),
    )
    if not call.dry_run:
        _require_systemd([*options.program, "run", "--once", "--cluster", target.cluster, "--config", str(file)])
    text = target.file.read_bytes().decode("utf-8-sig")
    return Rollout(
        hosts={socket.gethostname() or "this host": host},
        setup=Setup(configuration=text, cluster=target.cluster, variables=call.environment, in_place=in_place),
        keys=keys.with_kits_beside(target.file, call.environment),
        config=str(target.file),
    )


def _require_systemd(command: Sequence[str]) -> None:
    if host_systemd.running_systemd() is None:
        # Cron treats an unescaped `%` as the end of the command.
        line = f"* * * * * {shlex.join(command)} --quiet".replace("%", "\\%")
        whose = " as root" if os.geteuid() == 0 else ""
        raise errors.HostRefused(
            "systemd is not running on this host", next_step=f"run `crontab -e`{whose} and add this line: {line}"
        )
