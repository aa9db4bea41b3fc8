"""doctor's advice does no harm, in generated incidents on real etcd. `followed_advice` checks three properties:

* Without a fault there is no ERROR, and no next step that changes anything.
* Following NEXT loses no key, and ends within four steps: healthy with the keys of the best copy, or with a decision for a person.
* After `--undo`, every file is as before.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import backstay
from tests.support.harness.sampling import few
from tests.support.hosts.supervised_hosts import Host, Printed
from tests.support.incidents.followed_advice import DOCTOR, Administrator
from tests.support.incidents.generated_incidents import Incident, closed_urls, generate, generate_with, staged
from tests.support.samples.released_program import ROOT, source_of

RESTORE_BESIDE = Incident("pod", 1, "3.5.35", "restore-beside")
SILENT_MEMBERS = Incident("pod", 3, "3.5.35", "new", ("35-other-token",), "client-port-refused")
EVERY_DAY = (
    RESTORE_BESIDE,
    SILENT_MEMBERS,
    Incident("unit", 1, "3.5.35", "save", ("07-unknown-cipher",), "log-unreadable"),
    Incident("pod", 1, "3.5.35", "drill", ("26-log-damaged",), "systemctl-fails"),
    Incident("container", 1, "3.5.35", "defragment", (), "client-port-refused"),
    Incident("pod", 3, "3.6.16", "join", ("24-database-damaged", "28-proxy"), "log-silent"),
    Incident("unit", 1, "3.5.35", "new", ("40-start-pending",)),
)
INCIDENTS = list(dict.fromkeys((*EVERY_DAY, *generate(500), *generate_with("40-start-pending", 8))))

_RELEASED_DOCTOR = """
import os, sys
from backstay.cli.main import run
from tests.support.faults.firewall import firewall

with firewall(sys.argv[1].split()):
    sys.exit(run(sys.argv[2:], dict(os.environ)))
"""
_DOCTOR_WITH_HANGING_MOUNT = """
import ctypes, os, pathlib, sys
from backstay.cli.app import run
from tests.support.hosts.supervised_hosts import with_systemd

unanswered = os.open("/dev/fuse", os.O_RDWR)
options = f"fd={unanswered},rootmode=40000,user_id=0,group_id=0"
assert ctypes.CDLL(None).mount(b"nas:/etcd", sys.argv[1].encode(), b"fuse", 0, options.encode()) == 0
with with_systemd(pathlib.Path(os.environ["BACKSTAY_HOST_ROOT"])):
    sys.exit(run(sys.argv[2:], dict(os.environ)))
"""


@pytest.mark.parametrize("incident", few(INCIDENTS, len(EVERY_DAY)), ids=str)
def test_following_the_advice_does_no_harm(incident: Incident, tmp_path: Path) -> None:
    with staged(incident, tmp_path) as site:
        Administrator(incident, site).follow()


@pytest.mark.parametrize(
    ("incident", "harm"),
    [(RESTORE_BESIDE, "a healthy cluster gets an ERROR"), (SILENT_MEMBERS, "give up the data of the other members")],
    ids=["restore-beside", "silent-members"],
)
def test_the_harmful_advice_of_an_earlier_release_is_found(incident: Incident, harm: str, tmp_path: Path) -> None:
    source = source_of("79c1ae57", tmp_path / "released")
    with staged(incident, tmp_path) as site:

        def released_doctor(host: Host) -> Printed:
            closed = " ".join(closed_urls(incident.probe, site))
            return _run(host, [sys.executable, "-c", _RELEASED_DOCTOR, closed, *DOCTOR], source)

        with pytest.raises(AssertionError, match=harm):
            Administrator(incident, site, released_doctor).follow()


@pytest.mark.parametrize("mount_point", ["/var/lib/backstay", "/var/lib/etcd"])
def test_doctor_answers_with_a_hanging_mount_a_silent_peer_and_a_stuck_systemctl(
    mount_point: str, tmp_path: Path
) -> None:
    """None of the three ever answers, so a probe without a deadline would keep doctor forever."""
    in_private = [shutil.which("unshare") or "false", "--mount", "--propagation", "private"]
    if not os.access("/dev/fuse", os.W_OK) or subprocess.run([*in_private, "true"], check=False).returncode:
        pytest.skip("only root can mount a file system that hangs, and only with FUSE")
    with staged(Incident("unit", 3, "3.5.35"), tmp_path) as site:
        host, silent = site.subject, site.others[0].process
        assert silent is not None
        silent.send_signal(signal.SIGSTOP)
        host.stuck = {"systemctl", "journalctl"}
        place = host.plane.path(mount_point)
        place.mkdir(exist_ok=True)
        host.write("/proc/mounts", f"nas:/etcd {place} fuse rw 0 0\n")
        command = [sys.executable, "-c", _DOCTOR_WITH_HANGING_MOUNT, str(place), *DOCTOR]
        printed = _run(host, [*in_private, *command])
    report = json.loads(printed.out or pytest.fail(printed.err))
    assert printed.status in (3, 4), printed.err
    assert any(mount_point in each["subject"] for each in report["findings"]), report
    assert report["repair"] is None


def _run(host: Host, command: list[str], source: Path = Path(backstay.__file__).parents[1]) -> Printed:
    environment = {**os.environ, **host.environment, "PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=240, check=False)
    return Printed(done.returncode, done.stdout, done.stderr)
