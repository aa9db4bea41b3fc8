"""`backstay recover` as a person meets it: the plan, the refusals with their next step, the report."""

import fcntl
import json
import os
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.errors import ExitStatus
from backstay.host import DiskSpace, LocalHost
from backstay.host.control_plane import STOP_ORDER
from backstay.recover import gather_facts
from backstay.recover.journal import DIRECTORY
from backstay.runtime.clock import SystemClock
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import MEMBER_NAME, ControlPlane
from tests.support.incidents.recoveries import break_log, fill, save
from tests.support.samples import golden

pytestmark = pytest.mark.slow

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
    short = capsys.readouterr().out
    assert ("SECONDS" in short, "Use -v to show the steps" in short) == (False, True)
    assert recover(node.root, snapshot, "--plan", "-v") == 0
    out = capsys.readouterr().out
    assert out.startswith("Plan (nothing was changed)\n")
    assert "stop kube-apiserver, kube-controller-manager, kube-scheduler, etcd" in out
    assert "SECONDS" in out
    assert "no etcd binary was found on this host (specify one with --etcd)" in out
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

    monkeypatch.setattr("backstay.jobs.recovery.host.gather_facts", gather)
    assert recover(node.root, "--from", snapshot, "--dry-run", "-o", "json") == 0
    assert datetime.fromisoformat(json.loads(capsys.readouterr().out)["began"]) <= looked[0]


@pytest.mark.extended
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
        assert recover(plane.root, "--from", taken, "--etcd", newest_peer.etcd, "--yes", "-v") == 0
        said = capsys.readouterr()
        assert f"etcd on {MEMBER_NAME} is not serving requests.\n" in said.err
        summary = said.err.strip().split("\n\n")[-2]  # the phases follow it
        labels = [line.partition(":")[0] for line in summary.splitlines()]
        assert labels == ["Restores", "Data loss", "Restarts", "Old data"]
        assert "Verified by: a restore test with a real etcd" in said.out
        assert "\nLost: 1 revision, according to the old data" in said.out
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
    assert "run the command on a control-plane host" in said


def test_missing_write_permission_leads_to_sudo(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "access", lambda path, mode: not mode & os.W_OK)
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.KEY_OR_PERMISSION
    assert "next: rerun the command with sudo" in said


@pytest.mark.parametrize("name", ["etcd", "kube-apiserver"])
def test_a_manifest_that_does_not_parse_is_named(
    name: str, node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manifest = node.manifests / f"{name}.yaml"
    manifest.write_text("kind: Pod\nspec: [unclosed\n")
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.USAGE
    assert "cannot read a control-plane manifest" in said
    assert str(manifest) in said
    assert "kubeadm init phase" in said


def test_a_manifest_that_was_moved_away_is_missed(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (node.manifests / "etcd.yaml").rename(node.root / "etc/kubernetes/etcd.yaml")
    (node.manifests / "kube-apiserver.yaml").unlink()
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.USAGE
    assert f"move the etcd manifest back to {node.manifests / 'etcd.yaml'}" in said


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
    assert recover(node.root, "--from", snapshot, "--plan", "-v", "--data-dir", node.data) == 0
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
    assert status == errors.DirectoryInUse.kind.exit_status
    assert "stop the control plane with `sudo backstay recover --stand-by --for" in said


def test_every_other_member_must_be_accounted_for(
    node: ControlPlane, snapshot: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = [word for word in node.etcd_command() if not word.startswith("--initial-cluster=")]
    peers = f"--initial-cluster={MEMBER_NAME}=http://127.0.0.1:{node.ports.peer},second=http://127.0.0.2:1"
    node.write_manifest("etcd", [*command, peers])
    status, said = refusal(node.root, capsys, "--from", snapshot)
    assert status == ExitStatus.REFUSED
    assert "etcd on second could restart and bring the old cluster back" in said
    assert "--gone second" in said
    assert sorted(each.stem for each in node.manifests.iterdir()) == sorted(STOP_ORDER)
    assert recover(node.root, "--from", snapshot, "--plan", "-v") == 0
    plan = " ".join(capsys.readouterr().out.split())
    assert "cannot survive a disk failure until second have joined" in plan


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
    assert "not enough disk space for the restored data" in said
    assert "next: free up disk space" in said
    assert not node.path(DIRECTORY).exists()


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("--roll-forward",), "--roll-forward can only be used with --from"),
        (("--resume", "--rollback"), "--resume and --rollback cannot be combined"),
        (("--from", "x", "--resume"), "--from and --resume cannot be combined"),
        (("--resume",), "no interrupted recovery"),
        (("--rollback",), "no recovery to roll back"),  # and no question before that is said
        (("--from", "no-such-file"), "does not exist"),
    ],
)
def test_invalid_combinations_of_options_are_refused(
    arguments: tuple[str, ...], said: str, node: ControlPlane, capsys: pytest.CaptureFixture[str]
) -> None:
    status, told = refusal(node.root, capsys, *arguments)
    assert status in (ExitStatus.USAGE, ExitStatus.SOURCE_UNREACHABLE)
    assert said in told
