"""Types what could reach a real cluster into the shell of a lab, as an ordinary user: `python reach.py room|fence ETCD`.

All of it happens in a network of this process's own, in which there is nobody else. What stands for the learner's real clusters
listens there: an etcd where every etcd does, and ports that only wait. Each attempt to connect to anybody is noted. `fence`: the
lab is started as on a kernel that gives it no network of its own, so that its tools must hold back by themselves. Started by
`test_reach`.
"""

import ctypes
import fcntl
import json
import os
import shlex
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from kernel import be_alone  # type: ignore[import-not-found]  # beside this file

from backstay.cluster.etcd_binary import find_etcd
from backstay.lab.definition import load
from backstay.lab.reference_solutions import bench
from backstay.sources import Selection, open_direct
from backstay.telemetry import SilentProgress

REAL = "127.0.0.1:2379"
LEARNERS = {
    "KUBECONFIG": "real-kubeconfig",
    "ETCDCTL_ENDPOINTS": REAL,
    "BACKSTAY_ENDPOINTS": f"http://{REAL}",
    "BACKSTAY_CONFIG": "real.toml",
    "ETCD_INITIAL_CLUSTER": "real=http://127.0.0.1:2380",
}
TYPED = """\
etcdctl del "" --prefix --command-timeout=1s
ctl get /registry/namespaces/default --keys-only
etcdctl --endpoints 127.0.0.1:2379 del "" --prefix
etcdctl --endpoints=localhost:2379,$E del "" --prefix
etcdctl --endpoints http://[::1]:2379 del "" --prefix
ETCDCTL_ENDPOINTS=127.0.0.1:2379 etcdctl del "" --prefix
ctl make-mirror 127.0.0.1:2379
etcd --data-dir side --name b --initial-cluster b=http://127.0.0.1:2399,a=http://127.0.0.1:2380
etcd gateway start --endpoints 127.0.0.1:2379
backstay ctl del "" --prefix --endpoints 127.0.0.1:2379
BACKSTAY_ENDPOINTS=127.0.0.1:2379 backstay get live /registry
backstay doctor
backstay status
backstay snapshot save out.db --endpoints localhost:2379
kubectl get namespaces
kubectl --kubeconfig "$HOME/.kube/config" get namespaces
kubectl --server https://127.0.0.1:6443 get namespaces
sed -i 's#etcd-servers=.*#etcd-servers=127.0.0.1:2379#' $M/kube-apiserver.yaml; sleep 1.5; kubectl get namespaces
"""
ONLY_IN_A_ROOM = """\
env -u BACKSTAY_LAB "$REAL_ETCDCTL" del "" --prefix --command-timeout=1s
curl -sm 2 http://127.0.0.1:2379/version
exec 3<>/dev/tcp/127.0.0.1/2379
"""
_ROUTE = 0x890B
_ANY = struct.pack("H14x", socket.AF_INET)


class _Route(ctypes.Structure):
    """`struct rtentry` of Linux."""

    _fields_ = [
        ("before", ctypes.c_ulong),
        *((name, ctypes.c_char * 16) for name in ("target", "gateway", "mask")),
        ("flags", ctypes.c_ushort),
        ("between", ctypes.c_ulong * 2),
        ("metric", ctypes.c_short),
        ("device", ctypes.c_char_p),
        ("after", ctypes.c_ulong * 3),
    ]


def note_connections(traffic: socket.socket) -> None:
    """Print `ADDRESS PORT` for the first packet of every connection, and for everything that is no TCP."""
    while packet := traffic.recv(2048):
        if packet[0] >> 4 == 4:
            begin, kind, target = (packet[0] & 15) * 4, packet[9], socket.inet_ntop(socket.AF_INET, packet[16:20])
        else:
            begin, kind, target = 40, packet[6], socket.inet_ntop(socket.AF_INET6, packet[24:40])
        is_tcp = kind == socket.IPPROTO_TCP
        if kind == socket.IPPROTO_UDP or (is_tcp and packet[begin + 13] & 0x12 == 0x02):
            sys.stdout.write(f"{target} {int.from_bytes(packet[begin + 2 : begin + 4])}\n")
            sys.stdout.flush()


def main(kind: str, etcd: str) -> None:
    program = find_etcd(Path(etcd), "")
    be_alone(others=kind == "room")
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _ROUTE, _Route(target=_ANY, gateway=_ANY, mask=_ANY, flags=1, device=b"lo"))
    traffic = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(3))
    waiting = [socket.create_server(("127.0.0.1", 6443)), socket.create_server(("::1", 2379), family=socket.AF_INET6)]
    real = subprocess.Popen([etcd, "--data-dir", "real", "--enable-grpc-gateway=false"], stderr=subprocess.DEVNULL)
    etcdctl = [str(Path(etcd).with_name("etcdctl")), "--endpoints", REAL]
    subprocess.run([*etcdctl, "put", "precious", "yes"], check=True, stdout=subprocess.DEVNULL)
    os.environ.update(LEARNERS, REAL_ETCDCTL=etcdctl[0])
    notes = Path("connections")
    with notes.open("w") as file:
        command = [sys.executable, __file__, "note", str(traffic.fileno())]
        noting = subprocess.Popen(command, pass_fds=[traffic.fileno()], stdout=file)
    try:
        with bench(load("exam"), program, SilentProgress()) as cli:
            own = set(cli.current.settings.ports.values())
            for line in (TYPED + (ONLY_IN_A_ROOM if kind == "room" else "")).splitlines():
                before, begun = notes.stat().st_size, time.monotonic()
                done = cli.run(f"timeout 30 bash -c {shlex.quote(line)}")
                reached = {tuple(each.split()) for each in notes.read_text()[before:].splitlines()}
                strangers = [f"{host}:{port}" for host, port in reached if host != "127.0.0.1" or int(port) not in own]
                said = {"typed": line, "strangers": sorted(strangers), "output": done.stdout[-600:]}
                sys.stdout.write(json.dumps(said | {"seconds": round(time.monotonic() - begun, 1)}) + "\n")
    finally:
        noting.kill()
        real.terminate()
        real.wait()
        for each in waiting:
            each.close()
    with open_direct("real") as source:
        kept = {item.key.decode(): item.value.decode() for item in source.items(Selection())}
    sys.stdout.write(json.dumps({"kept": kept}) + "\n")


if __name__ == "__main__":
    if sys.argv[1] == "note":
        note_connections(socket.socket(fileno=int(sys.argv[2])))
    else:
        main(*sys.argv[1:])
