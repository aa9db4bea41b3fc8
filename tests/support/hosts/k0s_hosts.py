"""Runs k0s controllers without workers on simulated hosts, each with a separate network, PID namespace, /etc, /var/lib
and /run. Requires root.

k0s is either the real binary specified by K0S_PROGRAM or the mock `k0s_stand_in`. systemd is simulated by a script. The
hosts can only reach each other.
"""

import contextlib
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.harness import peers
from tests.support.hosts import k0s_stand_in
from tests.support.hosts.laptop import Laptop

VARIABLE = "K0S_PROGRAM"
STACK = "/var/lib/k0s/manifests/own"
_WAIT_SECONDS = 600
_PATH = "/opt/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_DISABLED = "update-prober,autopilot,konnectivity-server,metrics-server,coredns,kube-proxy,network-provider,helm"

_BOOT = """
set -e
hostname $0; cp -a /etc $1/etc; mount --bind $1/etc /etc
mkdir $1/python; mount --bind $3 $1/python
for directory in /var/lib /var/log /run /opt /sys/fs/cgroup; do mount -t tmpfs -o mode=755 none $directory; done
test -e $3 || { mkdir -p $3; mount --bind $1/python $3; }  # if the new /opt has hidden this Python
mkdir -p /run/systemd/system /etc/systemd/system/multi-user.target.wants /etc/k0s /etc/backstay /var/lib/k0s/bin
cp -a $1/../opt/. /opt; install -m 750 /opt/unpacked/etcd /var/lib/k0s/bin; rm /opt/unpacked/etcd
echo $0 > /etc/hostname; rm -f /etc/resolv.conf; echo "nameserver 127.0.0.1" > /etc/resolv.conf
printf '127.0.0.1 localhost\\n%s %s\\n' $2 $0 > /etc/hosts
id etcd || useradd --system --no-create-home --no-log-init etcd
ip link set lo up; touch $1/up
while :; do sleep 1000 & wait; done
"""
_SYSTEMCTL = """
unit=/etc/systemd/system/k0scontroller.service
state=$(test -e /run/unit && echo active || echo inactive)
case "$*" in
*daemon-reload) ;;
*show*k0scontroller*) printf 'LoadState=loaded\\nActiveState=%s\\n' $state;;
*show*) printf 'LoadState=not-found\\nActiveState=inactive\\n';;
*is-active*k0scontroller*) echo $state; test $state = active;;
*list-unit-files*) echo k0scontroller.service enabled;;
*stop\\ k0scontroller*) touch /run/stopping; kill $(cat /run/unit); while test -e /run/unit; do sleep 0.1; done;;
*start\\ k0scontroller*)
  if grep -qs '^AssertPathExists=!/$' $unit.d/*; then echo "Assertion failed on job" >&2; exit 1; fi
  test $state = active && exit
  if rm /run/kill-caller 2>/dev/null; then kill -9 $PPID; exit 1; fi
  rm -f /run/stopping; touch /run/unit; setsid systemctl supervise </dev/null >>/var/log/k0s.log 2>&1 &
  until test -s /run/unit; do sleep 0.1; done;;
supervise)
  export PATH=/opt/bin:/opt/unpacked:/usr/sbin:/usr/bin:/sbin:/bin HOME=/var/lib
  until test -e /run/stopping; do
    $(sed -n 's/^ExecStart=//p' $unit) & echo $! > /run/unit; wait $!; test -e /run/stopping || sleep 2
  done; rm /run/unit;;
*) exit 1;;
esac
"""
_CONFIGURATION = """\
apiVersion: k0s.k0sproject.io/v1beta1
kind: ClusterConfig
metadata: {{name: k0s}}
spec:
  api: {{address: {address}}}
  storage: {{type: etcd, etcd: {{peerAddress: {address}}}}}
  telemetry: {{enabled: false}}
"""


def eventually(condition: Callable[[], object]) -> None:
    assert wait_until(lambda: bool(condition()), SystemClock(), timeout=_WAIT_SECONDS, interval=0.1)


class Controller:
    """A simulated k0s controller host. `entry` is the command prefix that runs a command on that host."""

    def __init__(self, name: str, address: str, pid: int) -> None:
        self.name, self.address = name, address
        self.root = Path(f"/proc/{pid}/root")
        variables = [f"PATH={_PATH}", "HOME=/var/lib", "AWS_EC2_METADATA_DISABLED=true"]
        self.entry = [
            "nsenter",
            f"--target={pid}",
            "-n",
            "-m",
            "-p",
            "-u",
            "env",
            "-i",
            "-C",
            "/etc/backstay",
            *variables,
        ]

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        words = [*self.entry, "sh", "-c", command]
        done = subprocess.run(words, input="", capture_output=True, text=True, timeout=_WAIT_SECONDS, check=False)
        sys.stdout.write(f"{self.name}$ {command}\n{done.stderr}{done.stdout}[status {done.returncode}]\n")
        return done

    def type(self, command: str, status: int = 0) -> str:
        done = self.attempt(command)
        assert done.returncode == status, done.stderr or done.stdout
        return done.stdout

    def wait_for(self, command: str) -> None:
        """Repeat `command` until it succeeds."""
        self.type(f"until {command} >/dev/null 2>&1; do sleep 3; done")

    def write(self, path: str, text: str) -> None:
        (self.root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path[1:]).write_text(text)

    def install(self, token: str = "") -> None:
        """Install and start the controller, like `k0s install controller` followed by `k0s start`."""
        self.write("/etc/k0s/k0s.yaml", _CONFIGURATION.format(address=self.address))
        flags = f"--config=/etc/k0s/k0s.yaml --disable-components={_DISABLED}"
        if token:
            self.write("/etc/k0s/token", token)
            flags += " --token-file=/etc/k0s/token"
        unit = f"[Service]\nExecStart=/opt/bin/k0s controller {flags}\nKillMode=process\nRestart=always\n"
        self.write("/etc/systemd/system/k0scontroller.service", unit)
        self.type("ln -s ../k0scontroller.service /etc/systemd/system/multi-user.target.wants/ && k0s start")
        self.wait_for("k0s kubectl get secrets -n default -o name")

    def create_token(self) -> str:
        """Create a controller join token, retrying because k0s rejects the request until all of its components have started."""
        self.wait_for("k0s token create --role=controller")
        return self.type("k0s token create --role=controller")

    def break_database(self) -> None:
        """Corrupt etcd's database and kill etcd. The file is replaced rather than modified, so that the running etcd
        cannot repair it.
        """
        database = "/var/lib/k0s/etcd/member/snap/db"
        self.type(
            f"cp -a {database} {database}.new && dd if=/dev/zero of={database}.new bs=4096 count=64 conv=notrunc && "
            f"mv {database}.new {database} && kill -9 $(cat /run/k0s/etcd.pid)"
        )

    def empty_disk(self) -> None:
        """Delete the controller's data and restart k0s, which then creates a new cluster with new CAs. The mock k0s
        reads the CAs from /opt/pki.
        """
        self.type(
            "systemctl stop k0scontroller && rm -rf /var/lib/k0s/etcd /var/lib/k0s/pki /var/lib/k0s/manifests /opt/pki && "
            f"backstay pki init /opt/pki --hosts 127.0.0.1,{self.address} && cp /opt/pki/etcd/ca.key /opt/pki && k0s start"
        )
        self.wait_for("k0s kubectl get secrets -n default -o name")

    def interrupt_next_start(self) -> None:
        """Arrange for the next process that tries to start k0s to be killed instead."""
        self.write("/run/kill-caller", "")

    def secrets(self, namespace: str) -> set[str]:
        return {
            line.removeprefix("secret/")
            for line in self.type(f"k0s kubectl get secrets -n {namespace} -o name").split()
        }


def add_namespace(controllers: Sequence[Controller], name: str) -> None:
    """Add a namespace manifest to a k0s manifest stack and wait until k0s has applied it."""
    for controller in controllers:
        controller.write(f"{STACK}/{name}.yaml", f"apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}}}\n")
    controllers[0].wait_for(f"k0s kubectl get namespace {name}")


def laptop_for(controllers: Sequence[Controller], place: Path) -> Laptop:
    """Return a simulated laptop whose `ssh` command connects to the controllers."""
    laptop = Laptop(place, ",".join(controller.name for controller in controllers))
    cases = "".join(f'{one.name}) exec {shlex.join(one.entry)} sh -c "$3";; ' for one in controllers)
    laptop.install("ssh", f'until test "$1" = --; do shift; done; case $2 in {cases}esac; exit 255')
    return laptop


@contextlib.contextmanager
def k0s_cluster(place: Path, count: int, *, is_real: bool) -> Iterator[list[Controller]]:
    """Start `count` controllers and yield them once they are ready and their join token has been invalidated."""
    if os.geteuid() != 0 or not all(map(shutil.which, ("unshare", "nsenter", "ip"))):
        pytest.skip(f"{peers.NOT_FOUND}private hosts: they need root, util-linux and iproute2")
    addresses = [f"10.9.0.{number}" for number in range(1, count + 1)]
    _install_programs(place / "opt", addresses, is_real=is_real)
    with contextlib.ExitStack() as running:
        switch = ["nsenter", f"--target={_start(running, 'sleep', 'infinity')}", "-n", "ip", "link"]
        subprocess.run([*switch, "add", "switch", "up", "type", "bridge"], check=True)
        controllers = []
        for number, address in enumerate(addresses, 1):
            name = f"cp{number}"
            (place / name).mkdir()
            pid = _start(
                running, "sh", "-c", _BOOT, name, str(place / name), address, os.path.realpath(sys.base_prefix)
            )
            eventually((place / name / "up").exists)
            subprocess.run([*switch, "add", name, "type", "veth", "peer", "eth0", "netns", str(pid)], check=True)
            subprocess.run([*switch, "set", name, "master", "switch", "up"], check=True)
            controller = Controller(name, address, pid)
            running.callback(_save_log, controller, place / name)
            controller.type(f"ip address add {address}/24 dev eth0 && ip link set eth0 up")
            controller.install(controllers[0].create_token() if controllers else "")
            controllers.append(controller)
        for controller in controllers:
            controller.type("rm -f /run/k0s/tokens; test ! -e /etc/k0s/token || echo expired > /etc/k0s/token")
        yield controllers


def _install_programs(opt: Path, addresses: Sequence[str], *, is_real: bool) -> None:
    """Install the hosts' binaries in `opt`. etcd and the other components go in the `unpacked` subdirectory, because a
    k0s without embedded binaries looks most of them up in PATH.
    """
    etcd = peers.peer("3.6.16").etcd
    (opt / "bin").mkdir(parents=True)
    (opt / "unpacked").mkdir()
    shutil.copy(etcd, opt / "unpacked")
    python = ["env", f"PYTHONPYCACHEPREFIX={sys.pycache_prefix or ''}", sys.executable]
    scripts = {"systemctl": _SYSTEMCTL, "sudo": 'exec "$@"', "backstay": f'exec {shlex.join(python)} -m backstay "$@"'}
    if is_real:
        if not os.environ.get(VARIABLE):
            pytest.skip(f"{peers.NOT_FOUND}k0s: set {VARIABLE} to the path of the program")
        (opt / "bin/k0s").symlink_to(Path(os.environ[VARIABLE]).resolve(strict=True))
        for program in peers.tool("kubernetes-1.34").directory.glob("kube-*"):
            (opt / "unpacked" / program.name).symlink_to(program)
        for mode in ("legacy", "nft"):  # Only workers use these binaries.
            (opt / f"unpacked/xtables-{mode}-multi").symlink_to("/bin/true")
    else:
        tools = f"PATH=$PATH:{shlex.quote(str(etcd.parent))}"
        scripts["k0s"] = f'{tools} exec {shlex.join([sys.executable, "-I", "-S", k0s_stand_in.__file__])} "$@"'
        assert run(["pki", "init", str(opt / "pki"), "--hosts", ",".join(["127.0.0.1", *addresses])], {}) == 0
        shutil.copy(opt / "pki/etcd/ca.key", opt / "pki/ca.key")
    for name, script in scripts.items():
        (opt / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (opt / "bin" / name).chmod(0o755)


def _start(running: contextlib.ExitStack, *command: str) -> int:
    """Run `command` as the init process of new Linux namespaces and return its PID. The process and its namespaces are
    destroyed when the exit stack `running` is closed.
    """
    unshare = ["unshare", "-n", "-m", "-p", "-u", "--fork", "--mount-proc", "--kill-child"]
    process = running.enter_context(subprocess.Popen([*unshare, *command], stdin=subprocess.DEVNULL))
    running.callback(process.kill)
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
    eventually(children.read_text)
    return int(children.read_text())


def _save_log(controller: Controller, directory: Path) -> None:
    with contextlib.suppress(OSError):
        shutil.copy(controller.root / "var/log/k0s.log", directory)
