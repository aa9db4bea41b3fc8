"""The layouts for `--with-companions`: what a restore of each distribution needs beside etcd's data.

This module has only the table, because every command that reads backstay.toml loads it. `places` finds the files on a host.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

lazy from backstay.formats.go_yaml import yaml_text
lazy from backstay.kube.encryption.talos import as_encryption_configuration
lazy from backstay.repository.points.companions import CompanionFile

PKI = "pki"
ENCRYPTION = "encryption-configuration"
MANIFEST = "manifest"
KUBECONFIG = "kubeconfig"
TOKEN = "token"
CONFIGURATION = "configuration"
OTHER = "other"

KUBELET_INSTANCE = "/var/lib/kubelet/instance-config.yaml"
"""Only newer releases of kubeadm write this file, so a pod can mount it only if `companions` names it."""

DATA = "DATA"
"""In `mounts`, this word stands for the data directory of the distribution."""
_FILE, _DIRECTORY, _OPTIONAL = "File", "Directory", "DirectoryOrCreate"
_UNITS = {"/etc/systemd/system": _OPTIONAL}


class UsableFile(NamedTuple):
    """The manifest of a static pod, a key, a certificate or a token."""

    kind: str
    identity: str
    """The name of the pod, or else the SHA-256. A renamed file keeps it."""


class CompanionLayout(NamedTuple):
    """One distribution. `needed` are the kinds of files that every restore needs.

    `mounts` are the paths that a pod must see to find the files, each with its type of hostPath volume. `data_dir` is the default
    of the distribution's --data-dir, and `authority` is the path of etcd's CA certificate below that directory.
    """

    needed: tuple[str, ...]
    mounts: Mapping[str, str]
    data_dir: str = ""
    authority: str = ""


def _rancher(name: str) -> CompanionLayout:
    return CompanionLayout(
        (TOKEN, PKI),
        {"/etc/rancher": _OPTIONAL, **_UNITS, f"{DATA}/server": _DIRECTORY, f"{DATA}/agent/pod-manifests": _OPTIONAL},
        f"/var/lib/rancher/{name}",
        "/server/tls/etcd/server-ca.crt",
    )


LAYOUTS: Mapping[str, CompanionLayout] = {
    "kubeadm": CompanionLayout(
        (PKI, MANIFEST),
        {
            "/etc/kubernetes": _OPTIONAL,
            "/var/lib/kubelet/config.yaml": _FILE,
            "/var/lib/kubelet/kubeadm-flags.env": _FILE,
            "/var/lib/kubelet/pki": _OPTIONAL,
            f"{DATA}/certs": _DIRECTORY,  # for minikube; by default, the first path includes it
        },
        "/etc/kubernetes",
        "/certs/etcd/ca.crt",
    ),
    "k3s": _rancher("k3s"),
    "rke2": _rancher("rke2"),
    "k0s": CompanionLayout(
        (PKI,),
        {"/etc/k0s": _OPTIONAL, **_UNITS, f"{DATA}/pki": _DIRECTORY, f"{DATA}/manifests": _DIRECTORY},
        "/var/lib/k0s",
        "/pki/etcd/ca.crt",
    ),
    "kubespray": CompanionLayout(
        (PKI, MANIFEST),
        {
            "/etc/kubernetes": _OPTIONAL,
            "/etc/etcd.env": _FILE,
            "/etc/ssl/etcd": _DIRECTORY,
            **_UNITS,
            "/var/lib/kubelet/pki": _OPTIONAL,
        },
    ),
    "openshift": CompanionLayout((PKI, MANIFEST), {"/etc/kubernetes": _OPTIONAL}),
    "microk8s": CompanionLayout((PKI,), {"/var/snap/microk8s": _DIRECTORY}),
    "etcd": CompanionLayout((CONFIGURATION,), _UNITS),
}
"""The layouts by name. `etcd` is any other etcd: a unit or a container, and a control plane that runs in the same way beside it."""

SERVICE_ACCOUNT_KEYS = ("/sa.key", "/service.key", "/serviceaccount.key")


def has_cluster_keys(paths: Iterable[str]) -> bool:
    """Whether these companions are those of an API server. A host with only etcd has certificates too."""
    return any("kube-apiserver" in path or path.endswith(SERVICE_ACCOUNT_KEYS) for path in paths)


def has_encryption_keys(kind: str, content: bytes) -> bool:
    """Whether a companion is an EncryptionConfiguration, or Talos' source of one. A copy that no flag names has another `kind`."""
    has_keys = (b"EncryptionConfig" in content and b"providers" in content) or b"EncryptionSecret:" in content
    return bool(content) and (kind == ENCRYPTION or has_keys)


def encryption_configurations(files: Iterable[CompanionFile]) -> Iterator[str]:
    """The text of each EncryptionConfiguration among `files`."""
    for file in files:
        if has_encryption_keys(file.listed.kind, file.content):
            with suppress(ValueError):  # such as an editor's swap file
                yield as_encryption_configuration(yaml_text(file.content))
