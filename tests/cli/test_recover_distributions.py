"""`backstay recover` on distributions with their own restore: the files that it writes, and the commands that it prints.

No distribution runs here. Where a test types a printed command, a script stands in for the distribution's program.
"""

import io
import json
import os
import shlex
import shutil
import socket
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay.backups.companions.collect import collect
from backstay.cli.app import run
from backstay.cli.commands.recover.prompts import Conversation
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.history.breaks import is_accepted
from backstay.history.fingerprint import fingerprint_of
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover import RecoverOptions
from backstay.recover.distributions import Distribution, DistributionProcedure, prepare
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness.peers import Peer
from tests.support.hosts import distribution_hosts
from tests.support.hosts.distribution_hosts import HOSTS, RESOURCES
from tests.support.hosts.kubespray import write
from tests.support.samples import golden

Capture = pytest.CaptureFixture[str]


@pytest.fixture
def snapshot(tmp_path: Path) -> Path:
    path = tmp_path / "etcd.db"
    path.write_bytes(golden.snapshot("3.6.16"))
    return path


@pytest.fixture
def refusing() -> Iterator[str]:
    """An address that refuses every connection."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


def recover(root: Path, *arguments: str | Path) -> int:
    return run(("recover", *map(str, arguments)), {"BACKSTAY_HOST_ROOT": str(root), "PATH": ""})


def prepared(root: Path, capsys: Capture, *arguments: str | Path) -> Any:
    """The JSON of a command that leaves steps to type."""
    assert recover(root, *arguments, "--yes", "-o", "json") == ExitStatus.WARNINGS
    return json.loads(capsys.readouterr().out)


def on_new_host(name: str, snapshot: Path, root: Path) -> DistributionProcedure:
    """Prepare the restore on the host below `root`, from a backup with the companions of the old host."""
    companions, _ = collect(HOSTS[name]().write(root.with_name("old")), (name,), ())
    options = RecoverOptions(snapshot)
    return prepare(
        Distribution(name), options, companions.files, root, "1", disk=LocalDisk(), progress=SilentProgress()
    )


def command_with(word: str, way: Any) -> str:
    (command,) = {step["command"] for step in way["steps"] if word in step["command"]}
    return str(command)


def files_in(archive: Path | str) -> dict[str, bytes]:
    """The files of an archive in which each directory is created once, before its content."""
    files, directories = {}, {"", "static-pod-resources"}
    with tarfile.open(archive) as opened:
        for entry in opened:
            assert os.path.dirname(entry.name) in directories and entry.name not in {*directories, *files}
            if (content := opened.extractfile(entry)) is None:
                directories.add(entry.name)
            else:
                files[entry.name] = content.read()
    return files


def pack(archive: Path, files: dict[str, bytes]) -> Path:
    with tarfile.open(archive, "w:gz") as opened:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            opened.addfile(entry, io.BytesIO(content))
    return archive


def revision_of(snapshot: Path, capsys: Capture) -> int:
    assert run(["snapshot", "status", str(snapshot), "-w", "json"], {}) == 0
    return int(json.loads(capsys.readouterr().out)["revision"])


@pytest.mark.parametrize("program", ["k3s", "rke2"])
def test_a_distribution_that_resets_its_etcd_itself_gets_the_file_and_the_commands(
    program: str, newest_peer: Peer, tmp_path: Path, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    root = tmp_path / "host"
    (root / f"var/lib/rancher/{program}/server/db/etcd").mkdir(parents=True)
    assert recover(root, "--from", snapshot, "--dry-run") == 0
    assert f"sudo {program} server --cluster-reset --cluster-reset-restore-path=" in capsys.readouterr().out
    assert not (root / "var/lib/backstay").exists()
    assert recover(root, "--from", snapshot, "-o", "json") == ExitStatus.WARNINGS
    way = json.loads(capsys.readouterr().out)
    assert way["revision_after"] == way["revision_before"] + 1_000_000_000
    assert [each["where"] for each in way["steps"] if "--cluster-reset" in each["command"]] == ["gold"]
    assert newest_peer.etcdutl is not None
    target = tmp_path / "restored"
    restored = [newest_peer.etcdutl, "snapshot", "restore", way["file"], "--data-dir", target]
    subprocess.run(restored, check=True, capture_output=True)  # it compares the SHA-256
    assert run(["hashkv", str(target), "-w", "json"], {}) == 0
    assert json.loads(capsys.readouterr().out)["hashRevision"] == way["revision_after"]


def test_the_host_that_has_the_file_is_the_one_that_is_reset(
    tmp_path: Path, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The first one by name was sent to a file that lies on another host."""
    members = ",".join(f"cp{number}-0123456{number}=http://[fd00::{number}]:2380" for number in (1, 2, 3))
    own = ("--name=cp1-01234561", "--initial-advertise-peer-urls=http://[fd00::1]:2380", f"--initial-cluster={members}")
    assert run(["snapshot", "restore", str(snapshot), f"--data-dir={tmp_path / 'three'}", *own], {}) == 0
    root = tmp_path / "host"
    (root / "var/lib/rancher/k3s/server/db/etcd").mkdir(parents=True)
    (root / "etc").mkdir()
    (root / "etc/hostname").write_text("cp2\n")
    capsys.readouterr()
    source = tmp_path / "three/member/snap/db"
    assert recover(root, "--from", source, "--skip-hash-check", "--dry-run", "-o", "json") == 0
    steps = json.loads(capsys.readouterr().out)["steps"]
    assert [each["where"] for each in steps if "--cluster-reset" in each["command"]] == ["cp2-01234562"]
    joins = {each["command"] for each in steps if "--join" in each["command"]}
    assert joins <= {"sudo backstay recover --join 'https://[fd00::2]:2379'"}


@pytest.mark.parametrize(("name", "data"), [("k0s", "srv/k0s/etcd"), ("k3s", "srv/k3s/server/db/etcd")])
def test_the_steps_also_stop_the_hosts_that_have_joined_after_the_backup(
    name: str, data: str, tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    """They would go on as the old cluster, beside the restored one."""
    root = HOSTS[name]().write(tmp_path / "host")
    write(root, {"/etc/hostname": "gold"})
    shutil.rmtree(root / data)
    own = ("--name=gold", "--initial-advertise-peer-urls=http://127.0.0.1:1")
    members = "--initial-cluster=gold=http://127.0.0.1:1,later=http://127.0.0.2:1"
    assert run(["snapshot", "restore", str(snapshot), f"--data-dir={root / data}", *own, members], {}) == 0
    capsys.readouterr()
    steps = prepared(root, capsys, "--from", snapshot, "--for", name)["steps"]
    stop, join = (step["command"] for step in steps if step["where"] == "later")
    assert "systemctl stop" in stop and "--join" in join
    assert {step["where"] for step in steps} == {"gold", "later"}


def test_a_k3s_reset_names_its_obstacles(tmp_path: Path, snapshot: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """It refuses while `server:` is set, and looks for a local file in S3 where snapshots go there."""
    settings = tmp_path / "etc/rancher/k3s/config.yaml"
    settings.parent.mkdir(parents=True)
    settings.write_text('"server": "https://10.0.0.2:6443"\netcd-s3: true\ndata-dir: /srv/k3s\n')
    (tmp_path / "srv/k3s/server/db/etcd").mkdir(parents=True)
    assert recover(tmp_path, "--from", snapshot, "--dry-run", "-o", "json") == 0
    commands = [each["command"] for each in json.loads(capsys.readouterr().out)["steps"]]
    reset = next(each for each in commands if "--cluster-reset" in each)
    assert reset.endswith(" --data-dir=/srv/k3s --etcd-s3=false")
    away = next(each for each in commands if "sed" in each).removeprefix("sudo ")
    assert commands.index(f"sudo {away}") < commands.index(reset)
    place, back, before = "/etc/rancher/k3s/config.yaml", commands[-1].removeprefix("sudo "), settings.read_text()

    def typed_twice(command: str) -> str:
        for _ in range(2):
            subprocess.run(["sh", "-c", command.replace(place, str(settings))], check=True)
        return settings.read_text()

    assert yaml.safe_load(typed_twice(away)) == {"etcd-s3": True, "data-dir": "/srv/k3s"}
    assert typed_twice(back) == before, "without `server:` etcd creates an empty cluster on an empty disk"
    settings.unlink()
    unit = tmp_path / "etc/systemd/system/k3s.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(
        "[Service]\nExecStart=/usr/local/bin/k3s server --data-dir /srv/k3s --server https://10.0.0.2:6443\n"
    )
    assert recover(tmp_path, "--from", snapshot, "--dry-run") == 0
    assert "sudo sed" not in capsys.readouterr().out, "a command that is typed knows nothing of the unit's flags"


def test_the_json_in_which_rancher_sets_the_server_is_edited_too(
    tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    root, others = HOSTS["rke2"]().write(tmp_path / "host"), {"agent-token": "a", "token": "b"}
    settings = {**others, "server": "https://10.0.0.2:9345"}
    indented, compact = (f"/etc/rancher/rke2/config.yaml.d/{name}" for name in ("50-rancher.yaml", "60-own.YML"))
    write(root, {indented: json.dumps(settings, indent=2), compact: json.dumps(settings)})
    way = prepared(root, capsys, "--from", snapshot)
    away, back = (step["command"] for step in way["steps"] if "sed" in step["command"])
    for command, expected in ((away, others), (back, settings)):
        subprocess.run(["sh", "-c", command.removeprefix("sudo ").replace(indented, f"{root}{indented}")], check=True)
        assert yaml.safe_load(Path(f"{root}{indented}").read_text()) == expected
    assert any(f"`server` is set. Remove that setting from {compact}" in note for note in way["notes"]), (
        "a comment would hide all settings"
    )


def test_a_token_that_was_rotated_after_the_backup_stays_if_the_data_is_newer_too(
    tmp_path: Path, snapshot: Path
) -> None:
    root = HOSTS["k3s"]().write(tmp_path / "host")
    data = root / "srv/k3s/server/db/etcd"
    shutil.rmtree(data)
    assert run(["snapshot", "restore", str(snapshot), f"--data-dir={data}"], {}) == 0
    write(root, {"/srv/k3s/server/token": "K10abc::server:rotated"})
    assert not any("--token" in step.command for step in on_new_host("k3s", data, root).steps)


def test_a_reset_gets_the_settings_of_the_unit_but_not_its_secrets(
    tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    """Without --node-ip, the reset records another peer address than the service has."""
    root = HOSTS["k3s"]().write(tmp_path / "host")
    flags = "--cluster-init --node-ip 10.0.0.7 --token hidden --tls-san=a --tls-san=b --etcd-s3-secret-key=hidden"
    unit = f"[Service]\nEnvironment=K3S_NODE_NAME=cp1 K3S_AGENT_TOKEN=hidden\nExecStart=/usr/local/bin/k3s server {flags}\n"
    write(root, {"/etc/systemd/system/k3s.service": unit})
    way = prepared(root, capsys, "--from", snapshot)
    assert shlex.split(command_with("--cluster-reset", way))[5:] == [
        "--node-name=cp1", "--node-ip", "10.0.0.7", "--tls-san=a", "--tls-san=b", "--data-dir=/srv/k3s",
    ]  # fmt: skip
    assert "hidden" not in json.dumps(way)


@pytest.mark.parametrize(("own", "is_needed"), [("", True), ("K10fff::server:new", True), ("of-the-cluster", False)])
def test_a_reset_gets_the_token_of_the_backup_if_the_host_has_another_one(
    own: str, is_needed: bool, tmp_path: Path, snapshot: Path
) -> None:
    root = tmp_path / "new"
    write(root, {"/etc/hostname": "new", **({"/var/lib/rancher/k3s/server/token": own} if own else {})})
    way = on_new_host("k3s", snapshot, root)
    (reset,) = [step for step in way.steps if "--cluster-reset" in step.command]
    token = Path(way.file).with_suffix(".token")
    assert reset.where == "new", "it has the file"
    assert (f'--token="$(sudo cat {token})"' in reset.command, token.exists()) == (is_needed, is_needed)
    if is_needed:
        assert (token.read_text().strip(), token.stat().st_mode & 0o777) == ("K10abc::server:of-the-cluster", 0o600)
    assert "of-the-cluster" not in repr(way)
    assert any("/opt/enc.yaml" in note for note in way.notes), "the snapshot does not bring this file back"


def test_a_new_host_without_a_token_is_told_that_it_needs_one(tmp_path: Path, snapshot: Path, capsys: Capture) -> None:
    way = prepared(tmp_path / "new", capsys, "--from", snapshot, "--for", "rke2")
    assert command_with("--cluster-reset", way).endswith(" --token=TOKEN")
    assert "server/token" in way["notes"][0]


def test_a_joining_server_gets_the_setting_that_prevents_a_bootstrap(tmp_path: Path, capsys: Capture) -> None:
    """After a reset the cluster has no old member, so the node is deleted only if the start fails."""
    server, settings = "/var/lib/rancher/k3s/server", "/etc/rancher/k3s/config.yaml"
    write(tmp_path, {settings: "token: abc\n"})
    for number in range(2):
        write(tmp_path, {f"{server}/db/etcd/config": "name: control-2-5f0c1a2b\n"})
        way = prepared(tmp_path, capsys, "--join", "https://10.0.0.1:2379")
        stop, move, start = (step["command"] for step in way["steps"])
        assert (stop, start) == ("sudo systemctl stop k3s", "sudo systemctl start k3s")
        assert "In that case only, run `kubectl delete node control-2`" in way["notes"][0]
        assert "$(date +%s)" in move
        move = move.replace(" /var/", f" {tmp_path}/var/").replace("$(date +%s)", str(number))
        subprocess.run(["sh", "-c", move.removeprefix("sudo ")], check=True)
        assert (tmp_path / settings[1:]).read_text() == "token: abc\nserver: https://10.0.0.1:6443\n"
    kept = list((tmp_path / server[1:]).glob("db.before-recover-*"))
    assert [sorted(each.name for each in place.iterdir()) for place in kept] == [["etcd"]] * 2


def test_a_first_server_joins_with_the_token_that_it_has_generated(tmp_path: Path, capsys: Capture) -> None:
    """With `server:` alone it ends with "RKE2_TOKEN is required to join a cluster"."""
    settings = HOSTS["rke2"]().write(tmp_path) / "etc/rancher/rke2/config.yaml"
    before = settings.read_text()
    assert recover(tmp_path, "--join", "https://[fd00::1]:2379", "--dry-run") == 0
    assert (
        "\nsudo systemctl stop rke2-server && sudo env RKE2_DATA_DIR=/srv/rke2 rke2-killall.sh\n"
        in capsys.readouterr().out
    )
    assert settings.read_text() == before
    for _ in range(2):
        prepared(tmp_path, capsys, "--join", "https://[fd00::1]:2379")
        assert settings.read_text() == f"{before}server: https://[fd00::1]:9345\ntoken-file: /srv/rke2/server/token\n"


def test_settings_that_another_line_would_break_are_left_unchanged(tmp_path: Path, capsys: Capture) -> None:
    settings = HOSTS["k3s"]().write(tmp_path) / "etc/rancher/k3s/config.yaml"
    settings.write_text('{"data-dir": "/srv/k3s"}')
    assert recover(tmp_path, "--join", "https://10.0.0.1:2379", "--yes") not in (0, ExitStatus.WARNINGS)
    assert "server: https://10.0.0.1:6443" in " ".join(capsys.readouterr().err.split())
    assert settings.read_text() == '{"data-dir": "/srv/k3s"}'


def test_k0s_gets_an_archive_like_its_own_and_steps_that_keep_the_old_data(
    tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    root = HOSTS["k0s"]().write(tmp_path / "host")
    way = prepared(root, capsys, "--from", snapshot)
    files = files_in(way["file"])
    assert files.keys() == {
        "etcd-snapshot.db", "k0s.yaml", "pki/ca.key", "pki/etcd/ca.crt", "pki/etcd/ca.key", "manifests/own/app.yaml",
    }  # fmt: skip
    assert files["k0s.yaml"] == (root / "opt/k0s.yaml").read_bytes()
    assert revision_of(Path(way["file"]), capsys) == way["revision_before"] + 1_000_000_000
    settings = way["file"].replace("k0s_backup_", "k0s_").replace(".tar.gz", ".yaml")
    assert [step["command"] for step in way["steps"]] == [
        "sudo systemctl stop k0scontroller",
        "sudo mv /srv/k0s/etcd /srv/k0s/etcd.before-recover-$(date +%s)",
        f"sudo k0s restore --data-dir=/srv/k0s --config-out={settings} {way['file']}",
        "sudo k0s start",
    ]


def moved_aside(way: DistributionProcedure) -> list[str]:
    return [Path(step.command.split()[2]).name for step in way.steps if step.command.startswith("sudo mv")]


def test_k0s_keeps_the_files_of_its_host_and_gets_only_the_missing_ones_from_the_backup(
    tmp_path: Path, snapshot: Path
) -> None:
    """k0s deletes the objects of a missing manifest. A rotation of the cluster's CA leaves the CA of etcd as it is."""
    root = HOSTS["k0s"]().write(tmp_path / "host")
    (root / "srv/k0s/manifests/own/app.yaml").unlink()
    write(root, {"/srv/k0s/manifests/own/later.yaml": "later", "/srv/k0s/pki/ca.key": "rotated"})
    way = on_new_host("k0s", snapshot, root)
    files = files_in(way.file)
    assert (files["pki/ca.key"], files["manifests/own/later.yaml"]) == (b"rotated", b"later")
    assert "manifests/own/app.yaml" in files
    assert moved_aside(way) == ["etcd"]


def test_the_keys_that_k0s_has_created_on_an_emptied_disk_give_way_to_those_of_the_backup(
    tmp_path: Path, snapshot: Path
) -> None:
    root = HOSTS["k0s"]().write(tmp_path / "host")
    write(root, {"/srv/k0s/pki/ca.key": "new", "/srv/k0s/pki/etcd/ca.key": "new", "/srv/k0s/pki/admin.key": "new"})
    way = on_new_host("k0s", snapshot, root)
    files = files_in(way.file)
    assert files["pki/ca.key"] == (tmp_path / "old/srv/k0s/pki/ca.key").read_bytes()
    assert "pki/admin.key" not in files
    assert moved_aside(way) == ["etcd", "pki", "manifests"]


@pytest.mark.parametrize(
    ("name", "data", "removed", "changed"),
    [
        ("k0s", "srv/k0s/etcd", "srv/k0s/manifests/own/app.yaml", "srv/k0s/pki/etcd/ca.key"),
        ("openshift", "var/lib/etcd", HOSTS["openshift"]().needed[-1][1:], HOSTS["openshift"]().encryption[1:]),
    ],
)
def test_the_data_of_this_host_gets_the_files_of_this_host(
    name: str, data: str, removed: str, changed: str, tmp_path: Path, snapshot: Path
) -> None:
    root = HOSTS[name]().write(tmp_path / "host")
    shutil.rmtree(root / data, ignore_errors=True)
    assert run(["snapshot", "restore", str(snapshot), f"--data-dir={root / data}"], {}) == 0
    (root / removed).unlink()
    (root / changed).write_text("newer")
    written = Path(on_new_host(name, root / data, root).file)
    files = files_in(written if name == "k0s" else written / "static_kuberesources_1.tar.gz")
    assert [content for inside, content in files.items() if changed.endswith(inside)] == [b"newer"]
    assert not any(map(removed.endswith, files))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["k3s", "rke2", "k0s", "openshift", "talos"])
def test_the_restore_of_a_distribution_keeps_the_record_that_a_person_has_chosen_the_data(
    name: str, newest_peer: Peer, tmp_path: Path, snapshot: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each distribution restores with etcdutl or its library."""
    monkeypatch.chdir(tmp_path)
    cli, root = RepositoryCli(tmp_path, capsys), tmp_path / "host"
    cli.found()
    assert cli.run("backup", cli.place, "--from", snapshot, "-o", "json") == 0
    backup = json.loads(cli.out)["id"]
    if name in HOSTS:
        HOSTS[name]().write(root)
    words = ("recover", "--from", cli.place, "-i", cli.key, "--for", name, "-o", "json")
    assert cli.run(*words, BACKSTAY_HOST_ROOT=str(root)) == ExitStatus.WARNINGS, cli.err
    file = Path(json.loads(cli.out)["file"])
    if name == "k0s":
        snapshot.write_bytes(files_in(file)["etcd-snapshot.db"])
    file = snapshot if name == "k0s" else next(file.glob("*.db")) if file.is_dir() else file
    restore = [newest_peer.etcdutl, "snapshot", "restore", file, "--data-dir", tmp_path / "restored"]
    subprocess.run(restore, check=True, capture_output=True)
    with open_file(tmp_path / "restored/member/snap/db") as store:
        assert is_accepted(fingerprint_of(store), backup, MAX_KEY_LOSS)


def test_the_own_archive_of_k0s_keeps_its_files_and_gets_the_raised_revision(
    tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    own = {
        "etcd-snapshot.db": snapshot.read_bytes(),
        "k0s.yaml": b"spec: {}",
        "pki/ca.key": b"key",
        "images/a.tar": b"a",
    }
    way = prepared(tmp_path / "new", capsys, "--from", pack(tmp_path / "k0s_backup_1.tar.gz", own), "--for", "k0s")
    assert {**files_in(way["file"]), "etcd-snapshot.db": own["etcd-snapshot.db"]} == own
    assert revision_of(Path(way["file"]), capsys) == way["revision_before"] + 1_000_000_000
    assert "--config-out=/etc/k0s/k0s.yaml" in command_with("k0s restore", way)
    assert command_with("k0s install", way) == "sudo k0s install controller -c /etc/k0s/k0s.yaml"


def test_k0s_is_restored_on_a_new_host_from_the_companions(tmp_path: Path, snapshot: Path) -> None:
    way = on_new_host("k0s", snapshot, tmp_path / "new")
    files = files_in(way.file)
    assert files["pki/ca.key"] == (tmp_path / "old/srv/k0s/pki/ca.key").read_bytes()
    assert files["k0s.yaml"] == (tmp_path / "old/opt/k0s.yaml").read_bytes()
    assert any("addresses of the backed-up host" in note for note in way.notes)


def test_a_backup_in_a_repository_is_enough_for_a_new_host(tmp_path: Path, snapshot: Path, capsys: Capture) -> None:
    cli, old = RepositoryCli(tmp_path, capsys), HOSTS["k0s"]().write(tmp_path / "old")
    cli.found()
    assert (
        cli.run("backup", cli.place, "--from", snapshot, "--with-companions", "k0s", BACKSTAY_HOST_ROOT=str(old)) == 0
    )
    assert cli.run("recover", "--from", cli.place, "-i", cli.key, BACKSTAY_HOST_ROOT=str(tmp_path / "new")) != 0
    assert "add --for k0s" in " ".join(cli.err.split())
    words = ("recover", "--from", cli.place, "-i", cli.key, "--for", "k0s", "-o", "json")
    assert cli.run(*words, BACKSTAY_HOST_ROOT=str(tmp_path / "new")) == ExitStatus.WARNINGS, cli.err
    assert files_in(json.loads(cli.out)["file"]).keys() >= {"etcd-snapshot.db", "k0s.yaml", "pki/ca.key"}


def test_a_controller_of_k0s_joins_with_a_token_and_without_a_connection(
    refusing: str, tmp_path: Path, capsys: Capture
) -> None:
    """Its etcd accepts clients only on the loopback address."""
    way = prepared(HOSTS["k0s"]().write(tmp_path), capsys, "--join", f"https://{refusing}")
    assert command_with("leave", way) == "sudo k0s etcd leave --peer-address 10.0.0.1"
    assert command_with("install", way) == (
        "sudo k0s install controller --force --token-file /etc/k0s/join-token "
        "--config=/opt/k0s.yaml --data-dir=/srv/k0s --enable-worker=true"
    )


def test_openshift_gets_a_folder_with_only_the_snapshot_that_was_named(tmp_path: Path, capsys: Capture) -> None:
    """Its script takes the last snapshot and the last archive of a folder, and raises the revision itself."""
    backups, root = tmp_path / "backups", HOSTS["openshift"]().write(tmp_path / "host")
    backups.mkdir()
    for day, version in (("20", "3.5.35"), ("25", "3.6.16")):
        (backups / f"snapshot_12-{day}.db").write_bytes(golden.snapshot(version))
        pack(backups / f"static_kuberesources_12-{day}.tar.gz", {"static-pod-resources/day": day.encode()})
    way = prepared(root, capsys, "--from", backups / "snapshot_12-20.db")
    snapshot, archive = sorted(Path(way["file"]).iterdir())
    assert snapshot.match("snapshot_*.db") and archive.match("static_kuberesources_*.tar.gz")
    assert files_in(archive) == {"static-pod-resources/day": b"20"}
    hashes = []
    for path in (snapshot, backups / "snapshot_12-20.db"):
        assert run(["hashkv", str(path), "-w", "json"], {}) == 0
        hashes.append(json.loads(capsys.readouterr().out))
    assert hashes[0] == hashes[1]
    assert command_with("cluster-restore.sh", way).endswith(f"cluster-restore.sh {way['file']}")
    assert way["steps"][0]["where"] == "cp2", "this host has the folder"


def test_openshift_gets_its_archive_from_the_companions(
    tmp_path: Path, snapshot: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    way, installed = on_new_host("openshift", snapshot, tmp_path / "laptop"), HOSTS["openshift"]()
    files = files_in(Path(way.file, "static_kuberesources_1.tar.gz"))
    assert {f"/etc/kubernetes/{name}" for name in files} == {*installed.needed, installed.encryption}
    assert any("copy the directory to gold" in note for note in way.notes)


def test_the_restore_of_openshift_typed_twice_keeps_the_original_data(
    tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    root = HOSTS["openshift"]().write(tmp_path / "host")
    way = prepared(root, capsys, "--from", snapshot)
    assert any("the current ones from this host" in note for note in way["notes"])
    data, kept = root / "var/lib/etcd/member", root / "var/lib/etcd-backup"
    script = f"rm -rf {kept}/member; mkdir -p {kept}; mv {data} {kept}/; mkdir {data}; echo restored > {data}/db"
    write(root, {"/var/lib/etcd/member/db": "original\n", "/restore": script})
    typed = command_with("cluster-restore.sh", way).replace(
        "sudo -E /usr/local/bin/cluster-restore.sh", f"sh {root}/restore"
    )
    for _ in range(2):
        subprocess.run(
            ["sh", "-c", typed.replace("sudo ", "").replace(" /var/lib/etcd-backup", f" {kept}")], check=True
        )
    assert sorted(path.read_text() for path in kept.rglob("db")) == ["original\n", "restored\n"]


@pytest.mark.parametrize("case", ["k0s", "openshift", "damaged archive"])
def test_a_restore_that_would_fail_after_stopping_etcd_is_refused(
    case: str, tmp_path: Path, snapshot: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    if case == "damaged archive":
        snapshot = snapshot.rename(tmp_path / "snapshot_1.db")
        archive = pack(tmp_path / "static_kuberesources_1.tar.gz", {f"{Path(RESOURCES).name}/a": b"a"})
        archive.write_bytes(archive.read_bytes()[:-6])
    before = sorted(tmp_path.rglob("*"))
    status = recover(tmp_path / "new", "--from", snapshot, "--for", "k0s" if case == "k0s" else "openshift")
    said = capsys.readouterr()
    assert (status, said.out, "companions-missing" in said.err) == (ExitStatus.NOT_RESTORABLE, "", True)
    log = tmp_path / "new/var/lib/backstay/log/recover.log"
    assert set(tmp_path.rglob("*")) == {*before, log, *log.parents[:5]}


def test_talos_looks_at_the_volume_of_etcd_and_keeps_its_data_before_it_wipes(
    tmp_path: Path, snapshot: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Wiping EPHEMERAL leaves the data of a dedicated volume, and the bootstrap then fails."""
    monkeypatch.chdir(tmp_path)
    way = prepared(tmp_path, capsys, "--from", snapshot, "--for", "talos")
    assert [shlex.split(step["command"])[3] for step in way["steps"]][-4:] == ["copy", "get", "reset", "bootstrap"]
    assert "EPHEMERAL,ETCD" in way["steps"][-3]["what"]
    assert command_with("bootstrap", way).endswith(f"--recover-from={way['file']}")
    assert list(tmp_path.glob("reset-*.db")) == [Path(way["file"])]


@pytest.mark.parametrize("words", [("recover", "--from", "etcd.db"), ("config", "init", "--to", "backups")])
def test_microk8s_is_told_that_it_has_dqlite(
    words: tuple[str, ...],
    tmp_path: Path,
    snapshot: Path,
    capsys: Capture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    root = distribution_hosts.microk8s("unix:///backend/kine.sock:12379").write(tmp_path / "host")
    assert run(words, {"BACKSTAY_HOST_ROOT": str(root), "HOME": str(tmp_path)}) != 0
    said = " ".join(capsys.readouterr().err.split())
    assert "dqlite instead of etcd" in said
    assert "microk8s dbctl backup" in said


@pytest.mark.parametrize("words", [("snapshot", "save", "backup.db"), ("doctor",)])
@pytest.mark.parametrize(
    "label", [{"io.x-k8s.kind.role": "control-plane"}, {"created_by.minikube.sigs.k8s.io": "true"}]
)
def test_a_laptop_is_told_in_which_container_its_etcd_runs(
    words: tuple[str, ...],
    label: dict[str, str],
    tmp_path: Path,
    capsys: Capture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    for name, labels, runs in (("ended", label, False), ("idle", {}, True), ("node", label, True)):
        file = tmp_path / "var/lib/docker/containers" / name / "config.v2.json"
        file.parent.mkdir(parents=True)
        file.write_text(json.dumps({"Name": f"/{name}", "State": {"Running": runs}, "Config": {"Labels": labels}}))
    assert run(words, {"BACKSTAY_HOST_ROOT": str(tmp_path), "HOME": str(tmp_path)}) != 0
    said = " ".join("".join(capsys.readouterr()).split())
    assert "inside container node," in said
    assert "#kind-and-minikube" in said


@pytest.mark.parametrize("name", ["k3s", "k0s"])
def test_a_host_that_backstay_cannot_stop_and_start_refuses_to_apply(
    name: str, tmp_path: Path, snapshot: Path, capsys: Capture
) -> None:
    root = HOSTS[name]().write(tmp_path / "host")
    (root / "srv/k0s/pki/etcd/ca.crt").unlink(missing_ok=True)
    assert recover(root, "--from", snapshot, "--apply", "--yes") not in (0, ExitStatus.WARNINGS)
    assert "omit --apply" in " ".join(capsys.readouterr().err.split())
    assert [path.name for path in (root / "var/lib/backstay").iterdir()] == ["log"]


@pytest.mark.parametrize(
    ("is_terminal", "words", "prints_steps"),
    [(True, (), False), (False, ("--apply",), False), (False, (), True)]
    + [(True, words, True) for words in (("--yes",), ("-o", "json"), ("--for", "k0s"))],
)
def test_only_a_person_or_apply_makes_recover_stop_k0s(
    is_terminal: bool,
    words: tuple[str, ...],
    prints_steps: bool,
    tmp_path: Path,
    snapshot: Path,
    capsys: Capture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Scripts for earlier releases type the printed steps."""
    for stream in ("stdin", "stdout"):
        monkeypatch.setattr(f"sys.{stream}.isatty", lambda: is_terminal)
    monkeypatch.setattr(Conversation, "bootstrap", lambda *_: ExitStatus.OK)
    status = recover(HOSTS["k0s"]().write(tmp_path / "host"), "--from", snapshot, *words)
    assert (status == ExitStatus.WARNINGS, "k0s restore" in capsys.readouterr().out) == (prints_steps, prints_steps)
