"""The `backstay deploy systemd --start` command, which deploys scheduled backups for one or more clusters and prints
the plans or results.
"""

import os
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.backups.create.init import new_recipient
from backstay.backups.deploy.systemd_install import enabled_units
from backstay.cli.commands.init import labelled_recipients
from backstay.cli.context import Call
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.config.parser import load
from backstay.crypto.recovery_kit import RecoveryKit, read_kit
from backstay.errors import ExitStatus
from backstay.errors.suggest import advice
from backstay.host.commands import run_command
from backstay.https.loopback import is_loopback
from backstay.jobs.deploy.fleet_keys import FleetKeys
from backstay.jobs.setup.kit_locations import add_to_kit
from backstay.remote.deployment import HostPlan, Started
from backstay.remote.rollout import Plan, Rollout
from backstay.resolve.kits import KitFile, kit_files_in, read_kit_file
from backstay.resolve.repositories import Access, full_location
from backstay.resolve.secret_directory import secret_directories
from backstay.telemetry import Progress
from backstay.text.plural import enumerated


class GivenKeys:
    """The keys passed with --root-key and --recipient. They are read only once because a recovery kit may be supplied
    through a pipe.
    """

    def __init__(self, kit_files: Sequence[Path], recipients: tuple[str, ...]) -> None:
        self.kits: list[KitFile] = [read_kit_file(file) for file in kit_files]
        self._recipients = [new_recipient(label, public) for label, public in labelled_recipients(recipients)]

    def with_kits_beside(self, file: Path, environment: Mapping[str, str]) -> FleetKeys:
        """Return the keys from the command line together with the recovery kits that `config init` saved for the
        configuration `file`.
        """
        configuration = load(file)
        access = Access.from_arguments((), environment).of(configuration)
        beside = kit_files_in(secret_directories(file, access.state_directory), configuration.repositories)
        return FleetKeys(
            kits=[*(kit.keys for kit in self.kits), *_readable_kits(beside)],
            founder=self.kits[0].keys if self.kits else None,
            served=self.kits[0].locations if self.kits else (),
            recipients=self._recipients,
            access=access,
        )


@dataclass(frozen=True, slots=True)
class _Result:
    plan: Plan
    started: Mapping[str, Started] = field(default_factory=dict)


def converge(
    call: Call, rollouts: Sequence[Rollout], keys: GivenKeys, progress: Progress, *, is_directory: bool
) -> ExitStatus:
    """Plan, test and apply the rollouts, and return the exit status. A dry run only prints the plans.

    All rollouts are planned and tested before the first one is applied. Errors raised by `Rollout` are propagated.
    """
    try:
        plans = [rollout.plan() for rollout in rollouts]
        for plan in plans:
            _warn(plan, call)
        results = [_Result(plan) for plan in plans] if call.dry_run else _apply(call, rollouts, plans, keys)
    finally:
        progress.finish()
    data: list[Plain] = [_as_data(result) for result in results]
    call.show(data if is_directory else data[0], lambda: _text(results, call, is_directory=is_directory))
    if not any(started.has_warnings for result in results for started in result.started.values()):
        return ExitStatus.OK
    call.reporting.warn(
        advice(
            "a backup was taken, but it produced a warning or was not stored in every repository; run `backstay "
            "status` for details"
        )
    )
    return ExitStatus.WARNINGS


def read_with_sudo(file: Path) -> str | None:
    """Read a file with sudo if the current user cannot read it directly. Files created by `sudo backstay config init`
    require this.

    Return None if the file is missing, if it is readable without sudo, or if sudo fails.
    """
    if not os.path.exists(file) or os.access(file, os.R_OK):
        return None
    read = run_command(["sudo", "cat", "--", str(file)], variables=("SUDO_ASKPASS",), timeout=None)
    return read.stdout if read.returncode == 0 else None


def _readable_kits(files: Sequence[Path]) -> Iterator[RecoveryKit]:
    for file in filter(os.path.exists, files):
        with suppress(errors.SigningKeyInvalid):  # Most deployments do not need a recovery kit.
            text = read_with_sudo(file)
            yield read_kit_file(file).keys if text is None else read_kit(text, str(file))


def _apply(call: Call, rollouts: Sequence[Rollout], plans: Sequence[Plan], keys: GivenKeys) -> list[_Result]:
    for rollout, plan in zip(rollouts, plans, strict=True):
        rollout.test(plan)
    results = []
    created: set[str] = set()
    for rollout, earlier in zip(rollouts, plans, strict=True):
        places = earlier.setup.parsed()[1].places
        is_outdated = any(places[name] in created for name in earlier.create)  # clusters may share a repository
        plan = rollout.plan() if is_outdated else earlier
        for name in plan.create:
            rollout.create(plan, name, call.now())
            created.add(places[name])
            access = rollout.keys.access or Access.from_arguments((), call.environment)
            add_to_kit(keys.kits[0], full_location(places[name], access), call.reporting)
        results.append(_Result(plan, rollout.deploy(plan, call.now())))
    return results


def _warn(plan: Plan, call: Call) -> None:
    is_remote = plan.setup.in_place is None
    for name, host in plan.hosts.items():
        for warning in host.warnings:
            call.reporting.warn(f"{name}: {warning}" if is_remote else warning)
    urls = (url for host in plan.hosts.values() for url in host.endpoints)
    addresses = {urlsplit(f"//{url.rpartition('://')[2]}").hostname or "localhost" for url in urls}
    if is_remote and len(addresses) == 1 and not is_loopback(address := addresses.pop()):
        call.reporting.warn(
            f"all hosts connect to etcd at {address}, so backups will stop if that endpoint fails; list every member "
            "in `endpoints`"
        )


def _as_data(result: _Result) -> dict[str, Plain]:
    plan = result.plan
    hosts: list[Plain] = [
        {
            "host": name,
            "files": [*host.files],
            "diffs": {file: diff for file, diff in host.files.items() if diff},
            "saved_variables": [*host.saved_variables],
            "removed_variables": [*host.removed_variables],
            "admitted_to": [*host.admit],
            "started": [*host.stopped_units],
            "output": [*result.started[name].output] if result.started else [],
        }
        for name, host in plan.hosts.items()
    ]
    data: dict[str, Plain] = {
        "cluster": plan.setup.cluster,
        "changed": bool(result.started) and plan.changes_anything,
        "differs": plan.changes_anything,
        "created": [{"name": name, "recipients": [one.label for one in plan.create[name]]} for name in plan.create],
        "hosts": hosts,
    }
    if (in_place := plan.setup.in_place) is not None:
        data["directory"] = str(in_place.unit_directory)
        data["units"] = [*in_place.units]
        data["enabled"] = [*enabled_units(in_place.units)]
        data["output"] = [line for started in result.started.values() for line in started.output]
    return data


def _text(results: Sequence[_Result], call: Call, *, is_directory: bool) -> str:
    parts = []
    for result in results:
        text = "\n".join(_cluster_lines(result, shows_output=call.reporting.shows_rows)).strip()
        parts.append(f"{result.plan.setup.cluster}:\n{textwrap.indent(text, '  ')}" if is_directory else text)
    if call.dry_run or not any(result.plan.changes_anything for result in results):
        return "\n\n".join([*parts, "No changes were made."])
    in_place = [setup for result in results if (setup := result.plan.setup.in_place) is not None]
    if not in_place:
        return "\n\n".join([*parts, "These hosts will now take backups in turn."])
    enabled = ", ".join(unit for setup in in_place for unit in enabled_units(setup.units))
    separator = "\n\n" if any("\n" in part for part in parts) else "\n"
    return wrapped_lines(separator.join([*filter(None, parts), f"Backups are now scheduled by systemd: {enabled}"]))


def _cluster_lines(result: _Result, *, shows_output: bool) -> list[str]:
    plan = result.plan
    is_done = bool(result.started)
    _, cluster = plan.setup.parsed()
    lines = [
        f"{'Created' if is_done else 'Would create'} the repository {name}, readable by "
        f"{enumerated(recipient.label for recipient in recipients)}"
        for name, recipients in plan.create.items()
    ]
    for name, host in plan.hosts.items():
        started = result.started.get(name, Started(has_run=False))
        if plan.setup.in_place is not None and is_done and host.changes_anything:
            lines += [f"Admitted this host to {', '.join(host.admit)}"] if host.admit else []
            lines += started.output if shows_output or started.has_warnings else ["The service has taken a backup."]
            continue
        lines.append(f"{name}:" if host.changes_anything else f"{name}: up to date")
        if host.certificate not in (None, cluster.cert):
            lines.append(f"  uses the host-specific certificate {host.certificate}")
        lines += [textwrap.indent(line, "  ") for line in (*_changes(host, is_done=is_done), *started.output)]
    return lines


def _changes(host: HostPlan, *, is_done: bool) -> list[str]:
    def line(done: str, planned: str, names: Sequence[str]) -> list[str]:
        return [f"{done if is_done else planned} {', '.join(names)}"] if names else []

    lines = line("admitted to", "would be admitted to", host.admit)
    for file, diff in host.files.items():
        lines += line("wrote", "would write", [file])
        if diff and not is_done:
            lines.append(textwrap.indent(diff, "  "))
    for variable in host.saved_variables:
        lines += line("saved", "would save", [variable])
    for variable in host.removed_variables:
        lines += line("removed", "would remove", [variable])
    return lines + line("started", "would start", host.stopped_units)
