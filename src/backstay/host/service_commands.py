"""Commands that start, stop and show a service, for the service manager that its host uses. Doctor and recover suggest them.

systemd        sudo systemctl start k3s
OpenRC         sudo rc-service k3s start      Alpine, Gentoo
init scripts   sudo service k3s start         old hosts without systemd, and containers
"""

from enum import Enum
from pathlib import Path

from backstay.errors.suggest import READ_ONLY, ROUTINE, Command, suggest
from backstay.runtime import file_status


class ServiceManager(Enum):
    """The service managers. Each value is the name of its control program."""

    SYSTEMD = "systemctl"
    OPENRC = "rc-service"
    INIT_SCRIPTS = "service"


_DIRECTORIES = ("sbin", "usr/sbin", "bin", "usr/bin")


def manager_of(root: Path) -> ServiceManager:
    """The service manager of the host below `root`. A host may have `systemctl` and not run systemd."""
    if file_status.is_dir(root / "run/systemd/system"):
        return ServiceManager.SYSTEMD
    for manager in (ServiceManager.OPENRC, ServiceManager.INIT_SCRIPTS):
        if any(file_status.exists(root / directory / manager.value) for directory in _DIRECTORIES):
            return manager
    return ServiceManager.SYSTEMD


def control(manager: ServiceManager, action: str, service: str, *, waits: bool = True) -> Command:
    """The command that starts, stops or restarts a service; `action` is `start`, `stop` or `restart`.

    Set `waits` to False if the service cannot become ready yet. systemctl would wait until the start timeout, and then fail.
    """
    if manager is ServiceManager.SYSTEMD:
        return suggest(ROUTINE, "sudo systemctl {} {}{}", action, Command("" if waits else "--no-block "), service)
    if manager is ServiceManager.OPENRC:
        return suggest(ROUTINE, "sudo rc-service {} {}", _name(service), action)
    return suggest(ROUTINE, "sudo service {} {}", _name(service), action)


def restart_changed(manager: ServiceManager, service: str, *, waits: bool = True) -> Command:
    """The command that restarts a service after a change of its unit file. `waits` is as in `control`."""
    if manager is not ServiceManager.SYSTEMD:
        return control(manager, "restart", service)
    return suggest(
        ROUTINE,
        "sudo systemctl daemon-reload && sudo systemctl restart {}{}",
        Command("" if waits else "--no-block "),
        service,
    )


def show_log(manager: ServiceManager, service: str) -> Command:
    """The command that shows the newest lines in the log of a service."""
    if manager is ServiceManager.SYSTEMD:
        return suggest(READ_ONLY, "sudo journalctl --no-pager -n 50 -u {}", _name(service))
    return suggest(READ_ONLY, "sudo tail -n 50 {}", Path(f"/var/log/{_name(service)}.log"))


def _name(service: str) -> str:
    return service.removesuffix(".service")
