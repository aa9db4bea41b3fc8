"""Stops, holds and starts systemd units. recover uses it; repeating a call has no further effect.

A stopped unit starts again when the host boots. The etcd of a host that stands by must not start then, because another host may
have founded the cluster again in the meantime. So a drop-in holds the unit until backstay starts it.
"""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.durable import Disk, rewrite
from backstay.host import Host, UnitState
from backstay.host.control_plane import Component
from backstay.host.discovery import HostFiles, systemd_unit
from backstay.host.interface import UnitControl

HELD = "held-by-backstay.conf"
_HOLDS = """\
# Written by `backstay recover --stand-by`: this etcd must not start before its host founds or joins the recovered cluster.
# `backstay recover` removes this file; `backstay recover --rollback` starts etcd as it was.
[Unit]
AssertPathExists=!/
"""


def stop_unit(host: Host, component: Component) -> None:
    """Stop the unit of `component` and wait. A failed unit is stopped too: systemd may be about to start it again."""
    manager = _units(host, component)
    if manager.state(component.place) is not UnitState.INACTIVE:
        manager.stop(component.place)


def hold_unit(host: Host, component: Component, disk: Disk) -> None:
    """Keep the unit of `component` from starting, whether the host boots or a person starts it."""
    manager, drop_in = _units(host, component), _drop_in(host, component)
    if not drop_in.exists():
        rewrite(disk, drop_in, _HOLDS.encode())
    manager.reload()


def release_unit(host: Host, component: Component) -> None:
    """Let the unit of `component` start again."""
    drop_in = _drop_in(host, component)
    if drop_in.exists():
        drop_in.unlink()
        _units(host, component).reload()


def start_unit(host: Host, component: Component) -> None:
    """Start the unit of `component` and wait until systemd reports success."""
    release_unit(host, component)
    manager = _units(host, component)
    if manager.state(component.place) is not UnitState.ACTIVE:
        manager.start(component.place)


def _drop_in(host: Host, component: Component) -> Path:
    return HostFiles(host.root).path(f"{systemd_unit.DIRECTORIES[0]}/{component.place}.d/{HELD}")


def _units(host: Host, component: Component) -> UnitControl:
    if host.units is None:
        raise errors.HOST_REFUSED.error(
            f"cannot start or stop {component}",
            why="systemd does not run on this host",
            next_step="run the command on the host itself, not in a container",
        )
    return host.units
