"""Each backup is judged readable and complete, and every command shows that, for a repository and for plain files."""

import io
import json
import os
import re
import tarfile
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay import errors
from backstay.crypto.key_slots import read_identities
from backstay.runtime.clock import SystemClock
from tests.support.backups.assessed_host import FLAG, KEYS, AssessedHost
from tests.support.backups.format_1 import creating_format_1
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.recoveries import fill, save
from tests.support.kubernetes.encrypted_values import PLAIN, configuration, secrets
from tests.support.samples.released_program import ReleasedProgram
from tests.support.services.alert_servers import web_hook

BEFORE_ASSESSMENTS = "a9cc21ad"
RIGHT, OVERWRITTEN = "aescbc:one:a", "aescbc:one:b"


def write_flags(host: AssessedHost, *flags: str) -> None:
    host.plane.write_manifest("kube-apiserver", [*host.plane.commands()["kube-apiserver"], *flags])


def write_keys(host: AssessedHost, *keys: str) -> None:
    host.plane.path(KEYS).write_text(configuration(*keys, "identity"))


def write_file(host: AssessedHost, path: str) -> None:
    host.plane.path(path).parent.mkdir(parents=True, exist_ok=True)
    host.plane.path(path).write_text(path)


def stored_paths(host: AssessedHost) -> set[str]:
    (identity,) = read_identities(host.key.read_text(), "key")
    content = identity.decrypt(max(host.files.glob("*.files.tar.age")).read_bytes())
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        return {f"/{name}" for name in archive.getnames()}


@pytest.fixture
def host(
    request: pytest.FixtureRequest, tmp_path: Path, newest_peer: Peer, capsys: pytest.CaptureFixture[str]
) -> Iterator[AssessedHost]:
    host = AssessedHost(ControlPlane(tmp_path / "root", newest_peer), tmp_path / "home", capsys)
    write_keys(host, RIGHT)
    write_flags(host, FLAG)
    with host.plane as plane:
        plane.wait_ready()
        with plane.client() as client:
            for key, value in secrets(RIGHT):
                client.kv.put(key, value)
        with creating_format_1() if hasattr(request, "param") else nullcontext():
            host.set_up()
        yield host


@pytest.mark.extended
def test_an_overwritten_key_shows_everywhere_until_it_is_back(host: AssessedHost, tmp_path: Path) -> None:
    alerts, metrics = [], tmp_path / "backstay.prom"
    with web_hook(alerts) as hook:
        host.environment["BACKSTAY_ALERT"] = hook
        assert host.run("run", "--once") == 0, host.out
        assert host.run("status") == 0, host.out
        assert "3 Secrets decrypted" in host.out

        write_keys(host, OVERWRITTEN)
        assert host.run("run", "--once", "--metrics-file", metrics) == 3, "the changed key makes a backup due"
        assert host.answers("readable") == ["no", "no"]
        assert [bool(re.search(r"3 Secrets.* would be unreadable", alert["text"])) for alert in alerts] == [True]
        assert "backup-unreadable" in metrics.read_text()
        for place in (host.near, host.files):
            assert "backup-unreadable" in host.warnings(place, "--state-dir", tmp_path / "laptop")
        drill = ("drill", "--etcd", host.plane.peer.etcd, "-i", host.key)
        assert [host.run(*drill, place) for place in ("near", host.files)] == [3, 3]
        assert host.run("kit", "near") == 4
        assert host.run("report", "--since", "1d") != 0
        assert "cannot decrypt" in host.out

        write_keys(host, RIGHT)
        assert host.run("run", "--once") == 0, host.out
        assert (host.warnings(), len(alerts)) == ({}, 2)


@pytest.mark.extended
def test_the_last_readable_backup_outlives_the_retention(host: AssessedHost, monkeypatch: pytest.MonkeyPatch) -> None:
    def night(age: int) -> list[str]:
        monkeypatch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) - timedelta(days=age))
        host.run("run", "--now", "-o", "json")
        for file in host.near.rglob("*"):  # retention also asks the clock of the storage
            if file.stat().st_mtime > (then := SystemClock().now().timestamp()):
                os.utime(file, (then, then))
        return [copy["point"] for copy in json.loads(host.out)["copies"]]

    older, readable = night(40), night(38)
    write_keys(host, OVERWRITTEN)
    unreadable, *_ = [night(age) for age in range(36, -1, -4)]
    kept = {point["id"] for point in host.json("list", "near")} | {file.name for file in host.files.iterdir()}
    assert kept & {*older, *readable, *unreadable} == set(readable)
    assert len(list(host.files.glob("*.files.tar.age"))) == len(list(host.files.glob("*.db.zst.age")))


@pytest.mark.extended
def test_the_printed_line_gives_values_up_and_hides_no_others(host: AssessedHost) -> None:
    with host.plane.client() as client:
        client.kv.put(*secrets("aesgcm:lost:c", 1, "/registry/secrets/old")[0])
    assert host.run("run", "--now") == 3
    host.add_setting(re.search(r"given_up = .*", host.warnings()["backup-unreadable"]["remedy"])[0])
    assert host.run("run", "--now") == 0, host.out
    write_keys(host, OVERWRITTEN)
    assert host.run("run", "--now") == 3


@pytest.mark.extended
@pytest.mark.parametrize("answer", ["elsewhere", "yes"])
def test_a_host_with_only_etcd_warns_until_a_person_says_where_the_key_is(host: AssessedHost, answer: str) -> None:
    (host.plane.manifests / "kube-apiserver.yaml").unlink()
    host.plane.path(KEYS).rename(host.plane.path("/copy.yaml"))
    assert host.run("run", "--now") == 3
    remedy = host.warnings()["backup-unreadable"]["remedy"]
    if answer == "yes":
        host.edit('"kubeadm"', '"kubeadm", "/copy.yaml"')
    else:
        host.add_setting(re.search(r"keys_elsewhere = \w+", remedy)[0])
    assert host.run("run", "--now") == 0, host.out
    assert (host.warnings(), host.answers("readable"), host.answers("complete")) == (
        {},
        [answer] * 2,
        ["elsewhere"] * 2,
    )


@pytest.mark.extended
def test_the_files_follow_the_flags_and_the_mounts(host: AssessedHost) -> None:
    host.plane.kubelet.pause()  # it would create a directory for a missing mount
    wanted = {
        "/srv/a.pub",
        "/srv/b.pub",
        "/srv/sni.crt",
        "/srv/sni.key",
        "/srv/audit",
        "/srv/proxy-ca.crt",
        "/srv/proxy-ca.key",
    }
    wanted |= {"/etc/haproxy/haproxy.cfg", "/etc/keepalived/check.sh"}
    unwanted = {"/etc/hosts", "/var/log/balancer/today", "/srv/overridden"}
    for path in wanted | unwanted:
        write_file(host, path)
    write_flags(
        host,
        f"--encryption_provider_config={KEYS}",
        *("--service-account-key-file=/srv/a.pub", "--service-account-key-file", "/srv/b.pub"),
        *("--audit-policy-file=/srv/overridden", "--audit_policy_file=/srv/audit"),
        *(
            "--tls-sni-cert-key=/srv/sni.crt,/srv/sni.key:a.invalid,b.invalid",
            "--requestheader-client-ca-file=/srv/proxy-ca.crt",
        ),
    )
    mounted = ("/etc/haproxy/haproxy.cfg", "/etc/keepalived", "/etc/hosts", "/var/log/balancer")
    host.plane.write_manifest("haproxy", ["haproxy"], mounts={f"/in{path}": path for path in mounted})
    assert host.run("run", "--now") == 0, host.out
    assert stored_paths(host) & (wanted | unwanted) == wanted

    host.plane.path("/etc/haproxy/haproxy.cfg").unlink()
    assert host.run("run", "--now") == 3
    write_file(host, "/etc/haproxy/haproxy.cfg")
    assert host.answers("complete") == ["no", "no"]
    assert host.warnings()["companion-left-out"]["subject"] == "/etc/haproxy/haproxy.cfg"


def test_the_backups_of_a_test_run_have_their_certificates_and_keys(host: AssessedHost) -> None:
    assert host.run("run", "--test") == 0, host.out
    assert host.answers("readable") == host.answers("complete") == ["yes", "yes"]
    assert KEYS in stored_paths(host)


@pytest.mark.extended
def test_a_plain_backup_without_its_certificates_is_incomplete(host: AssessedHost) -> None:
    assert host.run("run", "--now") == 0, host.out
    assert f"{PKI}/etcd/ca.crt" in stored_paths(host)
    assert host.run("verify", host.files, "-i", host.key) == 0, host.out
    max(host.files.glob("*.files.tar.age")).unlink()
    assert "backup-incomplete" in host.warnings()


@pytest.mark.extended
def test_an_archive_is_not_ok_while_it_is_ahead_of_its_keys(host: AssessedHost) -> None:
    host.edit('keep = "3d"', 'keep = "3d"\narchive = "2d"')
    host.run("run", "--once")
    write_keys(host, "aesgcm:two:b", RIGHT)
    assert "keys-changed" in host.warnings()
    assert host.json("run", "--once")["due"].keys() == {"near", "files"}
    assert "keys-changed" not in host.warnings()
    assert not host.json("run", "--once")["due"]


def put(host, items):
    with host.plane.client() as client:
        for key, value in items:
            client.kv.put(key, value)


@pytest.mark.parametrize("host", ["format 1"], indirect=True)
def test_upgrade_keeps_the_backup_with_the_key(host, tmp_path, monkeypatch):
    with ReleasedProgram(BEFORE_ASSESSMENTS, tmp_path / "released", host.environment) as released:
        released("run", "--now")
        (good,), (files,) = host.json("list", "near"), host.files.glob("*.age")
        write_keys(host, OVERWRITTEN)
        released("run", "--now")
    real_fsync = os.fsync

    def fsync(descriptor):  # retention also asks the clock of the storage
        with suppress(OSError, TypeError):
            os.utime(descriptor, (SystemClock().now().timestamp(),) * 2)
        real_fsync(descriptor)

    monkeypatch.setattr(os, "fsync", fsync)
    for day in range(2, 30, 4):
        monkeypatch.setattr(SystemClock, "now", lambda _, day=day: datetime.now(UTC) + timedelta(days=day))
        host.run("run", "--now")
    assert "last readable backup is retained" in host.warnings()["backup-unreadable"]["remedy"]
    kept = [point["id"] for point in host.json("list", "near")]
    assert (good["id"] in kept, files.exists()) == (True, True), kept


def test_a_dropped_flag_is_not_readable(host: AssessedHost) -> None:
    write_file(host, "/srv/enc.yaml")
    host.plane.path(KEYS).rename(host.plane.path("/srv/enc.yaml"))
    host.edit('"kubeadm"', '"kubeadm", "/srv/enc.yaml"')
    write_flags(host)  # as `kubeadm upgrade` does with a flag that was added by hand
    host.run("run", "--now")
    assert "backup-unreadable" in host.warnings()


def test_a_copy_of_the_keys_below_pki_ends_the_warning(host: AssessedHost) -> None:
    (host.plane.manifests / "kube-apiserver.yaml").unlink()
    host.edit('"kubeadm"', f'"kubeadm", "{KEYS}"')
    status = host.run("run", "--now")
    assert KEYS in stored_paths(host)
    assert status == 0, host.out + host.err


@pytest.mark.extended
def test_turning_encryption_on_makes_a_backup_due(host: AssessedHost) -> None:
    write_flags(host)
    put(host, [(key, PLAIN) for key, _ in secrets(RIGHT)])
    host.edit('keep = "3d"', 'keep = "3d"\narchive = "2d"')
    host.run("run", "--once")
    write_flags(host, FLAG)
    put(host, secrets(RIGHT))
    assert "keys-changed" in host.warnings()
    assert host.json("run", "--once")["due"]


@pytest.mark.extended
def test_another_etcd_prefix_is_judged_alike(host: AssessedHost) -> None:
    with host.plane.client() as client:
        for key, _ in secrets(RIGHT):
            client.kv.delete_range(key)
    write_flags(host, FLAG, "--etcd-prefix=/prod")
    put(host, [*secrets(RIGHT, 3, "/prod/secrets/shop"), (b"/prod/secrets/shop/old", PLAIN)])
    host.plane.path(KEYS).write_text(configuration(RIGHT))
    host.run("run", "--now")
    assert "backup-unreadable" in host.warnings()


@pytest.mark.extended
def test_a_shared_etcd_with_both_keys_stored_is_ok(host: AssessedHost) -> None:
    put(host, secrets("aescbc:other:c", 9, "/second/secrets/shop"))
    host.plane.path("/second.yaml").write_text(configuration("aescbc:other:c", "identity"))
    host.edit('"kubeadm"', '"kubeadm", "/second.yaml"')
    assert host.run("run", "--now") == 0, host.out + host.err


@pytest.mark.extended
def test_a_backup_of_a_file_does_not_end_the_warning(host, tmp_path):
    host.edit('["near", "files"]', '["near"]')
    write_keys(host, OVERWRITTEN)
    assert host.run("run", "--now") == 3
    save(host.plane, tmp_path / "manual.db")
    assert host.run("backup", "near", "--from", tmp_path / "manual.db") == 0, host.err
    host.run("run", "--once")
    assert "backup-unreadable" in host.warnings()


def test_mounted_files_are_stored_or_named(host: AssessedHost) -> None:
    host.plane.kubelet.pause()
    wanted = {"/usr/local/bin/check_apiserver.sh", "/etc/ssl/certs/haproxy.pem"}
    for path in wanted:
        write_file(host, path)
    host.plane.write_manifest("haproxy", ["haproxy"], mounts={path: path for path in wanted})
    assert host.run("run", "--now") == 0
    assert wanted <= stored_paths(host)


@pytest.mark.extended
@pytest.mark.parametrize("answer", ['given_up = ["/srv/cache"]', 'companions = ["kubeadm", "/srv/cache/0"]'])
def test_a_large_mounted_directory_is_named_until_a_person_decides(host: AssessedHost, answer: str) -> None:
    host.plane.kubelet.pause()
    for number in range(201):
        write_file(host, f"/srv/cache/{number}")
    host.plane.write_manifest("registry", ["registry"], mounts={"/cache": "/srv/cache"})
    assert host.run("run", "--now") == 3
    assert host.answers("complete") == ["no", "no"]
    assert host.warnings()["companion-left-out"]["subject"] == "/srv/cache"

    host.edit('companions = ["kubeadm"]', answer if "companions" in answer else f'companions = ["kubeadm"]\n{answer}')
    assert host.run("run", "--now") == 0, host.out
    assert (host.warnings(), "/srv/cache/1" in stored_paths(host)) == ({}, False)


def test_a_file_that_another_pod_mounts_does_not_decide_about_a_large_directory(host: AssessedHost) -> None:
    host.plane.kubelet.pause()
    for number in range(201):
        write_file(host, f"/srv/balancer/{number}")
    host.plane.write_manifest("haproxy", ["haproxy"], mounts={"/settings": "/srv/balancer"})
    host.plane.write_manifest("keepalived", ["keepalived"], mounts={"/settings": "/srv/balancer/0"})
    assert host.run("run", "--now") == 3, host.out
    assert host.answers("complete") == ["no", "no"]
    assert host.warnings()["companion-left-out"]["subject"] == "/srv/balancer"


def test_recover_finds_keys_that_were_stored_by_path(host: AssessedHost) -> None:
    fill(host.plane, 5)
    host.edit('"kubeadm"', '"/etc/kubernetes"')
    assert host.run("run", "--now") == 0, host.out
    assert host.answers("readable") == ["yes", "yes"]
    write_keys(host, "aescbc:two:b")
    put(host, secrets("aescbc:two:b"))
    assert not host.plan("--from", "near", "--at", "latest")["unreadable"]


@pytest.fixture
def alerts(host: AssessedHost) -> Iterator[list[Any]]:
    """The alerts of a host that has a complete backup, and whose kubelet ignores changes."""
    received: list[Any] = []
    host.plane.kubelet.pause()
    host.plane.write_manifest("haproxy", ["haproxy"], mounts={"/etc/hosts": "/etc/hosts"})
    with web_hook(received) as hook:
        host.environment["BACKSTAY_ALERT"] = hook
        assert host.run("run", "--once") == 0, host.out
        yield received


def run_later(host: AssessedHost, monkeypatch: pytest.MonkeyPatch, **span: float) -> int:
    monkeypatch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + timedelta(**span))
    return host.run("run", "--once")


@pytest.mark.extended
@pytest.mark.parametrize("command", [("run", "--once"), ("backup", "near")])
def test_a_backup_during_a_restart_is_incomplete_and_is_repeated_without_an_alert(
    host: AssessedHost, alerts: list[Any], monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...]
) -> None:
    write_keys(host, RIGHT, "aesgcm:two:b")
    manifest = host.plane.manifests / "kube-apiserver.yaml"
    away = manifest.rename(host.place / "away")
    assert host.run(*command) == 3
    assert host.answers("complete")[0] == "no"
    away.rename(manifest)
    assert [run_later(host, monkeypatch, minutes=minutes) for minutes in (1, 11)] == [0, 0]
    assert (host.answers("complete"), host.warnings(), alerts) == (["yes", "yes"], {}, [])


@pytest.mark.extended
def test_a_restart_of_etcd_sends_no_alert(
    host: AssessedHost, alerts: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    write_keys(host, RIGHT, "aesgcm:two:b")
    away = (host.plane.manifests / "etcd.yaml").rename(host.place / "away")
    with mock.patch("backstay.daemon.agent_run.read_cluster", side_effect=errors.EndpointUnreachable("down")):
        assert host.run("run", "--once") == 12
        away.rename(host.plane.manifests / "etcd.yaml")
        assert run_later(host, monkeypatch, minutes=1) == 12
    assert [run_later(host, monkeypatch, minutes=minutes) for minutes in (3, 11)] == [0, 0]
    assert alerts == []


@pytest.mark.extended
def test_a_removed_manifest_is_told_after_some_minutes_until_it_is_given_up(
    host: AssessedHost, alerts: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    (host.plane.manifests / "haproxy.yaml").unlink()
    assert [host.run("run", "--now"), host.run("run", "--now"), alerts] == [3, 3, []]
    run_later(host, monkeypatch, minutes=6)
    assert ["haproxy.yaml" in alert["text"] for alert in alerts] == [True]
    host.add_setting(re.search(r"given_up = .*", host.warnings()["companion-left-out"]["remedy"])[0])
    assert run_later(host, monkeypatch, minutes=7) == 0
    assert (host.warnings(), len(alerts)) == ({}, 2)


@pytest.mark.extended
def test_an_empty_key_makes_even_the_first_backup_incomplete(host: AssessedHost) -> None:
    key = host.plane.path(f"{PKI}/etcd/ca.key")
    key.write_bytes(b"")
    assert host.run("run", "--once") == 3
    assert host.answers("complete") == ["no", "no"]
    key.write_bytes(host.plane.path(f"{PKI}/apiserver-etcd-client.key").read_bytes())
    assert host.run("run", "--once") == 0
    assert host.answers("complete") == ["yes", "yes"]


@pytest.mark.extended
def test_a_new_machine_gets_the_manifest_that_the_newest_backup_has_lost(host: AssessedHost, alerts: list[Any]) -> None:
    fill(host.plane, 5)
    (host.plane.manifests / "kube-apiserver.yaml").unlink()
    assert host.run("run", "--now") == 3
    host.environment["BACKSTAY_HOST_ROOT"] = str(new := host.place / "new")
    (new / "var/lib").mkdir(parents=True)
    plan = host.plan("--from", "near", "--skip-preflight")
    assert "kube-apiserver" in [component["name"] for component in plan["components"]]
    assert any("last complete backup" in notice for notice in plan["notices"])


@pytest.mark.extended(after=1)
@pytest.mark.parametrize(("path", "status"), [("/etc/haproxy/haproxy.cfg", 0), ("/etc/kubernetes/haproxy.cfg", 3)])
def test_a_pod_misses_only_a_file_that_it_could_see(
    host: AssessedHost, path: str, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.plane.kubelet.pause()
    host.plane.write_manifest("haproxy", ["haproxy"], mounts={"/haproxy.cfg": path})
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    assert host.run("run", "--now") == status, host.out
    assert path in host.out + host.err
    assert bool(host.warnings()) == bool(status)
