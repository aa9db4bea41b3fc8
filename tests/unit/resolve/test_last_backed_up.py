"""`recover` works on the etcd that was last backed up, or asks."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay import errors
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import Process
from backstay.host.discovery.manual_start import ManualStart
from backstay.host.last_backed_up import last_backed_up
from backstay.host.manual import ManualEtcd, ManualHost
from backstay.resolve import manual_etcd
from backstay.resolve.repositories import Access
from backstay.runtime import machine

URL = "http://127.0.0.1:23790"
ADDRESS = (f"--listen-client-urls={URL}", f"--advertise-client-urls={URL}")


class Machine:
    """Its processes are lists, because only root can hide one from another process of the same user."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root, self.file = root, root / "backstay.toml"
        self.file.write_text(
            f'[repositories.near]\nlocation = "{root}/near"\n'
            f'[clusters.etcd]\nendpoints = ["{URL}"]\ntier = "production"\nrepositories = ["near"]\n'
        )
        self.environment = {"BACKSTAY_HOST_ROOT": str(root), "BACKSTAY_CONFIG": str(self.file)}
        self.visible: list[ManualEtcd] = []
        self.hidden: list[Process] = []
        monkeypatch.setattr(machine, "state_directory", lambda _: root / "state")
        monkeypatch.setattr("backstay.host.manual.running_etcds", lambda _: self.visible)
        monkeypatch.setattr(manual_etcd, "hidden_etcds", lambda _: self.hidden)
        monkeypatch.setattr(os, "geteuid", lambda: 0)

    def database(self, name: str) -> Path:
        path = self.root / name / "member/snap/db"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        return path

    @contextmanager
    def running(self, name: str, *, is_hidden: bool = False, has_flag: bool = True) -> Iterator[None]:
        words = ("etcd", *ADDRESS, *([f"--data-dir={self.root / name}"] if has_flag else []))
        if is_hidden:
            self.hidden = [Process(pid=7, name="etcd", arguments=words, uid=0)]
        else:
            start = ManualStart(words, {}, "/")
            self.visible = [ManualEtcd(start.describe(7), start)]
        with self.database(name).open() as database:
            fcntl.flock(database, fcntl.LOCK_EX)
            yield
        self.visible, self.hidden = [], []

    def back_up(self, name: str, **how: bool) -> None:
        with self.running(name, **how):
            manual_etcd.remember_start(ConnectionOptions.of([URL]), self.environment, str(self.file))

    def install_unit(self) -> Path:
        unit = self.root / "etc/systemd/system/etcd.service"
        unit.parent.mkdir(parents=True)
        unit.write_text(f"[Service]\nExecStart=/usr/bin/etcd --data-dir=/package {' '.join(ADDRESS)}\n")
        os.utime(self.database("package"), (1, 1))
        return self.root / "package/member/snap/db"

    def chosen(self, **how: bool) -> str:
        host = manual_etcd.host_for(Access.from_arguments((), self.environment), saves=True, **how)
        return host.etcd.data_dir.name if isinstance(host, ManualHost) else "the installation"


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    return Machine(tmp_path.resolve(), monkeypatch)


def test_a_timer_that_may_not_read_the_process_keeps_the_known_start(host: Machine) -> None:
    host.back_up("small")
    host.back_up("small", is_hidden=True, has_flag=False)
    assert host.chosen() == "small"


@pytest.mark.parametrize("has_flag", [True, False])
@pytest.mark.parametrize("is_package", [True, False])
def test_an_older_directory_is_not_taken_for_the_one_in_use(host: Machine, has_flag: bool, is_package: bool) -> None:
    host.install_unit() if is_package else host.back_up("small")
    host.back_up("large", is_hidden=True, has_flag=has_flag)
    with pytest.raises(errors.InstallationUnclear, match="large" if has_flag else "unknown directory"):
        host.chosen()
    with host.running("large"):
        assert host.chosen() == "large"
    assert host.chosen() == "large"


def test_the_stopped_unit_of_a_package_does_not_hide_the_etcd_in_use(host: Machine) -> None:
    host.install_unit()
    host.back_up("app")
    assert host.chosen() == "app"


def test_a_unit_that_has_run_since_is_a_question_until_it_is_backed_up(host: Machine) -> None:
    database = host.install_unit()
    host.back_up("app")
    since = last_backed_up(host.root / "state", str(host.file), [URL]).since
    os.utime(database, (since + 1, since + 1))
    with pytest.raises(errors.InstallationUnclear, match="not from the etcd that is installed"):
        host.chosen()
    assert host.chosen(only_examines=True) == "the installation"
    host.back_up("package", is_hidden=True)
    assert host.chosen() == "the installation"


def test_a_control_plane_is_never_passed_over(host: Machine) -> None:
    host.install_unit()
    (host.root / "etc/systemd/system/kube-apiserver.service").write_text(
        f"[Service]\nExecStart=/usr/bin/kube-apiserver --etcd-servers={URL}\n"
    )
    host.back_up("experiment")
    with pytest.raises(errors.InstallationUnclear):
        host.chosen()
