"""A host whose disk was emptied, and whose backups lie in a repository: what `doctor` says to type brings them back."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd
from tests.support.emptied_disk import authority_of, kubernetes_backup
from tests.support.host_layouts import pod

CONFIGURATION = """\
state_dir = "{root}/state"

[repositories.near]
location = "{root}/near"

[clusters.own]
endpoints = ["http://{address}"]
tier = "staging"
repositories = ["near"]
"""


def test_the_next_command_restores_the_last_backup_from_before_the_new_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    host, manifests = tmp_path / "host", tmp_path / "host/etc/kubernetes/manifests"
    manifests.mkdir(parents=True)
    saved = kubernetes_backup(tmp_path / "elsewhere/etcd.db")
    (host / "ca.crt").write_bytes(authority_of(saved))
    with Etcd(in_process=True) as etcd:
        url = f"http://{etcd.address}"
        command = [
            "etcd",
            "--name=cp1",
            "--data-dir=/var/lib/etcd",
            f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}",
        ]
        (manifests / "etcd.yaml").write_text(pod("etcd", command, {"/var/lib/etcd": "/var/lib/etcd"}))
        command = ["kube-apiserver", f"--etcd-servers={url}", "--client-ca-file=/ca.crt"]
        (manifests / "kube-apiserver.yaml").write_text(pod("kube-apiserver", command, {"/ca.crt": "/ca.crt"}))
        (tmp_path / "backstay.toml").write_text(CONFIGURATION.format(root=tmp_path, address=etcd.address))
        assert run(["init", "near", "--plaintext", "--quiet"], {}) == 0
        assert run(["backup", "near", "--from", str(saved), "--quiet"], {}) == 0
        with etcd.client() as client:
            client.kv.put(b"/registry/namespaces/default", b"new")
        assert run(["backup", "near", "--quiet"], {}) == 0  # as the schedule goes on
        capsys.readouterr()
        run(["doctor", "--only", "clusters", "-o", "json", "--quiet"], {"BACKSTAY_HOST_ROOT": str(host)})
    said = json.loads(capsys.readouterr().out)
    assert said["cause"] == "cluster-emptied"
    fetch, _, then = said["next_command"].partition("   # then: ")
    file = "/var/lib/backstay/snapshots/near.db"
    assert then == f"sudo backstay recover --from {file} --cluster-name cp1"
    words = shlex.split(fetch.partition("sudo backstay ")[2])
    assert run([*words[:-1], str(tmp_path / "near.db"), "--quiet"], {}) == 0
    assert (words[-1], (tmp_path / "near.db").stat().st_size > 0) == (file, True)
