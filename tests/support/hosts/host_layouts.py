"""Simulated hosts with the file layouts of kubeadm, systemd, k3s, RKE2 and OpenShift, for tests that only inspect a
host.

    host = LAYOUTS["kubeadm"](root, pki, port)      # certificates from `pki`, etcd configured for `port`
    host.running = {"etcd", "kubelet"}              # the simulated process list

`host.data` is the data directory and `host.certificates` is the certificate directory. No real processes are started.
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
    """A mock service manager that reports every unit as active if the host has any running process, and as inactive otherwise."""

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
    """A simulated host that consists of files under `root`. `programs` lists the commands installed on it."""

    def __init__(self, root: Path, port: int, data: str, certificates: str, programs: set[str], etcd: str) -> None:
        super().__init__(root, units=Units(self))
        self.port = port
        self.data = self.path(data)
        self.certificates = self.path(certificates)
        self.programs = _SYSTEM | programs
        self.etcd = etcd
        """The name of the process that listens on etcd's port."""
        self.running: set[str] = set()
        self.available = ROOMY
        for name in sorted(self.programs):
            self.write(f"/usr/bin/{name}", "")

    def write(self, path: str, text: str) -> Path:
        """Write `text` to a file on the host and return its real path."""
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
    """Return a static pod manifest. `mounts` maps container paths to host paths."""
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
    """Return etcd's command-line flags, using kubeadm's certificate file names."""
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
    """Create a kubeadm host that runs etcd and the API server as static pods."""
    data, place = "/var/lib/etcd", "/etc/kubernetes/pki"
    host = HostOfFiles(root, port, data, f"{place}/etcd", {"kubeadm", "crictl"}, "etcd")
    shutil.copytree(pki, host.path(place))
    command = ["etcd", *etcd_flags(port, data, f"{place}/etcd")]
    host.write("/etc/kubernetes/manifests/etcd.yaml", pod("etcd", command, {data: data, place: place}))
    _api_server(host, f"https://127.0.0.1:{port}", place)
    return host


def external(root: Path, pki: Path, port: int) -> HostOfFiles:
    """Create a kubeadm host whose API server uses an external etcd."""
    place = "/etc/kubernetes/pki"
    host = HostOfFiles(root, port, "/var/lib/etcd", f"{place}/etcd", {"kubeadm", "crictl"}, "")
    shutil.copytree(pki, host.path(place))
    for path in host.certificates.iterdir():
        if path.name != "ca.crt":
            path.unlink()
    _api_server(host, f"https://127.0.0.1:{port}", place)
    return host


def systemd(root: Path, pki: Path, port: int) -> HostOfFiles:
    """Create a host with a packaged etcd that is configured through a systemd drop-in."""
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
    """Create a host with a default k3s installation, which uses SQLite."""
    server = "/var/lib/rancher/k3s/server"
    host = HostOfFiles(root, port, f"{server}/db", f"{server}/tls", {"k3s", "crictl"}, "")
    host.write(f"{server}/db/state.db", "SQLite format 3\0")
    _rancher_certificates(host, pki)
    host.write("/etc/systemd/system/k3s.service", "[Service]\nExecStart=/usr/local/bin/k3s server\n")
    return host


def k3s_etcd(root: Path, pki: Path, port: int) -> HostOfFiles:
    """Create a k3s host with embedded etcd, as set up by `--cluster-init`."""
    return _rancher(root, pki, port, "k3s", "k3s.service", {"k3s", "crictl"})


def rke2(root: Path, pki: Path, port: int) -> HostOfFiles:
    """Create an RKE2 host, which runs etcd as a static pod from RKE2's own manifest directory."""
    host = _rancher(root, pki, port, "rke2", "rke2-server.service", {"rke2"})
    data = "/var/lib/rancher/rke2/server/db/etcd"
    manifest = pod("etcd", ["etcd", f"--config-file={data}/config"], {data: data})
    host.write("/var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml", manifest)
    return host


def openshift(root: Path, pki: Path, port: int) -> HostOfFiles:
    """Create an OpenShift control-plane host, where a shell script launches etcd."""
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
    """Copy the certificates to the file names that k3s and RKE2 use. k3s creates etcd certificates even if it does not
    run etcd.
    """
    tls = host.certificates if host.certificates.name == "etcd" else host.certificates / "etcd"
    tls.mkdir(parents=True)
    names = {"ca": "server-ca", "server": "server-client", "healthcheck-client": "client"}
    for old, new in names.items():
        for ending in ("crt", "key"):
            if (source := pki / "etcd" / f"{old}.{ending}").exists():
                shutil.copy(source, tls / f"{new}.{ending}")
    shutil.copy(pki / "etcd/server.crt", tls.parent / "serving-kube-apiserver.crt")
