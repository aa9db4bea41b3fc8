"""Generates the manifests that `deploy cronjob` produces for a sample configuration."""

import subprocess
import sys
from pathlib import Path

CONFIGURATION = """
[repositories.near]
location = "file:///srv/backups"

[repositories.far]
location = "s3://etcd-backups/payments?endpoint=https://s3.ams.example"

[clusters.payments]
endpoints = ["https://127.0.0.1:2379"]
cacert = "/etc/kubernetes/pki/etcd/ca.crt"
cert = "/etc/kubernetes/pki/etcd/healthcheck-client.crt"
key = "/etc/kubernetes/pki/etcd/healthcheck-client.key"
tier = "TIER"
companions = ["kubeadm"]
repositories = ["near", "far"]
"""


def deployed(place: Path, variation: list[str]) -> str:
    """Run `deploy cronjob` with the extra arguments `variation` and return its output."""
    command = [sys.executable, "-m", "backstay", "deploy", "cronjob", "--config", "backstay.toml", *variation]
    done = subprocess.run(command, cwd=place, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
