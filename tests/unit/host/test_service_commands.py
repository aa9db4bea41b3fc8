"""A suggested command starts a service as this host does it."""

from pathlib import Path

import pytest

from backstay.host.service_commands import ServiceManager, control, manager_of, restart_changed, show_log


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (("run/systemd/system", "usr/bin/systemctl", "usr/sbin/service"), ServiceManager.SYSTEMD),
        (("sbin/rc-service",), ServiceManager.OPENRC),
        (("usr/sbin/service",), ServiceManager.INIT_SCRIPTS),
        (("usr/bin/systemctl", "usr/sbin/service"), ServiceManager.INIT_SCRIPTS),
        ((), ServiceManager.SYSTEMD),
    ],
    ids=["systemd", "Alpine", "init scripts", "systemctl without systemd", "unknown"],
)
def test_the_manager_is_the_one_that_runs(files: tuple[str, ...], expected: ServiceManager, tmp_path: Path) -> None:
    for each in files:
        (tmp_path / each).mkdir(parents=True)
    assert manager_of(tmp_path) is expected


def test_each_manager_has_its_own_words() -> None:
    systemd, openrc, scripts = ServiceManager
    assert control(systemd, "start", "k3s.service") == "sudo systemctl start k3s.service"
    assert control(openrc, "start", "k3s.service") == "sudo rc-service k3s start"
    assert control(scripts, "stop", "etcd") == "sudo service etcd stop"
    assert restart_changed(systemd, "etcd") == "sudo systemctl daemon-reload && sudo systemctl restart etcd"
    assert restart_changed(scripts, "etcd") == "sudo service etcd restart"
    assert show_log(openrc, "k3s.service") == "sudo tail -n 50 /var/log/k3s.log"
