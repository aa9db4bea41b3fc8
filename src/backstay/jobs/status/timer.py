"""Detects whether this host's systemd timer has been removed, or runs less often than a newly deployed timer would."""

import os
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.backups.deploy.deployment import deployment_name
from backstay.config.model import Cluster
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, advice, suggest
from backstay.findings.backups import TIMER_REMOVED, TIMER_SLOW
from backstay.resolve.repositories import Access
lazy from backstay.backups.deploy.systemd_install import UNITS
lazy from backstay.jobs.deploy.deployments import deployment_from

_PERIOD = re.compile(r"^OnCalendar=(?:\*-\*-\* \*:(?:0/(\d+)|\*):00(?: UTC)?|(hourly))$", re.MULTILINE)


def has_timer(cluster: Cluster, access: Access) -> bool:
    """Check whether this host has a systemd timer for `cluster`. This does not require root."""
    return any(map(os.path.lexists, _timers(cluster, access)))


def timer_period(cluster: Cluster, access: Access, *, is_maintainer: bool) -> timedelta | None:
    """Return the interval of this host's systemd timer, or None if there is no timer or its interval is unknown."""
    own, packaged = _timers(cluster, access)
    if is_maintainer:
        minutes = _minutes_of(own.with_stem(f"{own.stem}-maintain"))
    elif os.path.lexists(packaged):
        drop_ins = (own.with_name(f"{name}.d") for name in (packaged.name, "backstay@.timer"))
        minutes = None if any(map(os.path.exists, drop_ins)) else _minutes_of(packaged)
    else:
        minutes = _minutes_of(own)
    return None if minutes is None else timedelta(minutes=minutes)


def _timers(cluster: Cluster, access: Access) -> tuple[Path, Path]:
    """Return the path of the timer that `deploy systemd` writes, and of the symlink that enables the packaged timer."""
    units = access.root / UNITS
    return (
        units / f"{deployment_name(cluster.name)}.timer",
        units / f"timers.target.wants/backstay@{cluster.name}.timer",
    )


def timer_note(cluster: Cluster, access: Access, newest: datetime | None, interval: timedelta) -> Finding | None:
    """Return a finding if the backup timer has been removed or runs too infrequently.

    The removal is not reported if the newest backup was taken more than one `interval` after it, because cron or
    another host may have taken over.
    """
    own, packaged = _timers(cluster, access)
    if os.path.lexists(packaged):
        return None
    if os.path.exists(own):
        return _slowness(own, cluster, access)
    traces = (StateDirectory(access.state_directory).removed_units / timer.name for timer in (own, packaged))
    times = [datetime.fromtimestamp(trace.stat().st_mtime, UTC) for trace in traces if os.path.exists(trace)]
    if not times or (newest is not None and newest > max(times) + interval):
        return None
    remedy = advice("to reinstall it, {}", _deploy_again(cluster, access))
    return TIMER_REMOVED.at("this host", "its backup timer was removed", remedy=remedy)


def _slowness(timer: Path, cluster: Cluster, access: Access) -> Finding | None:
    installed = _minutes_of(timer)
    if installed is None or access.configuration is None:
        return None
    wanted = deployment_from(access.configuration, cluster).timer_minutes
    if installed <= wanted:
        return None
    evidence = f"runs every {installed} min instead of every {wanted} min"
    return TIMER_SLOW.at(timer.name, evidence, remedy=_deploy_again(cluster, access))


def _minutes_of(timer: Path) -> int | None:
    """Return a timer's interval in minutes, or None if the timer does not exist or the operator has customised its schedule."""
    with suppress(OSError, ValueError):
        if (found := _PERIOD.search(timer.read_text())) and not os.path.exists(f"{timer}.d"):
            return 60 if found[2] else int(found[1] or 1)
    return None


def _deploy_again(cluster: Cluster, access: Access) -> str:
    has_several = access.configuration is not None and len(access.configuration.clusters) > 1
    if has_several:
        return advice("run `{}`", suggest(OWN, "sudo backstay deploy systemd {} --start", cluster.name))
    return advice("run `sudo backstay deploy systemd --start`")
