"""The control-plane files of a host for each Kubernetes distribution, keyed by path.

Files whose content is irrelevant contain their own path. Many of the files are in non-default locations.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from backstay.host.discovery.installation import CONTROL_PLANE
from tests.support.hosts import kubespray
from tests.support.hosts.host_layouts import pod

RESOURCES = "/etc/kubernetes/static-pod-resources"
MICROK8S = "/var/snap/microk8s/current"
_LOCAL = "https://127.0.0.1:2379"


class Installed(NamedTuple):
    """The files of one installation. Rebuilding the cluster on new hosts requires the files in `needed` and the
    EncryptionConfiguration, whose path is `encryption`.
    """

    layout: str
    settings: Mapping[str, str]
    needed: tuple[str, ...]
    encryption: str

    def write(self, root: Path) -> Path:
        """Write the host's files under `root`."""
        kubespray.write(root, {**{path: f"# {path}\n" for path in (*self.needed, self.encryption)}, **self.settings})
        if self.layout == "kubespray":
            (root / "etc/kubernetes/pki").symlink_to("ssl")
        return root


def _static_pods(pki: str, encryption: str, mounts: Mapping[str, str]) -> dict[str, str]:
    flags = {
        "kube-apiserver": [
            f"--etcd-servers={_LOCAL}",
            f"--service-account-signing-key-file={pki}/sa.key",
            f"--encryption-provider-config={encryption}",
        ],
        "kube-controller-manager": [f"--cluster-signing-key-file={pki}/ca.key"],
    }
    return {f"/etc/kubernetes/manifests/{name}.yaml": pod(name, [name, *flags[name]], mounts) for name in flags}


def kubeadm() -> Installed:
    pki, mounts = "/srv/pki", {"/srv/pki": "/srv/pki", "/keys": "/opt/keys", "/var/lib/etcd": "/var/lib/etcd"}
    etcd = [
        "etcd",
        "--data-dir=/var/lib/etcd",
        f"--listen-client-urls={_LOCAL}",
        f"--trusted-ca-file={pki}/etcd/ca.crt",
    ]
    settings = {
        **_static_pods(pki, "/keys/enc.yaml", mounts),
        "/etc/kubernetes/manifests/etcd.yaml": pod("etcd", etcd, mounts),
    }
    own = (f"{pki}/{name}" for name in ("ca.key", "sa.key", "etcd/ca.crt", "etcd/ca.key"))
    return Installed(
        "kubeadm", settings, (*own, "/var/lib/kubelet/pki/kubelet-client-current.pem"), "/opt/keys/enc.yaml"
    )


def kubespray_with(deployment: str) -> Installed:
    pki, encryption = "/etc/kubernetes/ssl", "/etc/kubernetes/ssl/secrets_encryption.yaml"
    etcd = kubespray.etcd_files(deployment, "etcd1", "10.0.0.1", "etcd1=https://10.0.0.1:2380")
    names = [f"{name}{ending}" for name in ("ca", "member-node1", "admin-node1") for ending in (".pem", "-key.pem")]
    needed = (*etcd, f"{pki}/ca.key", f"{pki}/sa.key", *(f"{kubespray.CERTIFICATES}/{name}" for name in names))
    return Installed("kubespray", {**etcd, **_static_pods(pki, encryption, {pki: pki})}, needed, encryption)


def units() -> Installed:
    """Return a manually installed control plane that runs as systemd units."""
    pki = "/var/lib/kubernetes"
    commands = {
        "etcd": f"--data-dir=/var/lib/etcd --listen-client-urls={_LOCAL} --trusted-ca-file /etc/ssl/certs/own.pem",
        "kube-apiserver": f"--encryption-provider-config {pki}/enc.yaml --service-account-signing-key-file={pki}/sa.pem",
        "kube-controller-manager": f"--cluster-signing-key-file={pki}/ca-key.pem",
    }
    settings = {
        f"/etc/systemd/system/{name}.service": f"[Service]\nExecStart=/usr/local/bin/{name} {flags}\n"
        for name, flags in commands.items()
    }
    needed = (*settings, f"{pki}/sa.pem", f"{pki}/ca-key.pem", "/etc/ssl/certs/own.pem", "/etc/ssl/certs/own-key.pem")
    return Installed("etcd", settings, needed, f"{pki}/enc.yaml")


def rancher(name: str) -> Installed:
    server, configuration = f"/srv/{name}/server", f"/etc/rancher/{name}/config.yaml"
    settings = {
        configuration: f"data-dir: /srv/{name}\nkube-apiserver-arg:\n- encryption-provider-config=/opt/enc.yaml\n",
        f"{server}/db/etcd/config": "name: cp1-5f0c1a2b\n",
        f"{server}/token": "K10abc::server:of-the-cluster\n",
    }
    needed = (configuration, f"{server}/token", f"{server}/tls/server-ca.key", "/etc/rancher/node/password")
    return Installed(name, settings, needed, "/opt/enc.yaml")


def k0s() -> Installed:
    storage = "  storage:\n    etcd:\n      peerAddress: 10.0.0.1\n"
    arguments = "--config=/opt/k0s.yaml --data-dir=/srv/k0s --enable-worker=true --token-file=/etc/k0s/old"
    settings = {
        "/etc/systemd/system/k0scontroller.service": f"[Service]\nExecStart=/usr/local/bin/k0s controller {arguments}\n",
        "/opt/k0s.yaml": f"spec:\n  api:\n    extraArgs:\n      encryption-provider-config: /opt/enc.yaml\n{storage}",
        "/srv/k0s/etcd/member/snap/db": "",
    }
    own = (
        f"/srv/k0s/{name}" for name in ("pki/ca.key", "pki/etcd/ca.crt", "pki/etcd/ca.key", "manifests/own/app.yaml")
    )
    return Installed("k0s", settings, ("/opt/k0s.yaml", *own), "/opt/enc.yaml")


def openshift() -> Installed:
    script = (
        f"export ETCD_NAME=${{NODE_cp2_ETCD_NAME}}\nexec etcd --data-dir=/var/lib/etcd --listen-client-urls={_LOCAL}\n"
    )
    settings = {f"{RESOURCES}/etcd-pod-6/etcd-pod.yaml": "an old revision"}
    for name in CONTROL_PLANE:
        words = ["/bin/sh", "-c", script] if name == "etcd" else [name]
        mounts = {RESOURCES: f"{RESOURCES}/{name}-pod-7", "/var/lib/etcd": "/var/lib/etcd"}
        manifest = pod(name, words, mounts, f"openshift-{name}")
        manifest = manifest.replace("    image:", "    env: [{name: NODE_cp2_ETCD_NAME, value: cp2}]\n    image:")
        settings[f"/etc/kubernetes/manifests/{name}-pod.yaml"] = manifest
    needed = (
        *(f"{RESOURCES}/{name}-pod-7/{name}-pod.yaml" for name in CONTROL_PLANE),
        f"{RESOURCES}/etcd-pod-7/secrets/etcd-all-certs/etcd-peer-cp2.key",
        f"{RESOURCES}/kube-scheduler-pod-7/configmaps/config/config.yaml",
    )
    encryption = f"{RESOURCES}/kube-apiserver-pod-7/secrets/encryption-config/encryption-config"
    return Installed("openshift", settings, needed, encryption)


def microk8s(etcd_servers: str = "https://127.0.0.1:12379") -> Installed:
    settings = {
        f"{MICROK8S}/args/kube-apiserver": f"# it's the API server\n--etcd-servers={etcd_servers}\n"
        "--encryption-provider-config=${SNAP_DATA}/enc.yaml\n",
        f"{MICROK8S}/args/etcd": "--data-dir=${SNAP_COMMON}/var/run/etcd\n--listen-client-urls=https://0.0.0.0:12379\n",
    }
    return Installed("microk8s", settings, (*settings, f"{MICROK8S}/certs/ca.key"), f"{MICROK8S}/enc.yaml")


HOSTS: Mapping[str, Callable[[], Installed]] = {
    "kubeadm": kubeadm,
    "kubespray-host": lambda: kubespray_with("host"),
    "kubespray-docker": lambda: kubespray_with("docker"),
    "units": units,
    "k3s": lambda: rancher("k3s"),
    "rke2": lambda: rancher("rke2"),
    "k0s": k0s,
    "openshift": openshift,
    "microk8s": microk8s,
}
