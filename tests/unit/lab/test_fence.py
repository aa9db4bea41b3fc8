"""A lab reaches no real cluster, whatever is typed: its gate refuses before anybody connects, and its shell knows none."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.errors import BackstayError
from backstay.lab.cluster.settings import make_settings
from backstay.lab.definition import load
from backstay.lab.isolation import process_marks
from backstay.lab.lifecycle import refuse_machine
from backstay.lab.shell import real_etcd, shell_environment, write_shell
from backstay.lab.state.directories import LabDirectory, LabsDirectory
from backstay.runtime.child_processes import python_command

OWN = {
    "KUBECONFIG": "~/.kube/config",
    "ETCDCTL_ENDPOINTS": "https://production:2379",
    "ETCDCTL_USER": "root:secret",
    "BACKSTAY_ENDPOINTS": "https://production:2379",
    "AWS_SECRET_ACCESS_KEY": "secret",
    "EDITOR": "vi",
    "PATH": os.environ["PATH"],
}


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> LabDirectory:
    """The files of a lab; nothing of it runs. Its etcdctl prints what it is started with."""
    made = LabsDirectory(tmp_path_factory.mktemp("labs")).of("exam")
    made.make()
    lab = load("exam")
    settings = make_settings(made, None, port_names=lab.ports, scheme="https")
    known = json.loads((made.behind / "lab.json").read_text())
    known["programs"] |= {key: ["/bin/echo"] for key in ("etcdctl", "etcdutl", "backstay")}
    (made.behind / "lab.json").write_text(json.dumps(known))
    write_shell(lab, made, settings)
    return made


def typed(place: LabDirectory, *words: str) -> subprocess.CompletedProcess[str]:
    """What a learner reads who types these words."""
    lab = load("exam")
    settings = make_settings_of(place)
    environment = shell_environment(lab, place, settings, OWN)
    program = place.behind / "bin" / words[0]
    return subprocess.run([program, *words[1:]], env=environment, capture_output=True, text=True, cwd=place.host)


def make_settings_of(place: LabDirectory):  # type: ignore[no-untyped-def]
    from backstay.lab.cluster.settings import read_settings

    return read_settings(place)


def test_the_shell_knows_none_of_the_learners_clusters(place: LabDirectory) -> None:
    environment = shell_environment(load("exam"), place, make_settings_of(place), OWN)
    said = " ".join(f"{name}={text}" for name, text in environment.items())
    assert "production" not in said and "secret" not in said
    assert environment["EDITOR"] == "vi"
    assert environment["KUBECONFIG"].startswith(str(place.behind))


def test_etcdctl_gets_the_endpoint_of_the_lab(place: LabDirectory) -> None:
    endpoint = make_settings_of(place).endpoint
    assert typed(place, "etcdctl", "get", "/").stdout == f"get / --endpoints={endpoint}\n"
    assert typed(place, "etcdctl", f"--endpoints={endpoint}", "get", "/").stdout == f"--endpoints={endpoint} get /\n"


@pytest.mark.parametrize("program", ["etcdctl", "backstay"])
def test_no_other_address_is_asked(program: str, place: LabDirectory) -> None:
    with socket.create_server(("127.0.0.1", 0)) as somebody:  # a real etcd of this machine, as it were
        somebody.settimeout(0.05)
        address = f"127.0.0.1:{somebody.getsockname()[1]}"
        done = typed(place, program, "--endpoints", address, "get", "/")
        assert done.returncode == 1
        assert f"{address} is not part of this lab" in done.stderr
        with pytest.raises(TimeoutError):
            somebody.accept()


def test_a_process_of_the_lab_cannot_connect_elsewhere(place: LabDirectory) -> None:
    with socket.create_server(("127.0.0.1", 0)) as somebody:
        port = somebody.getsockname()[1]
        code = (
            f"import socket; from backstay.lab.isolation import fence; fence.enable({str(place.behind)!r}); "
            f"socket.create_connection(('127.0.0.1', {port}))"
        )
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
        assert "is not part of this lab" in done.stderr


def test_a_path_of_a_real_server_is_answered_with_the_labs_path(place: LabDirectory) -> None:
    done = typed(place, "etcdutl", "snapshot", "restore", "x.db", "--data-dir=/var/lib/etcd-restore")
    assert "use var/lib/etcd-restore without the leading slash" in done.stderr


def test_a_lab_that_is_begun_in_another_finds_the_real_etcd(place: LabDirectory, tmp_path: Path) -> None:
    """In the shell of a lab, its stand-ins come first on the PATH."""
    environment = shell_environment(load("exam"), place, make_settings_of(place), OWN)
    real = tmp_path / "etcd"
    real.write_text("#!/bin/sh\necho 'etcd Version: 3.6.1'\n")
    real.chmod(0o755)
    found = real_etcd(None, environment | {"PATH": f"{place.behind}/bin{os.pathsep}{tmp_path}"})
    assert found is not None and found.path == real
    real.write_text("#!/bin/sh\necho 'etcd Version: 3.6.1'; echo 'backstay Version: 1.0.0'\n")
    assert real_etcd(real, environment) is None, "backstay under etcd's name is no real one"


def test_a_control_plane_is_refused_and_so_is_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(BackstayError, match="part of a cluster"):
        refuse_machine((tmp_path,))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(BackstayError, match="cannot be run as root"):
        refuse_machine((tmp_path / "absent",))


def test_only_marked_processes_are_killed() -> None:
    idle = [sys.executable, "-I", "-S", "-c", "import signal; signal.pause()"]
    with (
        subprocess.Popen(idle, env={process_marks.PROCESS: "one"}) as own,
        subprocess.Popen(idle, env={process_marks.PROCESS: "another"}) as foreign,
    ):
        assert own.pid in set(process_marks.marked("one")) or own.poll() is None
        ended = subprocess.run(
            python_command(process_marks.__name__, "one"), stdin=subprocess.DEVNULL, timeout=30, check=True
        )
        assert ended.returncode == 0
        assert own.wait(10) != 0
        assert foreign.poll() is None
        foreign.kill()
