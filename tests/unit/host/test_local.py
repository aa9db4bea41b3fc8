"""The host port tells what the machine is, and a scratch root only what belongs to it."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay.cluster.start_timeouts import seconds_to_start
from backstay.host import LocalHost, Process, systemd
from backstay.host.containers import Crictl
from backstay.host.control_plane import Component, Supervisor
from backstay.host.member.find import Members
from backstay.host.procfs import processes, sockets

LISTENS_UNTIL_TOLD = (
    "import socket,sys; s=socket.create_server(('127.0.0.1',0)); print(s.getsockname()[1],flush=True); input()"
)

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"


@contextmanager
def listening_process(root: Path) -> Iterator[tuple[int, int]]:
    """A process that names `root` on its command line and listens; yields its id and port."""
    command = [sys.executable, "-c", LISTENS_UNTIL_TOLD, f"--data-dir={root}/var/lib/etcd"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        try:
            yield child.pid, int(child.stdout.readline())
        finally:
            child.kill()


def test_a_flag_is_found_in_both_spellings() -> None:
    process = Process(1, "etcd", ("etcd", "--name=one", "--data-dir", "/var/lib/etcd", "-debug"), 0)
    assert process.flag("name") == "one"
    assert process.flag("data-dir") == "/var/lib/etcd"
    assert process.flag("debug") is None


def test_a_scratch_root_owns_only_the_processes_that_name_it(tmp_path: Path) -> None:
    host = LocalHost(tmp_path)
    with listening_process(tmp_path) as (pid, port):
        assert [each.pid for each in host.processes()] == [pid]
        assert host.processes()[0].flag("data-dir") == f"{tmp_path}/var/lib/etcd"
        (listener,) = host.listeners()
        assert (listener.port, listener.pid, listener.is_loopback) == (port, pid, True)
        assert host.is_running(pid)
        host.signal(pid, signal.SIGKILL)
    assert not host.is_running(pid)
    assert host.processes() == ()


def test_a_client_of_a_port_is_named(tmp_path: Path) -> None:
    with (
        listening_process(tmp_path) as (_, port),
        socket.create_connection(("127.0.0.1", port)) as client,
    ):
        (connection,) = LocalHost().connections(port)
        assert connection.remote_port == client.getsockname()[1]
        assert connection.pid == os.getpid()


def test_the_disk_of_a_path_that_does_not_exist_is_that_of_its_parent(tmp_path: Path) -> None:
    host = LocalHost(tmp_path)
    disk = host.disk(host.path("/var/lib/etcd"))
    assert disk is not None
    assert disk.total >= disk.available > 0


@pytest.mark.parametrize("escape", ["/../../etc/passwd", "../etc/passwd", "/var/../../etc/passwd"])
def test_no_path_leaves_the_root(tmp_path: Path, escape: str) -> None:
    assert LocalHost(tmp_path).path(escape).is_relative_to(tmp_path)


def test_a_name_with_blanks_and_parentheses_is_read(tmp_path: Path) -> None:
    entry = tmp_path / "42"
    entry.mkdir()
    (tmp_path / "uptime").write_text("100.00 50.00\n")
    (entry / "comm").write_text("a (b) c\n")
    (entry / "cmdline").write_bytes(b"a\0--flag=1\0")
    (entry / "stat").write_text("42 (a (b) c) S 1 " + " ".join(["0"] * 17) + " 5000 0 0\n")
    (found,) = processes(tmp_path)
    assert (found.name, found.arguments) == ("a (b) c", ("a", "--flag=1"))
    assert found.started_seconds_ago == pytest.approx(100 - 5000 / os.sysconf("SC_CLK_TCK"))


def test_addresses_of_both_families_are_read(tmp_path: Path) -> None:
    (tmp_path / "net").mkdir()
    (tmp_path / "net" / "tcp").write_text(HEAD + "   0: 0100007F:094B 00000000:0000 0A 0:0 00:0 0 0 0 31337 1\n")
    mapped = "0000000000000000FFFF00000100007F"
    (tmp_path / "net" / "tcp6").write_text(HEAD + f"   0: {mapped}:094B {'0' * 32}:0000 0A 0:0 00:0 0 0 0 31338 1\n")
    first, second = sockets(tmp_path)
    assert (first.local_address, first.local_port, first.inode) == ("127.0.0.1", 2379, "31337")
    assert second.local_address == "127.0.0.1"


def test_a_connection_that_the_kernel_lists_twice_counts_once(tmp_path: Path) -> None:
    """As Linux 6.18 listed one, once in 760 times beside other connections; it was accepted between the two rows."""
    (tmp_path / "net").mkdir()
    server, client = "0100007F:094B", "0100007F:8603"
    ends = ((server, "00000000:0000", "0A", 7), (server, "00000000:0000", "0A", 8))  # two processes listen at one port
    ends += ((client, server, "01", 9), (server, client, "01", 0), (server, client, "01", 10))
    rows = [f"   0: {local} {remote} {state} 0:0 00:0 0 0 0 {inode} 1\n" for local, remote, state, inode in ends]
    (tmp_path / "net" / "tcp").write_text(HEAD + "".join(rows))
    assert [each.inode for each in sockets(tmp_path)] == ["7", "8", "9", "10"]
    (connection,) = LocalHost(proc_directory=tmp_path).connections(2379)
    assert connection.remote_port == 0x8603


STATIC, MADE_BY_API_SERVER = "4b2a1f7c9d3e8a6b5c0d1e2f3a4b5c6d", "0f3b7c1a-9d2e-4c5b-8a7f-112233445566"


def test_an_etcd_in_a_pod_of_a_user_is_not_that_of_the_host(tmp_path: Path) -> None:
    """It has the same name and the same --data-dir, as its container sees it."""
    (tmp_path / "self").mkdir()
    (tmp_path / "self" / "cgroup").write_text("0::/user.slice\n")
    groups = {
        10: f"0::/kubepods.slice/kubepods-burstable-pod{STATIC}.slice/cri-containerd-1.scope\n",
        11: f"0::/kubepods.slice/kubepods-pod{MADE_BY_API_SERVER.replace('-', '_')}.slice/cri-containerd-2.scope\n",
        12: f"12:pids:/kubepods/besteffort/pod{MADE_BY_API_SERVER}/3\n",
        13: "0::/system.slice/etcd.service\n",
    }
    for pid, group in groups.items():
        entry = tmp_path / str(pid)
        entry.mkdir()
        (entry / "comm").write_text("etcd\n")
        (entry / "cmdline").write_bytes(b"etcd\0--data-dir=/var/lib/etcd\0")
        (entry / "stat").write_text(f"{pid} (etcd) S 1 " + " ".join(["0"] * 20) + "\n")
        (entry / "cgroup").write_text(group)
    etcd = Component("etcd", Supervisor.STATIC_POD, "/etc/kubernetes/manifests/etcd.yaml", True, ("/var/lib/etcd",))
    host = LocalHost(proc_directory=tmp_path)
    assert [each.pid for each in Members(host).of_component(etcd).processes()] == [10, 13]


def test_containers_of_users_are_not_those_of_the_control_plane(tmp_path: Path) -> None:
    """A tenant's API server has the same name, and would be killed with the host's."""
    listed = [
        {
            "id": uid,
            "metadata": {"name": "kube-apiserver"},
            "state": "CONTAINER_RUNNING",
            "labels": {"io.kubernetes.pod.uid": uid},
        }
        for uid in (STATIC, MADE_BY_API_SERVER)
    ]
    program = tmp_path / "crictl"
    program.write_text(f"#!/bin/sh\necho '{json.dumps({'containers': listed})}'\n")
    program.chmod(0o700)
    assert [each.id for each in Crictl(program).list("kube-apiserver")] == [STATIC]


def test_a_unit_that_takes_its_time_has_not_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """systemd says when it has had enough; a large etcd needs minutes."""
    systemctl, tries = tmp_path / "systemctl", tmp_path / "tries"
    systemctl.write_text(f"""#!/bin/sh
case "$*" in *show*) printf 'LoadState=loaded\\nActiveState=deactivating\\n'; exit;; esac
echo "$3 $4" >> {tries}
[ $(wc -l < {tries}) -gt 2 ] || exec sleep 60
""")
    systemctl.chmod(0o755)
    monkeypatch.setattr(systemd, "COMMAND_SECONDS", 0.5)
    systemd.Systemd(systemctl).stop("etcd.service")
    assert tries.read_text().splitlines() == ["stop etcd.service"] * 3


def test_a_large_etcd_has_more_time_to_start(tmp_path: Path) -> None:
    """It reads its whole database first: a drill of eight gigabytes on a slow disk was called failed after a minute."""
    assert seconds_to_start(tmp_path, 60) == 60
    database = tmp_path / "member/snap/db"
    database.parent.mkdir(parents=True)
    with database.open("wb") as file:
        file.truncate(8 << 30)
    assert seconds_to_start(tmp_path, 60) > 5 * 60
