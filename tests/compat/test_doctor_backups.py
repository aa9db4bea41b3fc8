"""`doctor` knows how the last scheduled backup has ended."""

import json
from pathlib import Path

import pytest

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane


@pytest.mark.extended
def test_a_failed_backup_is_reported_until_one_succeeds(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        plane.wait_ready()
        unmounted = host.near.rename(tmp_path / "away")
        assert host.run("run", "--now") != 0
        assert host.run("doctor", "--only", "backups") == 3
        assert "backup-failing" in host.out

        unmounted.rename(host.near)
        assert host.run("run", "--now") == 0, host.err
        host.run("doctor", "--only", "backups", "-o", "json")
        assert [found["code"] for found in json.loads(host.out)["findings"]] == [
            "rto-unmeasured",
            "companions-not-configured",
        ], "this configuration has no drills and no companions"
