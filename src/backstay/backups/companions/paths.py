"""The file layouts for `--with-companions`, which define what a restore of each distribution needs in addition to
etcd's data.

This module is kept minimal because any command that reads backstay.toml may import it. The `places` module locates the
files on a host.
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
"""The kubelet's instance configuration. Only newer kubeadm releases write this file, so a pod mounts it only if it is
listed in `companions`.
"""

DATA = "DATA"
"""The placeholder for the distribution's data directory in `mounts`."""
_FILE, _DIRECTORY, _OPTIONAL = "File", "Directory", "DirectoryOrCreate"
_UNITS = {"/etc/systemd/system": _OPTIONAL}


class UsableFile(NamedTuple):
    """A usable static pod manifest, key, certificate or token."""

    kind: str
    identity: str
    """A value that identifies the file even if it is renamed: the pod name for a manifest, or the SHA-256 for other files."""


class CompanionLayout(NamedTuple):
    """The control-plane file layout of one distribution. `needed` lists the kinds of file that most restores require.

    `mounts` maps the paths that a pod must mount to their hostPath volume types. `data_dir` is the default data
    directory. Another one is found by removing the suffix `authority` from the path of etcd's CA certificate.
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
            # Needed for minikube. With the default data directory, `/etc/kubernetes` already covers this path.
            f"{DATA}/certs": _DIRECTORY,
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
"""The supported layouts by name. `etcd` is the generic layout for hosts on which etcd and any control-plane components
run as systemd units or containers.
"""

SERVICE_ACCOUNT_KEYS = ("/sa.key", "/service.key", "/serviceaccount.key")


def has_cluster_keys(paths: Iterable[str]) -> bool:
    """Check whether `paths` include an API server's files. Certificates alone are not enough, because an etcd-only host
    also has them.
    """
    return any("kube-apiserver" in path or path.endswith(SERVICE_ACCOUNT_KEYS) for path in paths)


def has_encryption_keys(kind: str, content: bytes) -> bool:
    """Check whether a file is an EncryptionConfiguration, or the Talos configuration from which one is generated.

    The content is inspected as well as `kind`, because a file has the kind `ENCRYPTION` only if a flag or the
    distribution's layout identifies it as such.
    """
    has_keys = (b"EncryptionConfig" in content and b"providers" in content) or b"EncryptionSecret:" in content
    return bool(content) and (kind == ENCRYPTION or has_keys)


def encryption_configurations(files: Iterable[CompanionFile]) -> Iterator[str]:
    """Yield the text of each EncryptionConfiguration in `files`."""
    for file in files:
        if has_encryption_keys(file.listed.kind, file.content):
            with suppress(ValueError):  # Skip files that cannot be parsed, such as editor swap files.
                yield as_encryption_configuration(yaml_text(file.content))
