"""The scripts of the packages, run by a real shell in the order of dpkg: an upgrade pauses the timers, and only those that ran."""

import os
import subprocess
from pathlib import Path

import pytest

from tools.release.scripts import DEB_SCRIPTS, RPM_SCRIPTS

SYSTEMCTL = """\
#!/bin/sh
# A file in `active` is a timer that runs. A job ends when somebody has seen it.
cd "$DPKG_ROOT"
case "$1" in
    list-units) for timer in active/*; do [ ! -e "$timer" ] || echo "${timer#*/} loaded active waiting Backups"; done ;;
    list-jobs) if [ -e job ]; then rm job; echo "7 backstay-etcd.service start running"; fi ;;
    stop) rm "active/$2" ;;
    start) touch "active/$2" ;;
esac
"""
TIMERS = ["backstay-etcd.timer", "backstay@shop.timer"]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for directory in ("run/systemd/system", "active", "bin"):
        (tmp_path / directory).mkdir(parents=True)
    for name, text in (("systemctl", SYSTEMCTL), ("sleep", "#!/bin/sh\n")):
        (tmp_path / "bin" / name).write_text(text)
        (tmp_path / "bin" / name).chmod(0o755)
    for timer in TIMERS:
        (tmp_path / "active" / timer).touch()
    return tmp_path


def run(root: Path, script: str, argument: str) -> str:
    environment = {"DPKG_ROOT": str(root), "PATH": f"{root / 'bin'}:{os.defpath}"}
    command = ["sh", "-c", script, "script", argument]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


def active(root: Path) -> list[str]:
    return sorted(path.name for path in (root / "active").iterdir())


def of_rpm(section: str) -> str:
    return RPM_SCRIPTS.partition(f"%{section}\n")[2].partition("\n%")[0]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param((DEB_SCRIPTS["preinst"], "upgrade"), (DEB_SCRIPTS["postinst"], "configure"), id="deb"),
        pytest.param((DEB_SCRIPTS["preinst"], "upgrade"), (DEB_SCRIPTS["postrm"], "abort-upgrade"), id="deb fails"),
        pytest.param((of_rpm("pre"), "2"), (of_rpm("posttrans"), "1"), id="rpm"),
    ],
)
def test_an_upgrade_pauses_the_timers_and_waits_for_a_run(
    before: tuple[str, str], after: tuple[str, str], root: Path
) -> None:
    (root / "job").touch()
    assert "Waiting for a run" in run(root, *before)
    assert active(root) == []
    run(root, *before)  # somebody repeats an interrupted upgrade
    run(root, *after)
    assert active(root) == TIMERS


def test_a_timer_that_somebody_has_stopped_stays_stopped(root: Path) -> None:
    for _ in range(2):
        run(root, DEB_SCRIPTS["preinst"], "upgrade")
        run(root, DEB_SCRIPTS["postinst"], "configure")
        (root / "active" / TIMERS[0]).unlink(missing_ok=True)
    run(root, DEB_SCRIPTS["postinst"], "configure")
    assert active(root) == TIMERS[1:]


def test_a_host_without_systemd_is_left_alone(root: Path) -> None:
    (root / "run/systemd/system").rmdir()
    run(root, DEB_SCRIPTS["preinst"], "upgrade")
    assert active(root) == TIMERS


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param((DEB_SCRIPTS["preinst"], "install"), (DEB_SCRIPTS["postinst"], "configure"), id="deb"),
        pytest.param((of_rpm("pre"), "1"), (of_rpm("posttrans"), "1"), id="rpm"),
    ],
)
def test_an_installation_after_a_removal_starts_the_enabled_timers(
    before: tuple[str, str], after: tuple[str, str], root: Path
) -> None:
    enabled = root / "etc/systemd/system/timers.target.wants"
    enabled.mkdir(parents=True)
    (enabled / TIMERS[1]).symlink_to("/lib/systemd/system/backstay@.timer")
    (root / "active" / TIMERS[1]).unlink()
    run(root, *before)
    run(root, *after)
    assert active(root) == TIMERS
