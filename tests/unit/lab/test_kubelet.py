"""The stand-in kubelet is as strict as the real one, where restores by hand go wrong."""

import os
import signal
import stat
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay.lab.cluster.kubelet import MANIFESTS, Kubelet
from backstay.lab.cluster.manifests import static_pod
from backstay.lab.cluster.pods import read_pods
from backstay.lab.cluster.scene import read_containers

PORTS = frozenset({4711})


class Host:
    """A host whose only program does nothing, and shows its flags in its command line."""

    def __init__(self, place: Path) -> None:
        self.root, self.behind = place / "host", place / "behind"
        (self.root / MANIFESTS).mkdir(parents=True)
        self.behind.mkdir()
        idle = [sys.executable, "-I", "-S", "-c", "import signal; signal.pause()"]
        self.kubelet = Kubelet(
            self.root, {"etcd": idle}, self.behind, ports=PORTS, look_seconds=0.02, restart_seconds=(0.05, 0.05)
        )

    def write(self, name: str, *flags: str, volume: str = "/var/lib/etcd") -> None:
        partial = self.root / MANIFESTS / f".{name}.new"
        text = static_pod("etcd", ["etcd", *flags], {"data": "/var/lib/etcd"})
        partial.write_text(text.replace("path: /var/lib/etcd", f"path: {volume}"))
        partial.replace(self.root / MANIFESTS / name)

    def command(self) -> str:
        """The command line of what runs now."""
        running = [each for each in read_containers(self.behind) if each.state == "Running"]
        return " ".join(running[0].command) if running else ""

    def wait_for(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 20
        while not condition():
            assert time.monotonic() < deadline, read_containers(self.behind)
            time.sleep(0.02)


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    made = Host(tmp_path)
    yield made
    made.kubelet.close()


def test_a_path_lies_where_the_volume_leads_and_is_made(host: Host) -> None:
    host.write("etcd.yaml", "--data-dir=/var/lib/etcd", volume="/srv/new")
    host.wait_for(lambda: f"--data-dir={host.root}/srv/new" in host.command())
    assert stat.filemode((host.root / "srv/new").stat().st_mode) == "drwxr-xr-x"


def test_a_file_in_the_place_of_a_directory_prevents_the_start(host: Host) -> None:
    (host.root / "data").touch()
    host.write("etcd.yaml", volume="/data")
    host.wait_for(lambda: any("/data is not a directory" in each.problem for each in read_containers(host.behind)))


def test_only_regular_files_with_a_valid_pod_count(tmp_path: Path) -> None:
    text = static_pod("etcd", ["etcd"], {})
    os.mkfifo(tmp_path / "pipe.yaml")
    (tmp_path / "etcd.yaml~").write_text(text)
    for name in ("kind", "apiVersion", "image"):
        (tmp_path / f"{name}.yaml").write_text(text.replace(f"{name}:", "misspelled:"))
    assert [pod.path.name for pod in read_pods(tmp_path)] == ["etcd.yaml~"]


def test_a_path_without_a_volume_lies_in_the_container(host: Host) -> None:
    host.write("etcd.yaml", "--data-dir=/var/lib/etcd-restore")
    host.wait_for(lambda: f"--data-dir={host.behind}/containers/etcd/var/lib/etcd-restore" in host.command())


def test_a_copy_waits_and_takes_the_place_of_the_edited_manifest(host: Host) -> None:
    host.write("etcd.yaml", "--name=old")
    host.wait_for(lambda: "--name=old" in host.command())
    host.write("etcd.yaml.bak", "--name=copy")
    host.write(".hidden", "--name=hidden")
    host.wait_for(lambda: '"waiting": {"etcd": 1}' in (host.behind / "containers.json").read_text())
    assert "--name=old" in host.command()
    host.write("etcd.yaml", "--name=new")
    host.wait_for(lambda: "--name=copy" in host.command())
    (host.root / MANIFESTS / "etcd.yaml.bak").unlink()
    host.wait_for(lambda: "--name=new" in host.command())


def test_the_kubelet_restarts_exited_pods_and_stops_removed_pods(host: Host) -> None:
    """The restart delay doubles, and must not overflow after a thousand restarts."""
    host.write("etcd.yaml", "--name=one")
    host.wait_for(lambda: host.kubelet.process("etcd") is not None)
    first = host.kubelet.process("etcd")
    assert first is not None
    host.kubelet._failures["etcd"] = 5000  # after a night of crashes too
    first.kill()
    host.wait_for(lambda: host.kubelet.process("etcd") not in (None, first))
    (host.root / MANIFESTS / "etcd.yaml").unlink()
    host.wait_for(lambda: host.kubelet.process("etcd") is None)


def test_a_removed_pod_runs_until_its_process_has_ended(host: Host) -> None:
    host.write("etcd.yaml")
    host.wait_for(lambda: host.kubelet.process("etcd") is not None)
    process = host.kubelet.process("etcd")
    status = Path(f"/proc/{process.pid}/status")
    process.send_signal(signal.SIGSTOP)
    host.wait_for(lambda: "(stopped)" in status.read_text())

    (host.root / MANIFESTS / "etcd.yaml").unlink()
    pending_sigterm = f"ShdPnd:\t{1 << (signal.SIGTERM - 1):016x}"
    host.wait_for(lambda: pending_sigterm in status.read_text())
    assert host.kubelet.process("etcd") is process

    process.send_signal(signal.SIGCONT)
    host.wait_for(lambda: host.kubelet.process("etcd") is None)


@pytest.mark.parametrize("url", ["https://0.0.0.0:4711", "https://127.0.0.1:2379", "http://10.0.0.1:4711"])
def test_no_server_listens_or_looks_elsewhere(url: str, host: Host) -> None:
    host.write("etcd.yaml", f"--listen-client-urls={url}")
    host.wait_for(lambda: any("is not part of this lab" in each.problem for each in read_containers(host.behind)))
    assert host.kubelet.process("etcd") is None
