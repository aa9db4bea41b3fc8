"""`backstay deploy systemd --hosts`: starts the backups on all hosts of a cluster."""

import os
import textwrap
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.cli.context import Call
from backstay.cli.options.hosts import connected_hosts, refuse_other_options
from backstay.config.model import Cluster
from backstay.config.parser import load
from backstay.crypto.signatures import SigningKey, read_signing_key
from backstay.errors import ExitStatus
from backstay.host.commands import run_command
from backstay.host.discovery import systemd_syntax
from backstay.https.loopback import is_loopback
from backstay.jobs.deploy.alert_files import protect_receivers, referenced_values
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.remote.deployment import HostPlan, Setup, Started, deploy_host, plan_hosts
from backstay.resolve.host_root import host_root
from backstay.resolve.kits import kit_files_in, read_kit_file
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.saved_credentials import merge_variables, with_saved_variables
from backstay.resolve.secret_directory import secret_directories
from backstay.text.file_references import referenced_file


def start_hosts(
    call: Call,
    host_names: str,
    file: Path,
    cluster: str,
    *,
    metrics_dir: str | None,
    kit_files: Sequence[Path],
    start: bool,
) -> ExitStatus:
    """Check all hosts, and then set up one after the other. Raises the errors of `plan_hosts` and `deploy_host`."""
    refuse_other_options(("cluster", "--config", "--metrics-dir", "--root-key", "--start"))
    if not start and not call.dry_run:
        raise errors.Usage("--hosts needs --start", next_step="add --start, or --dry-run to see the plan")
    configuration = load(file)
    chosen = named_cluster(configuration, cluster, file)
    state = Access.from_arguments((), call.environment).of(configuration).state_directory
    beside = kit_files_in(secret_directories(file, state), chosen.places)
    kits = [read_kit_file(kit).keys.root for kit in kit_files]
    kits += map(_read_kit, filter(os.path.exists, beside))
    setup = Setup(
        configuration=file.read_bytes().decode("utf-8-sig"),
        cluster=chosen.name,
        metrics_dir=metrics_dir,
        receivers=_referenced_receivers(configuration.receivers),
    )
    variables = _with_saved_credentials(chosen, call.environment)
    started: dict[str, Started] = {}
    with ExitStack() as stack:
        progress = call.reporting.watch()
        stack.callback(progress.finish)
        hosts = stack.enter_context(connected_hosts(call, host_names, progress))
        if hosts.unreachable:
            raise next(iter(hosts.unreachable.values()))
        plans = plan_hosts(hosts, setup, kits, variables)
        _warn_of_single_member(plans, call)
        if not call.dry_run:
            for name in hosts.names:
                started[name] = deploy_host(hosts[name], plans[name], setup, kits, variables, call.now())
    if started and os.access(file.resolve().parent, os.W_OK):
        protect_receivers(file, state, call.reporting)
    call.show(
        {
            "changed": bool(started) and any(plan.changes_anything for plan in plans.values()),
            "hosts": [
                {
                    "host": name,
                    "files": [*plan.files],
                    "admitted_to": [*plan.admit],
                    "output": [*started[name].output] if started else [],
                }
                for name, plan in plans.items()
            ],
        },
        lambda: _text(chosen, plans, started),
    )
    return ExitStatus.WARNINGS if any(result.has_warnings for result in started.values()) else ExitStatus.OK


def _read_kit(file: Path) -> SigningKey:
    """The root key in a kit of `config init`."""
    text = _read_with_sudo(file)
    return read_kit_file(file).keys.root if text is None else read_signing_key(text, str(file))


def _referenced_receivers(settings: Sequence[str]) -> dict[str, str]:
    """Read the files that `alert` refers to. If this machine does not have such a file, each host must have its own."""
    values = referenced_values(settings)
    for file in filter(None, map(referenced_file, settings)):
        text = _read_with_sudo(file)
        if text is not None:
            values[str(file)] = text.strip()
    return values


def _with_saved_credentials(cluster: Cluster, environment: Mapping[str, str]) -> Mapping[str, str]:
    """`environment`, completed by what `config init` and `config add` have saved on this machine."""
    file = VariablesFile(host_root(environment), cluster.name).path
    text = _read_with_sudo(file)
    if text is None:
        return with_saved_variables(environment, [file])
    return merge_variables(environment, systemd_syntax.variables(text.encode()))


def _read_with_sudo(file: Path) -> str | None:
    """The text of a file of root, because `config init` runs with sudo, and this command without. None for any other file."""
    if not os.path.exists(file) or os.access(file, os.R_OK):
        return None
    read = run_command(["sudo", "cat", "--", str(file)], variables=("SUDO_ASKPASS",), timeout=None)
    return read.stdout if read.returncode == 0 else None


def _warn_of_single_member(plans: Mapping[str, HostPlan], call: Call) -> None:
    urls = (url for plan in plans.values() for url in plan.endpoints)
    addresses = {urlsplit(f"//{url.rpartition('://')[2]}").hostname or "localhost" for url in urls}
    if len(addresses) == 1 and not is_loopback(address := addresses.pop()):
        call.reporting.warn(
            f"all hosts read etcd at {address}, so the backups stop if that address fails; list every member in `endpoints`"
        )


def _text(cluster: Cluster, plans: Mapping[str, HostPlan], started: Mapping[str, Started]) -> str:
    lines = []
    for name, plan in plans.items():
        lines.append(f"{name}:" if plan.changes_anything else f"{name}: is up to date")
        if plan.certificate not in (None, cluster.cert):
            lines.append(f"  uses its own certificate {plan.certificate}")
        if plan.admit:
            lines.append(f"  {'admitted' if started else 'would be admitted'} to {', '.join(plan.admit)}")
        lines += [f"  {'wrote' if started else 'would write'} {file}" for file in plan.files]
        if started:
            lines += [textwrap.indent(line, "  ") for line in started[name].output]
    return "\n".join(
        (*lines, "", "From now on, these hosts take turns with the backups." if started else "Nothing was changed.")
    )
