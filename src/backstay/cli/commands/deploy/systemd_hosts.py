"""`backstay deploy systemd --hosts`: set up scheduled backups on the hosts of one or more clusters."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace

from backstay import errors
from backstay.backups.deploy.installed_options import installed_options
from backstay.backups.deploy.systemd_install import UNITS
from backstay.cli.commands.deploy.systemd_start import GivenKeys, converge, read_with_sudo
from backstay.cli.context import Call
from backstay.cli.options.hosts import connected_hosts, refuse_other_options
from backstay.config.parser import load
from backstay.errors import ExitStatus
from backstay.host.discovery import systemd_syntax
from backstay.jobs.deploy.alert_files import protect_receivers, referenced_values
from backstay.jobs.deploy.installation import Setup
from backstay.jobs.deploy.targets import Target, assign_hosts
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.remote.hosts import Hosts, parse_names
from backstay.remote.rollout import Rollout
from backstay.resolve.host_root import host_root
from backstay.resolve.repositories import Access
from backstay.resolve.saved_credentials import with_saved_variables
from backstay.runtime.variables import OWN_VARIABLE
from backstay.text.file_references import referenced_file


def start_hosts(
    call: Call,
    host_names: str,
    targets: Sequence[Target],
    keys: GivenKeys,
    *,
    metrics_dir: str | None,
    start: bool,
    is_directory: bool,
) -> ExitStatus:
    """Check all hosts and then set them up one at a time. Errors from `converge` are propagated."""
    refuse_other_options(("cluster", "--config", "--metrics-dir", "--root-key", "--recipient", "--start"))
    if not start and not call.dry_run:
        raise errors.Usage("--hosts needs --start", next_step="add --start, or --dry-run to see the plan")
    assigned = assign_hosts(parse_names(host_names), targets)
    setups = {target: _setup(target, metrics_dir, call.environment) for target in assigned}
    fleet_keys = {target: keys.with_kits_beside(target.file, call.environment) for target in assigned}
    all_names = dict.fromkeys(name for names in assigned.values() for name in names)
    progress = call.reporting.watch()
    try:
        with connected_hosts(call, ",".join(all_names), progress) as hosts:
            _require_usable(hosts)
            rollouts = [
                Rollout(
                    hosts={name: hosts[name] for name in names},
                    setup=setups[target],
                    keys=fleet_keys[target],
                    config=str(target.file),
                )
                for target, names in assigned.items()
            ]
            status = converge(call, rollouts, keys, progress, is_directory=is_directory or len(assigned) > 1)
    finally:
        progress.finish()
    for file in dict.fromkeys(target.file for target in assigned):
        if not call.dry_run and os.access(file.resolve().parent, os.W_OK):
            state = Access.from_arguments((), call.environment).of(load(file)).state_directory
            protect_receivers(file, state, call.reporting)
    return status


def _require_usable(hosts: Hosts) -> None:
    problem = next(iter(hosts.unreachable.values()), None) or hosts.clock_problem()
    if problem is not None:
        raise problem


def _setup(target: Target, metrics_dir: str | None, environment: Mapping[str, str]) -> Setup:
    saved = _saved_variables(target.cluster, environment)
    setup = Setup(
        configuration=target.file.read_bytes().decode("utf-8-sig"),
        cluster=target.cluster,
        metrics_dir=metrics_dir,
        receivers=_referenced_receivers(load(target.file).receivers),
        variables=environment,
        fallback=saved,
    )
    if not installed_options(target.cluster, host_root(environment) / UNITS).config:
        return setup
    # This host also runs scheduled backups, so its saved credentials are up to date and can be deployed to the other
    # hosts.
    own = {name: text for name, text in saved.items() if OWN_VARIABLE in name}
    return replace(setup, variables={**own, **environment})


def _referenced_receivers(settings: Sequence[str]) -> dict[str, str]:
    """Read the files that the `alert` setting refers to. If a file does not exist on this machine, it must already
    exist on each target host.
    """
    values = referenced_values(settings)
    for file in filter(None, map(referenced_file, settings)):
        text = read_with_sudo(file)
        if text is not None:
            values[str(file)] = text.strip()
    return values


def _saved_variables(cluster: str, environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the environment variables that `config init`, `config add` and `copy --switch` have saved on this machine."""
    file = VariablesFile(host_root(environment), cluster).path
    text = read_with_sudo(file)
    return with_saved_variables({}, [file]) if text is None else systemd_syntax.variables(text.encode())
