"""`backstay run` keeps the archive that a tier asks for, `restore --at` goes back to a second, and `status` names problems."""

import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from backstay.repository.repository import open_repository
from backstay.snapshot.opened import open_file
from backstay.testing import Etcd as Served
from tests.support.etcd.etcd_process import EtcdCluster, StartEtcd
from tests.support.harness.peers import Peer
from tests.support.services.s3_stand_in import Refusal, S3StandIn

TOML = """
state_dir = "{root}/state"

[tiers.own]
like = "production"
archive = "7d"

[repositories.near]
location = "{root}/near"

[clusters.payments]
endpoints = ["{endpoints}"]
tier = "own"
repositories = ["near"]
"""
SECONDS = 60.0
KEY = "/registry/namespaces/shop"


def until(is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + SECONDS
    while not is_reached():
        assert time.monotonic() < deadline
        time.sleep(0.3)


def configured(directory: Path, endpoints: str) -> tuple[Path, list[str]]:
    """A repository with a configuration: the identity that reads it, and the options of every command."""
    file, identity = directory / "backstay.toml", directory / "operator.key"
    file.write_text(TOML.format(root=directory, endpoints=endpoints.replace(",", '", "')))
    (directory / "near").mkdir()
    common = ["--config", str(file), "--quiet"]
    keys = ["--new-identity", str(identity), "--recovery-kit", str(directory / "kit")]
    assert run(["init", "near", *keys, *common], {}) == 0
    return identity, common


@contextmanager
def archived(command: str, common: Sequence[str]) -> Iterator[subprocess.Popen[bytes]]:
    """`backstay run` or `backstay archive` works while the block runs."""
    words = [sys.executable, "-m", "backstay", command, "--cluster", "payments", "--scale", "10", *common]
    process = subprocess.Popen(words, stdout=subprocess.DEVNULL)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


@pytest.mark.extended
@pytest.mark.parametrize("command", ["run", "archive"])
def test_a_deleted_namespace_comes_back_from_the_second_before(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    etcd = start_etcd(newest_peer)
    identity, common = configured(tmp_path, etcd.endpoint)

    def spans() -> list[dict[str, object]]:
        capsys.readouterr()
        assert run(["list", "near", "--archive", "-o", "json", "--identity", str(identity), *common], {}) == 0
        found: list[dict[str, object]] = json.loads(capsys.readouterr().out)
        return found

    with archived(command, common), Client(ConnectionOptions.of([etcd.endpoint])) as client:
        client.kv.put(KEY.encode(), b"here")
        until(lambda: bool(spans()))
        time.sleep(2.1 - time.time() % 1)  # a whole second in which the namespace exists
        before = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() - 1))
        deleted = int(client.kv.delete_range(KEY.encode()).header.revision)
        until(lambda: int(str(spans()[-1]["last_revision"])) >= deleted)
    for number, at in enumerate((before, f"before-delete:{KEY}")):
        target = tmp_path / f"restored-{number}.db"
        options = ["--to", str(target), "--at", at, "--identity", str(identity)]
        assert run(["restore", "near", *options, *common], {}) == 0
        with open_file(target) as store:
            assert store.revision == deleted - 1
        capsys.readouterr()
        assert run(["get", "near", KEY, "--at", at, "--identity", str(identity), *common], {}) == 0
        assert "here" in capsys.readouterr().out
    flags = {"from": "near", "at": before, "identity": str(identity), "config": common[1]}
    with Served(flags=flags) as served, served.client() as client:
        found = client.kv.get(KEY.encode())
        assert found is not None
        assert found.value == b"here"
    assert run(["restore", "near", "--to", str(tmp_path / "no.db"), "--at", "2026-01-01T00:00:00", *common], {}) == 5


@pytest.mark.extended
def test_run_sends_an_alert_about_its_archive_and_ends_cleanly(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd, alerts, hook = start_etcd(newest_peer), tmp_path / "alerts", tmp_path / "hook"
    _, common = configured(tmp_path, etcd.endpoint)
    alerts.touch()
    hook.write_text(f"#!/bin/sh\necho $BACKSTAY_ALERT_STATE $(cat) >> {alerts}\n")
    hook.chmod(0o700)
    monkeypatch.setenv("BACKSTAY_ALERT", str(hook))
    with archived("run", common) as process:
        until(lambda: any((tmp_path / "near").glob("runs/*/log")))
        etcd.kill()
        until(
            lambda: bool(
                re.search("^failing .* near: continuous archiving is failing", alerts.read_text(), re.MULTILINE)
            )
        )
        etcd.launch()
        until(
            lambda: bool(
                re.search("^ok .* all etcd changes are being archived again", alerts.read_text(), re.MULTILINE)
            )
        )
    assert process.returncode == 0


@pytest.mark.extended
def test_a_refused_archive_reads_its_new_credentials(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_method: str, _path: str, headers: Mapping[str, str]) -> Refusal | None:
        return None if f"={valid}/" in headers["authorization"] else (403, "InvalidAccessKeyId")

    def batches() -> int:
        return sum("/log/" in name for name in [*bucket.objects])

    etcd = start_etcd(newest_peer)
    _, common = configured(tmp_path, etcd.endpoint)
    valid = "old"
    credentials = tmp_path / "credentials"
    credentials.write_text("[default]\naws_access_key_id = old\naws_secret_access_key = long-secret\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(credentials))
    with S3StandIn(refuse) as bucket, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        near = LocalStore(tmp_path / "near")
        bucket.objects |= {f"pre/{blob.name}": (tmp_path / "near" / blob.name).read_bytes() for blob in near.list()}
        file = tmp_path / "backstay.toml"
        file.write_text(file.read_text().replace(str(tmp_path / "near"), bucket.location()))
        with archived("archive", common):
            until(lambda: batches() > 0)
            valid = "new"
            credentials.write_text(credentials.read_text().replace("old", valid))
            client.kv.put(KEY.encode(), b"after")
            until(lambda: any(how == "PUT" and not refuse(how, path, headers) for how, path, headers in bucket.asked))


def test_a_running_archive_follows_new_keys_and_ends_when_its_key_is_revoked(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    etcd = start_etcd(newest_peer)
    identity, common = configured(tmp_path, etcd.endpoint)
    kit = ["--root-key", str(tmp_path / "kit"), *common]

    def put_and_wait(value: bytes) -> None:
        at = ["--at", str(client.kv.put(KEY.encode(), value).header.revision), "--identity", str(identity)]
        until(lambda: run(["get", "near", KEY, *at, *common], {}) == 0)
        assert value.decode() in capsys.readouterr().out

    with archived("archive", common) as process, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        until(lambda: any((tmp_path / "near").glob("runs/*/log")))
        put_and_wait(b"before")
        assert run(["recipient", "rotate", "near", "--writer-key", *kit], {}) == 0
        put_and_wait(b"after")
        assert len(list((tmp_path / "near").glob("manifests/*/*"))) == 1, "no new backup was needed"
        writer = open_repository(LocalStore(tmp_path / "near"), ()).trust.writers[-1]
        assert run(["revoke", "near", writer.label, *kit], {}) == 0
        assert process.wait(SECONDS) == errors.WriterRevoked.kind.exit_status


@pytest.mark.extended
def test_status_tells_that_the_archive_cannot_read_a_cluster_without_a_leader(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def findings() -> set[str]:
        capsys.readouterr()
        run(["status", "--cluster", "payments", "-o", "json", *common], {})
        return {each["code"] for status in json.loads(capsys.readouterr().out) for each in status["findings"]}

    with EtcdCluster(newest_peer, tmp_path / "cluster") as cluster:
        _, common = configured(tmp_path, cluster.endpoints)
        _, *others = cluster.members.values()
        with archived("archive", common):
            until(lambda: findings().isdisjoint({"nothing-saved", "archive-behind", "archive-failing"}))
            for each in others:
                each.kill()
            until(lambda: "archive-failing" in findings())
            for each in others:
                each.launch()
            until(lambda: "archive-failing" not in findings())
