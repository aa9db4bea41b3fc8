"""Generates golden data for a reinstalled host on which `recover --pki restore` has replaced the new keys and
certificates with those from the backup. See tests/data/recover/README.md.

Run this with the release whose output is to be recorded:

    python -m tests.support.samples.golden_saved_pki DIRECTORY
"""

import hashlib
import json
import shutil
import sys
from pathlib import Path

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness import peers
from tests.support.hosts.cluster_keys import ClusterKeys, read_files, write_files
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.recoveries import fill

KEYS = 20
JOURNALS = "var/lib/backstay/recover/*/journal.jsonl"


def pki_hashes(root: Path) -> dict[str, str]:
    """Return the SHA-256 of each private key, certificate and kubeconfig of the host."""
    return {path: hashlib.sha256(content).hexdigest() for path, (content, _) in read_files(root).items()}


def placeholders(plane: ControlPlane) -> dict[str, str]:
    """Map each placeholder in the golden journal to its value on this host."""
    return {
        "<root>": str(plane.root),
        "<etcd>": str(peers.newest().etcd),
        "127.0.0.1:<client>": f"127.0.0.1:{plane.ports.client}",
        "127.0.0.1:<peer>": f"127.0.0.1:{plane.ports.peer}",
        "127.0.0.1:<api-server>": f"127.0.0.1:{plane.ports.api_server}",
        '_port":<api-server>': f'_port":{plane.ports.api_server}',
    }


def stop(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.kill_all()


def _install(plane: ControlPlane) -> None:
    stop(plane)
    shutil.rmtree(plane.data / "member", ignore_errors=True)
    write_files(plane.root, ClusterKeys().files(plane.name, plane.ports.api_server))
    plane.kubelet.go_on()
    plane.wait_ready()


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""
    scratch = directory / "scratch"
    with ControlPlane(scratch / "host", peers.newest(), name="cp1") as plane:
        _install(plane)
        fill(plane, KEYS)
        host = ProtectedHost(plane, scratch / "safe")
        host.configure(archives=False)
        assert host.run("backup", "near", "--with-companions", "kubeadm") == 0
        _install(plane)
        (directory / "new-installation.json").write_text(json.dumps(pki_hashes(plane.root), indent=2) + "\n")
        assert host.run("recover", "--yes", "--pki", "restore") == 0
        stop(plane)
        ignored = shutil.ignore_patterns("manifests", "usr", "run", "log", "*.log", "*.tmp", "lock")
        shutil.copytree(plane.root, directory / "host", symlinks=True, ignore=ignored)
        (journal,) = (directory / "host").glob(JOURNALS)
        text = journal.read_text()
        for placeholder, value in placeholders(plane).items():
            text = text.replace(value, placeholder)
        journal.write_text(text)
    shutil.rmtree(scratch)


if __name__ == "__main__":
    write(Path(sys.argv[1]).resolve())
