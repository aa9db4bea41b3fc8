"""A recovery in which 0.10.0 restored the saved PKI can still be rolled back."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.samples.golden_saved_pki import JOURNALS, KEYS, pki_hashes, placeholders, stop

GOLDEN = Path(__file__).parents[1] / "data/recover/saved-pki-1e60d5540.tar.xz"


def count_keys(plane: ControlPlane) -> int:
    with plane.client() as client:
        return client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count


def test_the_rollback_returns_to_the_data_and_pki_of_the_new_installation(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    golden = tmp_path / "golden"
    with tarfile.open(GOLDEN) as archive:
        archive.extractall(golden)
    new_installation = json.loads((golden / "new-installation.json").read_text())
    with ControlPlane(tmp_path / "host", newest_peer, name="cp1") as plane:
        stop(plane)
        for replaced in (plane.data, plane.path("/etc/kubernetes/pki")):
            shutil.rmtree(replaced)
        shutil.copytree(golden / "host", plane.root, symlinks=True, dirs_exist_ok=True)
        (journal,) = plane.root.glob(JOURNALS)
        text = journal.read_text()
        for placeholder, value in placeholders(plane).items():
            text = text.replace(placeholder, value)
        journal.write_text(text)
        plane.kubelet.go_on()
        plane.wait_ready()
        assert count_keys(plane) == KEYS
        assert pki_hashes(plane.root) != new_installation

        host = ProtectedHost(plane, tmp_path / "safe", capsys)
        assert host.json("recover", "--rollback", "--yes")["answers"]
        assert (pki_hashes(plane.root), count_keys(plane)) == (new_installation, 0)
