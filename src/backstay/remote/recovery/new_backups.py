"""Takes backups after a multi-host recovery and configures new machines with the cluster's previous backup settings."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.crypto.recovery_kit import kits_in
from backstay.errors.suggest import OWN, advice, suggest
from backstay.jobs.deploy.fleet_keys import FleetKeys
from backstay.remote.deployment import read_setup
from backstay.remote.hosts import Hosts
from backstay.remote.recovery import steps
from backstay.remote.recovery.request import Request
from backstay.remote.rollout import Rollout


def back_up_hosts(hosts: Hosts, names: Sequence[str], request: Request) -> tuple[list[str], list[str]]:
    """Take a backup on each of the named hosts. Returns the new backups and a note for each failure."""
    backups = list[str]()
    notes = list[str]()
    for name in names:
        backup = hosts[name].call(steps.back_up, request.public)
        backups += backup.saved
        notes += [
            advice("{}: the post-recovery backup failed; run `sudo backstay run --now` on that host: {}", name, why)
            for why in backup.problems
        ]
    return backups, notes


def start_new_backups(
    hosts: Hosts, new: Sequence[str], identities: Sequence[str], variables: Mapping[str, str], now: datetime
) -> str:
    """Configure backups on the `new` hosts, using the recovery kits in `identities`, and return a message that
    describes the result.

    The cluster itself is working, so errors are reported in that message instead of being raised. The new hosts receive
    the storage credentials of a surviving host, with `variables` as a fallback.
    """
    names = ", ".join(new)
    command = suggest(OWN, "backstay deploy systemd {} --start --root-key KIT", hosts.option)
    try:
        survivors_first = sorted(hosts.connected, key=lambda name: name in new)
        setup = next(filter(None, (hosts[name].call(read_setup) for name in survivors_first)), None)
        if setup is None:
            return f"backups are not configured on {names}. On the machine that has backstay.toml, run `{command}`"
        rollout = Rollout(
            hosts={name: hosts[name] for name in new},
            setup=replace(setup, variables=setup.variables or variables),
            keys=FleetKeys(kits=[kit for text in identities for kit in kits_in(text)]),
            is_recovered=True,
        )
        plan = rollout.plan()
        rollout.test(plan)
        started = rollout.deploy(plan, now).values()
    except errors.BackstayError as problem:
        return (
            f"backups are not running yet on {names}: {problem}. On the machine that has backstay.toml, run `{command}`"
        )
    warnings = (
        advice(", with warnings (see `backstay status`)") if any(result.has_warnings for result in started) else ""
    )
    return f"backups have resumed on {names}{warnings}. Revoke the keys of the lost hosts with `backstay revoke`"
