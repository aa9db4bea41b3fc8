"""A recovery leaves the same record, however it is reached and however it ends."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.recover.journal import DIRECTORY
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.incidents.recoveries import fill


@pytest.mark.parametrize("has_hosts", [False, True], ids=["at the host", "with --hosts"])
def test_failure_rollback_success_and_a_closed_terminal_are_all_in_the_report(
    has_hosts: bool, newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    laptop = Laptop(tmp_path, "cp1")
    with ControlPlane(tmp_path / "cp1", newest_peer, name="cp1") as plane:
        plane.wait_ready()
        fill(plane, 5)
        host = ProtectedHost(plane, plane.path("/etc/backstay"), capsys)
        host.environment["BACKSTAY_STATE_DIR"] = str(plane.path("/var/lib/backstay"))
        host.configure(archives=False)
        host.json("backup", "near")

        def start(*words: str) -> subprocess.Popen[str]:
            words = ("recover", *words, "--yes", "--quiet", "--cluster-name", "cp1")
            if has_hosts:
                return laptop.start(*words)
            command = [sys.executable, "-m", "backstay", *words]
            return subprocess.Popen(
                command, env=host.environment, stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )

        def status_of(process: subprocess.Popen[str]) -> int:
            with process:
                sys.stdout.writelines(process.communicate())
            return process.returncode

        def newest_bootstrap() -> Path | None:
            journals = sorted(plane.path(DIRECTORY).glob("*/journal.jsonl"))
            return next((one for one in journals[-1:] if '"name":"exchange"' in one.read_text()), None)

        # The place for the old data is taken while the recovery builds the new data.
        failing = start("--at", "latest")
        plane.wait_for(lambda: newest_bootstrap() is not None, "the recovery does not begin")
        failed = newest_bootstrap()
        assert failed is not None
        taken = plane.data.with_name(f"etcd.before-recover-{failed.parent.name}")
        taken.touch()
        assert status_of(failing) != 0
        taken.unlink()
        assert status_of(start("--rollback")) == 0
        plane.wait_ready()

        hung_up = start("--at", "latest")
        plane.wait_for(lambda: newest_bootstrap() not in (None, failed), "the recovery does not begin")
        hung_up.send_signal(signal.SIGHUP)
        assert status_of(hung_up) == 0

        capsys.readouterr()
        host.run("report", "--since", "1d")
        events = (
            "a recovery failed",
            "the cluster was rolled back to its pre-recovery state",
            "the cluster was recovered in",
        )
        assert [host.out.count(event) for event in events] == [1, 1, 1], host.out
