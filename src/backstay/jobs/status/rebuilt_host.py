"""A machine that `recover` has rebuilt has backstay.toml, but makes no backup until it has signing keys and a timer."""

import os
from contextlib import suppress
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.agent.problems import Problem
from backstay.backups.deploy.deployment import deployment_name
from backstay.backups.deploy.systemd_install import UNITS
from backstay.config.model import Cluster
from backstay.errors.suggest import in_a_row
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
lazy from backstay.jobs.recovery.backup_setup import has_all_keys, lacks_all_keys, mount_first, setup_commands
lazy from backstay.recover import journal_lines
lazy from backstay.recover.states import NEW_HOST_STEP, State, state_of

_JOURNALS = "var/lib/backstay/recover"


def unstarted_backups(cluster: Cluster, access: Access, newest: datetime | None, interval: timedelta) -> list[Problem]:
    """The problem of a rebuilt machine whose backups are not set up yet.

    Cron or another host may make them instead. So it also ends if the `newest` backup is a whole `interval` after the recovery.
    """
    if not os.path.isdir(access.root / _JOURNALS):  # most hosts, which then need not load the recovery
        return []
    rebuilt = _time_of_rebuild(access, is_by_hand=lacks_all_keys(cluster, access))
    if rebuilt is None or (newest is not None and newest > rebuilt + interval):
        return []
    has_keys = has_all_keys(cluster, access)
    if has_keys and file_status.exists(access.root / UNITS / f"{deployment_name(cluster.name)}.timer"):
        return []
    *admit, deploy = setup_commands(cluster, access)
    lacking, commands = ("timer", [deploy]) if has_keys else ("signing key", [*admit, deploy])
    evidence = f"this machine was rebuilt on {rebuilt:%Y-%m-%d}, and makes no backups, because it has no {lacking}"
    remedy = ". Then ".join(filter(None, (mount_first(cluster), f"run `{in_a_row(commands)}`")))
    return [Problem(code=errors.RecoveryUnfinished.kind.code, evidence=evidence, remedy=remedy)]


def _time_of_rebuild(access: Access, *, is_by_hand: bool) -> datetime | None:
    """The time of the recovery that has installed this machine's files. If a person has done that, any recovery counts."""
    with suppress(OSError, errors.FormatInvalid):  # only root reads journals, and `doctor` reports a damaged one
        for path in journal_lines.paths(access.root / _JOURNALS, newest_first=True):
            lines = journal_lines.read(path)
            is_rebuild = is_by_hand or any(line.get("step") == NEW_HOST_STEP for line in lines)
            if is_rebuild and state_of(lines) is State.FINISHED:
                return datetime.fromisoformat(lines[0]["at"])
    return None
