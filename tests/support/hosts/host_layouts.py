"""Hosts as kubeadm, systemd, k3s, RKE2 and OpenShift lay them out, made of files: for tests that look at a host and change nothing.

    host = LAYOUTS["kubeadm"](root, pki, port)      a scratch root with certificates from `pki`, whose etcd is told to use `port`
    host.running = {"etcd", "kubelet"}              what its processes are

Data is put into `host.data`, certificates lie in `host.certificates`. Nothing runs.
"""

import shutil
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

import yaml

from backstay.host import ClockState, Connection, DiskSpace, Listener, LocalHost, Process, UnitState

PEERS = "one=https://127.0.0.1:2380"
ROOMY = 60 << 30

_SYSTEM = frozenset(
    (
        "backstay",
        "env",
        "cat",
        "du",
        "echo",
        "find",
        "head",
        "journalctl",
        "mkdir",
        "mv",
        "cp",
        "openssl",
        "printf",
        "printf",
        "sed",
        "sort",
        "ss",
        "ssh",
        "systemctl",
        "tail",
        "tee",
    )
)


class Units:
    """A service manager that has every unit, all of them running or none."""

    def __init__(self, host: HostOfFiles) -> None:
        self._host = host

    def restarts(self, unit: str) -> int:
        return 0

    def state(self, unit: str) -> UnitState:
        return UnitState.ACTIVE if self._host.running else UnitState.INACTIVE

    def stop(self, unit: str) -> None:
        raise AssertionError("nothing is stopped here")

    start = restart = stop

    def reload(self) -> None:
        raise AssertionError


class HostOfFiles(LocalHost):
    """A host below `root`. `programs` are the commands that such a host has."""

    def __init__(self, root: Path, port: int, data: str, certificates: str, programs: set[str], etcd: str) -> None:
        super().__init__(root, units=Units(self))
        self.port = port
        self.data = self.path(data)
        self.certificates = self.path(certificates)
        self.programs = _SYSTEM | programs
        self.etcd = etcd
        """The process that listens on etcd's port."""
        self.running: set[str] = set()
        self.available = ROOMY
        for name in sorted(self.programs):
            self.write(f"/usr/bin/{name}", "")

    def write(self, path: str, text: str) -> Path:
        """A file of the host."""
        place = self.path(path)
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)
        return place

    def processes(self) -> tuple[Process, ...]:
        return tuple(Process(100 + n, name, (f"/usr/bin/{name}",), 0) for n, name in enumerate(sorted(self.running)))

    def listeners(self) -> tuple[Listener, ...]:
        return tuple(Listener("127.0.0.1", self.port, each.pid) for each in self.processes() if each.name == self.etcd)

    def connections(self, port: int) -> tuple[Connection, ...]:
        return ()

    def disk(self, path: Path) -> DiskSpace | None:
        found = super().disk(path)
        return None if found is None else replace(found, mount_point="/var", total=ROOMY * 2, available=self.available)

    def clock(self) -> ClockState:
        return ClockState(True)


def pod(name: str, command: list[str], mounts: Mapping[str, str], namespace: str = "kube-system") -> str:
    """The manifest of a static pod; `mounts` are container path -> host path."""
    volumes = [{"name": f"v{n}", "hostPath": {"path": outside}} for n, outside in enumerate(mounts.values())]
    container = {
        "name": name,
        "image": f"registry.k8s.io/{name}:3.6.16-0",
        "command": command,
        "volumeMounts": [{"name": f"v{n}", "mountPath": inside} for n, inside in enumerate(mounts)],
    }
    spec = {"containers": [container], "volumes": volumes}
    return yaml.safe_dump({"kind": "Pod", "metadata": {"name": name, "namespace": namespace}, "spec": spec})


def etcd_flags(port: int, data: str, certificates: str) -> list[str]:
    """etcd's flags with certificates in kubeadm's layout."""
    url = f"https://127.0.0.1:{port}"
    return [
        "--name=one",
        f"--data-dir={data}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--initial-cluster={PEERS}",
        "--client-cert-auth=true",
        f"--cert-file={certificates}/server.crt",
        f"--key-file={certificates}/server.key",
        f"--trusted-ca-file={certificates}/ca.crt",
    ]


def kubeadm(root: Path, pki: Path, port: int) -> HostOfFiles:
    """etcd and the API server as static pods."""
    data, place = "/var/lib/etcd", "/etc/kubernetes/pki"
    host = HostOfFiles(root, port, data, f"{place}/etcd", {"kubeadm", "crictl"}, "etcd")
    shutil.copytree(pki, host.path(place))
    command = ["etcd", *etcd_flags(port, data, f"{place}/etcd")]
    host.write("/etc/kubernetes/manifests/etcd.yaml", pod("etcd", command, {data: data, place: place}))
    _api_server(host, f"https://127.0.0.1:{port}", place)
    return host


def external(root: Path, pki: Path, port: int) -> HostOfFiles:
    """kubeadm's API server whose etcd is on other hosts."""
    place = "/etc/kubernetes/pki"
    host = HostOfFiles(root, port, "/var/lib/etcd", f"{place}/etcd", {"kubeadm", "crictl"}, "")
    shutil.copytree(pki, host.path(place))
    for path in host.certificates.iterdir():
        if path.name != "ca.crt":
            path.unlink()
    _api_server(host, f"https://127.0.0.1:{port}", place)
    return host


def systemd(root: Path, pki: Path, port: int) -> HostOfFiles:
    """A package's etcd, with its settings in a drop-in."""
    place = "/etc/etcd/pki"
    host = HostOfFiles(root, port, "/data/etcd", f"{place}/etcd", set(), "etcd")
    shutil.copytree(pki, host.path(place))
    host.write("/usr/lib/systemd/system/etcd.service", "[Service]\nExecStart=/usr/bin/etcd\n")
    host.write("/usr/bin/etcd", "").chmod(0o755)
    flags = " ".join(etcd_flags(port, "/data/etcd", f"{place}/etcd"))
    drop_in = f"[Service]\nExecStart=\nExecStart=/usr/bin/etcd {flags}\n"
    host.write("/etc/systemd/system/etcd.service.d/override.conf", drop_in)
    return host


def k3s_sqlite(root: Path, pki: Path, port: int) -> HostOfFiles:
    """k3s as it installs itself."""
    server = "/var/lib/rancher/k3s/server"
    host = HostOfFiles(root, port, f"{server}/db", f"{server}/tls", {"k3s", "crictl"}, "")
    host.write(f"{server}/db/state.db", "SQLite format 3\0")
    _rancher_certificates(host, pki)
    host.write("/etc/systemd/system/k3s.service", "[Service]\nExecStart=/usr/local/bin/k3s server\n")
    return host


def k3s_etcd(root: Path, pki: Path, port: int) -> HostOfFiles:
    """k3s that was begun with --cluster-init."""
    return _rancher(root, pki, port, "k3s", "k3s.service", {"k3s", "crictl"})


def rke2(root: Path, pki: Path, port: int) -> HostOfFiles:
    """RKE2, whose kubelet runs etcd as a static pod of its own directory."""
    host = _rancher(root, pki, port, "rke2", "rke2-server.service", {"rke2"})
    data = "/var/lib/rancher/rke2/server/db/etcd"
    manifest = pod("etcd", ["etcd", f"--config-file={data}/config"], {data: data})
    host.write("/var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml", manifest)
    return host


def openshift(root: Path, pki: Path, port: int) -> HostOfFiles:
    """The files of an OpenShift control plane: a shell around etcd."""
    data, place = "/var/lib/etcd", "/etc/kubernetes/static-pod-certs"
    outside = "/etc/kubernetes/static-pod-resources/etcd-certs"
    host = HostOfFiles(root, port, data, f"{outside}/etcd", {"crictl", "oc", "cluster-restore.sh"}, "etcd")
    shutil.copytree(pki, host.path(outside))
    script = f"set -e\nexec nice -n -19 etcd {' '.join(etcd_flags(port, data, f'{place}/etcd'))} || mv /a /b\n"
    manifest = pod("etcd", ["/bin/sh", "-c", script], {f"{data}/": data, place: outside}, "openshift-etcd")
    host.write("/etc/kubernetes/manifests/etcd-pod.yaml", manifest)
    return host


Layout = Callable[[Path, Path, int], HostOfFiles]

LAYOUTS: Mapping[str, Layout] = {
    "kubeadm": kubeadm,
    "external": external,
    "systemd": systemd,
    "k3s-sqlite": k3s_sqlite,
    "k3s-etcd": k3s_etcd,
    "rke2": rke2,
    "openshift": openshift,
}


def _api_server(host: HostOfFiles, etcd: str, pki: str) -> None:
    flags = [
        f"--etcd-servers={etcd}",
        f"--etcd-cafile={pki}/etcd/ca.crt",
        f"--etcd-certfile={pki}/apiserver-etcd-client.crt",
        f"--etcd-keyfile={pki}/apiserver-etcd-client.key",
    ]
    manifest = pod("kube-apiserver", ["kube-apiserver", *flags], {pki: pki})
    host.write("/etc/kubernetes/manifests/kube-apiserver.yaml", manifest)


def _rancher(root: Path, pki: Path, port: int, name: str, unit: str, programs: set[str]) -> HostOfFiles:
    server = f"/var/lib/rancher/{name}/server"
    data, tls = f"{server}/db/etcd", f"{server}/tls/etcd"
    host = HostOfFiles(root, port, data, tls, programs, name if name == "k3s" else "etcd")
    _rancher_certificates(host, pki)
    url = f"https://127.0.0.1:{port}"
    security = {"cert-file": f"{tls}/server-client.crt", "key-file": f"{tls}/server-client.key"}
    settings = {
        "name": "one",
        "data-dir": data,
        "listen-client-urls": url,
        "advertise-client-urls": url,
        "initial-cluster": PEERS,
        "client-transport-security": {**security, "client-cert-auth": True, "trusted-ca-file": f"{tls}/server-ca.crt"},
    }
    host.write(f"{data}/config", yaml.safe_dump(settings))
    host.write(f"/usr/local/lib/systemd/system/{unit}", f"[Service]\nExecStart=/usr/local/bin/{name} server\n")
    return host


def _rancher_certificates(host: HostOfFiles, pki: Path) -> None:
    """The names that k3s and RKE2 give them; k3s makes them without an etcd too."""
    tls = host.certificates if host.certificates.name == "etcd" else host.certificates / "etcd"
    tls.mkdir(parents=True)
    names = {"ca": "server-ca", "server": "server-client", "healthcheck-client": "client"}
    for old, new in names.items():
        for ending in ("crt", "key"):
            if (source := pki / "etcd" / f"{old}.{ending}").exists():
                shutil.copy(source, tls / f"{new}.{ending}")
    shutil.copy(pki / "etcd/server.crt", tls.parent / "serving-kube-apiserver.crt")
