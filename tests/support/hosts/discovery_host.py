"""A simulated host directory containing the files that etcd discovery reads."""

from collections.abc import Mapping
from pathlib import Path

from backstay.host.discovery import Discovery, Installation, discover

MANIFEST = """\
apiVersion: v1
kind: Pod
metadata:
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://10.0.0.10:2379
  name: etcd
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://10.0.0.10:2379
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --client-cert-auth=true
    - --data-dir=/var/lib/etcd
    - --initial-cluster=one=https://10.0.0.10:2380,two=https://10.0.0.11:2380
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.10:2379
    - --name=one
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    image: registry.k8s.io/etcd:3.5.15-0
    name: etcd
    volumeMounts:
    - {mountPath: /var/lib/etcd, name: etcd-data}
    - {mountPath: /etc/kubernetes/pki/etcd, name: etcd-certs}
  volumes:
  - hostPath: {path: /etc/kubernetes/pki/etcd, type: DirectoryOrCreate}
    name: etcd-certs
  - hostPath: {path: /var/lib/etcd, type: DirectoryOrCreate}
    name: etcd-data
"""
MANIFEST_PATH = "etc/kubernetes/manifests/etcd.yaml"
PKI = "etc/kubernetes/pki"
KUBEADM_CERTIFICATES = (f"{PKI}/etcd/ca.crt", f"{PKI}/etcd/server.crt", f"{PKI}/etcd/server.key")
HEALTHCHECK = (f"{PKI}/etcd/healthcheck-client.crt", f"{PKI}/etcd/healthcheck-client.key")
UNIT = "etc/systemd/system/etcd.service"


class Host:
    """A builder for a simulated host in a temporary root directory."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def write(self, files: Mapping[str, str] | None = None, *paths: str) -> Host:
        for name, text in {**(files or {}), **dict.fromkeys(paths, "x")}.items():
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return self

    def directory(self, name: str) -> Host:
        (self.root / name).mkdir(parents=True)
        return self

    def kubeadm(self, manifest: str = MANIFEST) -> Host:
        return self.write({MANIFEST_PATH: manifest}, *KUBEADM_CERTIFICATES, *HEALTHCHECK).directory("var/lib/etcd")

    def find(self) -> Discovery:
        return discover(self.root)

    def chosen(self) -> Installation:
        found = self.find()
        assert found.chosen is not None, found
        return found.chosen

    def path(self, name: str) -> str:
        return str(self.root / name)
