"""Generates golden data for the state that a host stores about backup assessments, a mass deletion and etcd's health.
See tests/data/hosts/README.md.

Run this with the release whose output is to be recorded:

    python -m tests.support.samples.golden_watched_host DIRECTORY
"""

import shutil
import sys
from pathlib import Path

from tests.support.backups.assessed_host import FLAG, KEYS, AssessedHost
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes.encrypted_values import configuration, secrets

RIGHT_KEY = "aescbc:one:a"
OVERWRITTEN_KEY = "aescbc:one:b"
DELETED = [f"/registry/configmaps/shop/settings-{number}".encode() for number in range(200)]


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""
    plane = ControlPlane(directory / "root", peers.newest())
    plane.path(KEYS).write_text(configuration(RIGHT_KEY, "identity"))
    plane.write_manifest("kube-apiserver", [*plane.commands()["kube-apiserver"], FLAG])
    host = AssessedHost(plane, directory)
    with plane:
        plane.wait_ready()
        with plane.client() as client:
            for key, value in secrets(RIGHT_KEY):
                client.kv.put(key, value)
            for key in DELETED:
                client.kv.put(key, b"{}")
            host.set_up()
            assert host.run("run", "--once") == 0
            for key in DELETED:
                client.kv.delete_range(key)
        plane.path(KEYS).write_text(configuration(OVERWRITTEN_KEY, "identity"))
        assert host.run("run", "--once") == 3
    shutil.rmtree(plane.root)
    host.config.unlink()


if __name__ == "__main__":
    write(Path(sys.argv[1]).resolve())
