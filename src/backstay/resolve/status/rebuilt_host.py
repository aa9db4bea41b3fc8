"""A machine that `recover` has rebuilt has backstay.toml, but makes no backup until it has signing keys and a timer."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.agent.problems import Problem
from backstay.backups.deploy.deployment import deployment_name
from backstay.backups.deploy.systemd_install import UNITS
from backstay.config.model import Cluster, Form
from backstay.resolve.repositories import Access


def unstarted_backups(cluster: Cluster, access: Access, newest: datetime | None, interval: timedelta) -> list[Problem]:
    """The problem of a rebuilt machine whose backups are not set up yet.

    Cron or another host may make them instead. So it also ends if the `newest` backup is a whole `interval` after the recovery.
    """
    rebuilt = _time_of_rebuild(access)
    if rebuilt is None or (newest is not None and newest > rebuilt + interval):
        return []
    repositories = [entry for entry in cluster.repositories if entry.form is Form.REPOSITORY]
    has_keys = len(list(access.state_directory.glob("*/signing.key"))) >= len(repositories)
    if has_keys and (access.root / UNITS / f"{deployment_name(cluster.name)}.timer").exists():
        return []
    from backstay.resolve.recovery.backup_setup import setup_commands

    *admit, deploy = setup_commands(cluster, access)
    lacking, commands = ("timer", [deploy]) if has_keys else ("signing key", [*admit, deploy])
    evidence = f"this machine was rebuilt on {rebuilt:%Y-%m-%d}, and makes no backups, because it has no {lacking}"
    remedy = "run " + ", then ".join(f"`{command}`" for command in commands)
    return [Problem(code=errors.RECOVERY_UNFINISHED.code, evidence=evidence, remedy=remedy)]


def _time_of_rebuild(access: Access) -> datetime | None:
    directory = access.root / "var/lib/backstay/recover"
    if not os.path.isdir(directory):  # most hosts, which then need not load the recovery
        return None
    from backstay.recover import journal_lines
    from backstay.recover.states import NEW_HOST_STEP, State, state_of

    with suppress(OSError, errors.FormatInvalid):  # only root reads journals, and `doctor` reports a damaged one
        for path in journal_lines.paths(directory, newest_first=True):
            lines = journal_lines.read(path)
            if state_of(lines) is State.FINISHED and any(line.get("step") == NEW_HOST_STEP for line in lines):
                return datetime.fromisoformat(lines[0]["at"])
    return None
