"""Builds the commands that `doctor` and `recover` suggest for starting, stopping and inspecting a service.

The command depends on the host's service manager:

    systemd        sudo systemctl start k3s
    OpenRC         sudo rc-service k3s start      Alpine, Gentoo
    init scripts   sudo service k3s start         old hosts without systemd, and containers
"""

from enum import Enum
from pathlib import Path

from backstay.errors.suggest import READ_ONLY, ROUTINE, Command, suggest
from backstay.runtime import file_status


class ServiceManager(Enum):
    """A service manager. Each value is the name of its command-line tool."""

    SYSTEMD = "systemctl"
    OPENRC = "rc-service"
    INIT_SCRIPTS = "service"


_DIRECTORIES = ("sbin", "usr/sbin", "bin", "usr/bin")


def manager_of(root: Path) -> ServiceManager:
    """Detect the service manager of the host whose file system is at `root`, defaulting to systemd. The presence of
    `systemctl` is ignored, because a host may have it installed without running systemd.
    """
    if file_status.is_dir(root / "run/systemd/system"):
        return ServiceManager.SYSTEMD
    for manager in (ServiceManager.OPENRC, ServiceManager.INIT_SCRIPTS):
        if any(file_status.exists(root / directory / manager.value) for directory in _DIRECTORIES):
            return manager
    return ServiceManager.SYSTEMD


def control(manager: ServiceManager, action: str, service: str, *, waits: bool = True) -> Command:
    """Return the command that starts, stops or restarts a service. `action` is `start`, `stop` or `restart`.

    Set `waits` to False if the service cannot become ready yet, because systemctl would otherwise block until the start
    timeout and then fail.
    """
    if manager is ServiceManager.SYSTEMD:
        return suggest(ROUTINE, "sudo systemctl {} {}{}", action, Command("" if waits else "--no-block "), service)
    if manager is ServiceManager.OPENRC:
        return suggest(ROUTINE, "sudo rc-service {} {}", _name(service), action)
    return suggest(ROUTINE, "sudo service {} {}", _name(service), action)


def restart_changed(manager: ServiceManager, service: str, *, waits: bool = True) -> Command:
    """Return the command that restarts a service after its unit file has changed. If `waits` is False, systemctl does
    not wait for the service to become ready.
    """
    if manager is not ServiceManager.SYSTEMD:
        return control(manager, "restart", service)
    return suggest(
        ROUTINE,
        "sudo systemctl daemon-reload && sudo systemctl restart {}{}",
        Command("" if waits else "--no-block "),
        service,
    )


def show_log(manager: ServiceManager, service: str) -> Command:
    """Return the command that shows the most recent log lines of a service."""
    if manager is ServiceManager.SYSTEMD:
        return suggest(READ_ONLY, "sudo journalctl --no-pager -n 50 -u {}", _name(service))
    return suggest(READ_ONLY, "sudo tail -n 50 {}", Path(f"/var/log/{_name(service)}.log"))


def _name(service: str) -> str:
    return service.removesuffix(".service")
