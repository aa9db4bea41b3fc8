"""A host whose disk was emptied, and whose backups lie in a repository: `doctor` leads to `recover`."""

import json
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.emptied_disk import authority_of, kubernetes_backup

CONFIGURATION = """\
state_dir = "{root}/state"

[repositories.near]
location = "{root}/near"

[clusters.own]
endpoints = ["http://{address}"]
tier = "staging"
repositories = ["near"]
"""


@pytest.mark.slow
def test_a_backup_in_a_repository_proves_that_the_disk_was_emptied(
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
        assert run(["backup", "near", "--quiet"], {}) == 3  # as the schedule goes on
        capsys.readouterr()
        run(["doctor", "--only", "clusters", "-o", "json", "--quiet"], {"BACKSTAY_HOST_ROOT": str(host)})
    said = json.loads(capsys.readouterr().out)
    assert said["cause"] == "cluster-emptied"
    assert said["next_command"] == "sudo backstay recover"
