"""`backstay recover` as a person meets it: the plan, the refusals with their next step, the report."""

from __future__ import annotations

import fcntl
import json
import os
import subprocess
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay import errors
from backstay.cli.app import run
from backstay.errors import ExitStatus
from backstay.host import DiskSpace, LocalHost
from backstay.host.control_plane import STOP_ORDER
from backstay.recover import gather_facts
from backstay.recover.journal import DIRECTORY
from backstay.runtime.clock import SystemClock
from tests.support import golden
from tests.support.kubelet import MEMBER_NAME, ControlPlane
from tests.support.peers import Peer
from tests.support.recoveries import break_log, fill, save

UNIT = "/etc/systemd/system/etcd.service"


@pytest.fixture
def snapshot(tmp_path: Path) -> Path:
    path = tmp_path / "etcd.db"
    path.write_bytes(golden.snapshot("3.6.16"))
    return path


@pytest.fixture
def node(newest_peer: Peer, tmp_path: Path) -> ControlPlane:
    """The files of a kubeadm node on which nothing runs."""
    return ControlPlane(tmp_path / "host", newest_peer)


def recover(root: Path, *arguments: str | Path) -> int:
    environment = {"BACKSTAY_HOST_ROOT": str(root), "PATH": ""}
    return run(("recover", *map(str, arguments)), environment)


def refusal(root: Path, capsys: pytest.CaptureFixture[str], *arguments: str | Path) -> tuple[int, str]:
    """The status and what was said, without line breaks."""
    status = recover(root, *arguments)
    said = capsys.readouterr()
    assert said.out == ""
    return status, " ".join(said.err.split())


def test_the_plan_is_printed_and_nothing_is_changed(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before = sorted(node.root.rglob("*"))
    assert recover(node.root, "--from", snapshot, "--plan") == 0
    out = capsys.readouterr().out
    assert out.startswith("Plan (nothing was changed)\n")
    assert "stop kube-apiserver, kube-controller-manager, kube-scheduler, etcd" in out
    assert "SECONDS" in out
    assert "no etcd program was found on this host (specify one with --etcd)" in out
    assert recover(node.root, "--from", snapshot, "--dry-run", "-o", "json") == 0
    plan = json.loads(capsys.readouterr().out)
    assert plan["cluster_name"] == MEMBER_NAME
    assert [step["name"] for step in plan["steps"]][:5] == ["check", "restore", "prove", "stop", "exchange"]
    assert all(step["seconds"] > 0 for step in plan["steps"])
    assert sorted(node.root.rglob("*")) == before


def test_a_change_while_facts_are_gathered_invalidates_the_plan(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another recovery may begin and end in that time."""
    looked: list[datetime] = []

    def gather(*arguments: Any) -> Any:
        looked.append(SystemClock().now())
        return gather_facts(*arguments)

    monkeypatch.setattr("backstay.cli.commands.recover.prompts.gather_facts", gather)
    assert recover(node.root, "--from", snapshot, "--dry-run", "-o", "json") == 0
    assert datetime.fromisoformat(json.loads(capsys.readouterr().out)["began"]) <= looked[0]


def test_the_whole_story_on_the_command_line(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, 30)
        taken = save(plane, tmp_path / "etcd.db")
        assert recover(plane.root, "--from", taken, "--yes") == ExitStatus.REFUSED
        assert f"--cluster-name {MEMBER_NAME}" in capsys.readouterr().err
        with plane.client() as client:
            client.kv.put(b"/registry/pods/default/late", b"1")
        break_log(plane)
        plane.kubelet.go_on()
        assert recover(plane.root, "--from", taken, "--etcd", newest_peer.etcd, "--yes") == 0
        said = capsys.readouterr()
        assert "Plan\n" in said.err
        assert "Proven by:   a real etcd in quarantine" in said.out
        assert "Lost: revisions written after the snapshot: 1 " in said.out
        assert "/registry/pods/default/late" in said.out
        assert "systemctl restart kubelet" in said.out
        plane.wait_ready()
        assert recover(plane.root, "--resume") == ExitStatus.USAGE
        assert "no interrupted recovery" in capsys.readouterr().err


def test_a_host_without_etcd_gets_a_next_step(
    tmp_path: Path, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "empty").mkdir()
    status, said = refusal(tmp_path / "empty", capsys, "--from", snapshot)
    assert status == ExitStatus.SOURCE_UNREACHABLE
    assert "no etcd was found on this host" in said
    assert "next: run the command on a control-plane host" in said


def test_missing_write_permission_leads_to_sudo(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "access", lambda path, mode: not mode & os.W_OK)
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.KEY_OR_PERMISSION
    assert "next: run the same command with sudo" in said


@pytest.mark.parametrize("name", ["etcd", "kube-apiserver"])
def test_a_manifest_that_does_not_parse_is_named(
    name: str, node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manifest = node.manifests / f"{name}.yaml"
    manifest.write_text("kind: Pod\nspec: [unclosed\n")
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.USAGE
    assert "cannot be read" in said
    assert str(manifest) in said
    assert "kubeadm init phase" in said


def test_a_manifest_that_was_moved_away_is_missed(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (node.manifests / "etcd.yaml").rename(node.root / "etc/kubernetes/etcd.yaml")
    (node.manifests / "kube-apiserver.yaml").unlink()
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.USAGE
    assert f"move etcd's manifest back to {node.manifests / 'etcd.yaml'}" in said


def test_one_of_two_data_directories_must_be_specified(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    other = node.path("/srv/etcd")
    for directory in (node.data, other):
        (directory / "member/snap").mkdir(parents=True)
    node.path(UNIT).parent.mkdir(parents=True)
    node.path(UNIT).write_text("[Service]\nExecStart=/usr/bin/etcd --name two --data-dir /srv/etcd\n")
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.USAGE
    assert f"specify the directory to recover: --data-dir {node.data} or --data-dir {other}" in said
    assert recover(node.root, "--from", snapshot, "--plan", "--data-dir", node.data) == 0
    assert f"Data:     {node.data}" in capsys.readouterr().out
    status, said = refusal(node.root, capsys, "--from", snapshot, "--data-dir", node.root / "elsewhere")
    assert status == ExitStatus.USAGE


def test_a_directory_on_which_etcd_waits_for_a_majority_is_freed_by_standing_by(
    node: ControlPlane, capsys: pytest.CaptureFixture[str]
) -> None:
    database = node.data / "member/snap/db"
    database.parent.mkdir(parents=True)
    with database.open("wb") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        status, said = refusal(node.root, capsys, "--from", node.data)
    assert status == errors.DIRECTORY_IN_USE.exit_status
    assert "stop the control plane of this host with `sudo backstay recover --stand-by --for" in said


def test_every_other_member_must_be_accounted_for(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = [word for word in node.etcd_command() if not word.startswith("--initial-cluster=")]
    peers = f"--initial-cluster={MEMBER_NAME}=http://127.0.0.1:{node.ports.peer},second=http://127.0.0.2:1"
    node.write_manifest("etcd", [*command, peers])
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.REFUSED
    assert "etcd on second could continue the old cluster" in said
    assert "--gone second" in said
    assert sorted(each.stem for each in node.manifests.iterdir()) == sorted(STOP_ORDER)
    assert recover(node.root, "--from", snapshot, "--plan") == 0
    plan = " ".join(capsys.readouterr().out.split())
    assert "until second have joined, everything depends on this disk" in plan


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
    assert typed_twice(back) == before, "without `server:` an empty disk founds an empty cluster"
    settings.unlink()
    unit = tmp_path / "etc/systemd/system/k3s.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(
        "[Service]\nExecStart=/usr/local/bin/k3s server --data-dir /srv/k3s --server https://10.0.0.2:6443\n"
    )
    assert recover(tmp_path, "--from", snapshot, "--dry-run") == 0
    assert "sudo sed" not in capsys.readouterr().out, "a command that is typed knows nothing of the unit's flags"


def test_a_joining_server_gets_the_setting_that_prevents_a_bootstrap(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """k3s refuses the server with "duplicate node name found" until its old member and node are removed."""
    root = tmp_path / "host"
    (root / "var/lib/rancher/k3s/server/db/etcd").mkdir(parents=True)
    (root / "var/lib/rancher/k3s/server/db/etcd/config").write_text("name: control-2-5f0c1a2b\n")
    (root / "etc").mkdir()
    (root / "etc/hostname").write_text("control-2\n")
    settings = root / "etc/rancher/k3s/config.yaml"
    settings.parent.mkdir(parents=True)
    settings.write_text("token: abc\n")
    for number in range(2):
        assert recover(root, "--join", "https://10.0.0.1:2379", "--yes") == ExitStatus.WARNINGS
        said = capsys.readouterr().out
        assert "kubectl delete node control-2 " in said
        assert "sudo systemctl start k3s" in said
        move = next(word for word in said.splitlines() if "sudo mv " in word).partition("sudo ")[2].partition("  ")[0]
        assert "$(date +%s)" in move
        move = move.replace(" /var/", f" {root}/var/").replace("$(date +%s)", str(number))
        subprocess.run(["sh", "-c", move], check=True)
        (root / "var/lib/rancher/k3s/server/db/etcd").mkdir(parents=True)  # what the service makes anew
        assert settings.read_text() == "token: abc\nserver: https://10.0.0.1:6443\n"
    kept = list((root / "var/lib/rancher/k3s/server").glob("db.before-recover-*"))
    assert [sorted(each.name for each in place.iterdir()) for place in kept] == [["etcd"]] * 2


@pytest.mark.parametrize(
    ("distribution", "said"), [("openshift", "cluster-restore.sh"), ("talos", "bootstrap --recover-from=")]
)
def test_a_distribution_without_a_shell_of_ours_gets_its_list(
    distribution: str,
    said: str,
    tmp_path: Path,
    snapshot: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    assert recover(tmp_path, "--from", snapshot, "--for", distribution) == ExitStatus.WARNINGS
    out = capsys.readouterr().out
    assert said in out
    assert len(list(tmp_path.glob("reset-*.db"))) == (distribution == "talos")


def test_a_damaged_snapshot_is_refused_before_anything_stops(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    snapshot.write_bytes(golden.damaged("05-flip-in-value"))
    status, _ = refusal(node.root, capsys, "--from", snapshot, "--yes")
    assert status == ExitStatus.VERIFICATION_FAILED
    assert sorted(each.stem for each in node.manifests.iterdir()) == sorted(STOP_ORDER)
    assert not node.path(DIRECTORY).exists()


def test_a_full_disk_is_refused_before_anything_stops(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    full = DiskSpace("/", "ext4", 10**9, 10**6, 0, 0, False)
    monkeypatch.setattr(LocalHost, "disk", lambda self, path: full)
    status, said = refusal(node.root, capsys, "--from", snapshot, "--yes")
    assert status == ExitStatus.STORAGE
    assert "has too little free space for the restored data" in said
    assert "next: delete or move files on this disk" in said
    assert not node.path(DIRECTORY).exists()


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ((), "add --from FILE"),
        (("--resume", "--rollback"), "--resume and --rollback cannot be combined"),
        (("--from", "x", "--resume"), "--from and --resume cannot be combined"),
        (("--resume",), "no interrupted recovery"),
        (("--rollback",), "no recovery that could be undone"),  # and no question before that is said
        (("--from", "no-such-file"), "does not exist"),
    ],
)
def test_invalid_combinations_of_options_are_refused(
    arguments: tuple[str, ...], said: str, node: ControlPlane, capsys: pytest.CaptureFixture[str]
) -> None:
    status, told = refusal(node.root, capsys, *arguments)
    assert status in (ExitStatus.USAGE, ExitStatus.SOURCE_UNREACHABLE)
    assert said in told
