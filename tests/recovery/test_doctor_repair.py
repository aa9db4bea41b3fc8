"""`doctor --fix` and `--undo`, interrupted after each line of their journal: the next `doctor` finishes or undoes the repair."""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.doctor.repairs import executor
from backstay.doctor.repairs.steps import Compact, Move, Repair, RestartPod, WriteFile
from tests.support.harness import peers
from tests.support.harness.sampling import also_in_integration
from tests.support.hosts.three_hosts import command
from tests.support.incidents.recoveries import fill
from tests.support.incidents.refusing_etcd import KEYS, SKIPPED, Scene

KILLED = """
import os, signal, sys
from backstay.cli.app import run
from backstay.recover.journal_lines import Journal
root, last, *words = sys.argv[1:]
add = Journal.add
def add_and_die(self, kind, **fields):
    if last == f"before {kind} {fields.get('step', '')}".strip():
        os.kill(os.getpid(), signal.SIGKILL)
    add(self, kind, **fields)
Journal.add = add_and_die
run(["doctor", "--yes", "--quiet", *words], {"BACKSTAY_HOST_ROOT": root, "PATH": ""})
"""
HUNG_UP = """
import os, signal, sys
from backstay.__main__ import main
from backstay.recover.journal_lines import Journal
add = Journal.add
def hang_up_and_add(self, kind, **fields):
    os.kill(os.getpid(), signal.SIGHUP)
    add(self, kind, **fields)
Journal.add = hang_up_and_add
signal.signal(signal.SIGHUP, signal.SIG_DFL)
main()
"""
STEPS = ("1", "2", "3")
"""A new key, its certificate, and the restart."""
OF_FIX = (*(f"before {kind} {step}" for step in STEPS for kind in ("done", "began")), "before finished")
OF_UNDO = (*(f"before undone {step}" for step in STEPS), "before rolled-back")


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with Scene(tmp_path_factory.mktemp("repair"), peers.newest()) as found:
        yield found


@pytest.fixture
def broken(scene: Scene) -> Iterator[dict[Path, object]]:
    """The files of the host, whose server key is empty. Afterwards it is healthy again."""
    key = scene.plane.path("/etc/kubernetes/pki/etcd/server.key")
    scene.stop()
    key.write_bytes(b"")
    scene.plane.kubelet.go_on()
    yield scene.files()
    scene.plane.issue_certificates()


def killed(scene: Scene, moment: str, *words: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", KILLED, scene.root, moment, "--skip", SKIPPED, *words], capture_output=True, check=False
    )
    assert done.returncode == -signal.SIGKILL, done.stderr
    assert scene.doctor("--only", "installation")["cause"] == "repair-open"


@pytest.mark.parametrize("moment", also_in_integration(OF_FIX, 1))
def test_a_killed_repair_is_finished_by_the_next_command(moment: str, scene: Scene, broken: dict[Path, object]) -> None:
    killed(scene, moment, "--fix", "--cause", "certificate-wrong")
    fixed = scene.fix("--cause", "repair-open")
    assert (fixed["outcome"]["state"], fixed["cause"], scene.count()) == ("repaired", "none", KEYS)


def test_the_keys_are_compared_although_etcd_has_written_during_the_first_read(
    scene: Scene, broken: dict[Path, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    open_store = executor.open_store

    def open_during_a_start(path: Path, **options: bool) -> object:
        monkeypatch.setattr(executor, "open_store", open_store)
        path.touch()
        return open_store(path, **options)

    monkeypatch.setattr(executor, "open_store", open_during_a_start)
    fixed = scene.doctor("--fix", "--cause", "certificate-wrong", "--yes")
    assert executor.open_store is open_store
    assert "did not change" in fixed["outcome"]["proof"]


@pytest.mark.parametrize("moment", OF_FIX)
def test_a_killed_repair_can_be_undone(moment: str, scene: Scene, broken: dict[Path, object]) -> None:
    killed(scene, moment, "--fix", "--cause", "certificate-wrong")
    assert scene.doctor("--undo", "--yes")["cause"] == "certificate-wrong"
    assert scene.files() == broken


@pytest.mark.parametrize("moment", OF_UNDO)
def test_a_killed_undo_is_finished_by_the_next_command(moment: str, scene: Scene, broken: dict[Path, object]) -> None:
    assert scene.fix("--cause", "certificate-wrong")["cause"] == "none"
    killed(scene, moment, "--undo")
    assert scene.doctor("--fix", "--yes")["outcome"]["state"] == "undone"
    assert scene.files() == broken


def test_an_undo_does_not_overwrite_what_somebody_has_changed_since(scene: Scene, broken: dict[Path, object]) -> None:
    assert scene.fix("--cause", "certificate-wrong")["cause"] == "none"
    scene.plane.issue_certificates()
    renewed = scene.files()
    assert "repair-refused" in scene.type("backstay doctor --undo --yes").stderr
    assert scene.files() == renewed


@pytest.mark.parametrize("harm", ("other keys", "no start", "a failed step"))
def test_a_repair_that_does_harm_is_undone(harm: str, scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """The repair stands for a wrong diagnosis of a healthy etcd."""
    scene.plane.kubelet.go_on()
    scene.wait_serving()
    manifest, before = scene.plane.manifests / "etcd.yaml", scene.files()
    wrong = {"other keys": ("/var/lib/etcd\n", "/var/lib/etcd/new\n")}.get(harm, ("--logger=zap", "--debug"))
    edit = WriteFile.of("do harm", manifest, manifest.read_text().replace(*wrong, 1))
    failing = (Move(scene.root / "absent", scene.root / "target"),) if harm == "a failed step" else ()
    repair = Repair(
        "harm", (edit, *failing, RestartPod("etcd", manifest, is_changed=True, data_dirs=(str(scene.plane.data),)))
    )
    monkeypatch.setattr(executor, "repair_for", lambda *given, **named: repair)
    monkeypatch.setattr(executor, "FIRST_PAUSE_SECONDS", 1.0)
    outcome = scene.doctor("--fix", "--yes")["outcome"]
    assert outcome["state"] == "undone"
    assert manifest.read_bytes() == before[manifest][3]
    scene.plane.wait_for(lambda: scene.count() == KEYS, "the keys are not back")
    assert Path(outcome["journal"]).with_name("before.db").exists()


def test_an_undo_shows_the_writes_that_etcd_will_no_longer_serve(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    scene.stop()
    other = Path(shutil.copytree(scene.data / "member", scene.data / "other/member")).parent
    scene.plane.kubelet.go_on()
    scene.wait_serving()
    manifest = scene.plane.manifests / "etcd.yaml"
    edit = WriteFile.of("switch", manifest, manifest.read_text().replace("/var/lib/etcd\n", "/var/lib/etcd/other\n", 1))
    restart = RestartPod("etcd", manifest, is_changed=True, data_dirs=(str(scene.data),))
    repair = Repair("use other data", (edit, restart), keys_from=other)
    monkeypatch.setattr(executor, "repair_for", lambda *given, **named: repair)
    assert scene.doctor("--fix", "--yes")["outcome"]["state"] == "repaired"
    fill(scene.plane, 7)
    _, _, plan = command(scene.plane, "doctor", "--undo", "--dry-run")
    assert "etcd has stored 7 writes since the repair" in plan and f"will remain in {other}" in plan
    assert "7 writes" in scene.doctor("--undo", "--yes")["warning"]
    scene.stop()
    shutil.rmtree(other)


def test_a_compaction_is_never_called_undone(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    scene.plane.kubelet.go_on()
    scene.wait_serving()
    repair = Repair("compact", (Compact(revision=2),))
    monkeypatch.setattr(executor, "repair_for", lambda *given, **named: repair)
    assert scene.doctor("--fix", "--yes")["outcome"]["state"] == "repaired"
    status, out, _ = command(scene.plane, "doctor", "--undo", "--yes", "--only", "processes", "-o", "json")
    assert (status, json.loads(out)["outcome"]["state"]) == (3, "not-undone")
    assert "step 1: done" in scene.plane.path("/var/lib/backstay/log/repair.log").read_text()


def test_a_closed_terminal_does_not_end_a_repair(scene: Scene, broken: dict[Path, object]) -> None:
    words = ("doctor", "--fix", "--cause", "certificate-wrong", "--yes", "--quiet", "--skip", SKIPPED, "-o", "json")
    environment = {**os.environ, "BACKSTAY_HOST_ROOT": str(scene.root), "PATH": ""}
    done = subprocess.run([sys.executable, "-c", HUNG_UP, *words], env=environment, capture_output=True, check=False)
    assert json.loads(done.stdout)["outcome"]["state"] == "repaired", done.stderr
