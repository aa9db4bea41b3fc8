"""The certificates that an etcd needs, and their places in kubeadm's layout.

    DIR/etcd/ca.crt                  ca.key                     signs the other certificates; ca.key is needed only for this
    DIR/etcd/server.crt              server.key                 etcd's certificate for clients
    DIR/etcd/peer.crt                peer.key                   for connections between members, in both directions
    DIR/etcd/healthcheck-client.crt  healthcheck-client.key     for etcdctl and backup tools
    DIR/apiserver-etcd-client.crt    apiserver-etcd-client.key  for kube-apiserver

This module only computes paths and flags. etcd's server certificate is also a client certificate, because etcd's JSON gateway
connects to etcd's gRPC port as a client.
"""

from dataclasses import dataclass
from pathlib import Path

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
"""Every server certificate is also valid for these names."""


@dataclass(frozen=True, slots=True)
class CertificateKind:
    """One certificate of the layout. If `common_name` is empty, the first host becomes the common name."""

    name: str
    place: str
    purpose: str
    common_name: str = ""
    for_servers: bool = False
    is_authority: bool = False
    organization: str = ""
    """Kubernetes takes it as the group of the client."""

    @property
    def usages(self) -> tuple[str, ...]:
        """What the certificate may be used for: `signs` for an authority, else `client`, and also `server` for servers."""
        if self.is_authority:
            return ("signs",)
        return ("server", "client") if self.for_servers else ("client",)

    def certificate_in(self, directory: Path) -> Path:
        """The path of the certificate."""
        return directory / f"{self.place}.crt"

    def key_in(self, directory: Path) -> Path:
        """The path of the private key that belongs to the certificate."""
        return directory / f"{self.place}.key"


AUTHORITY = CertificateKind("ca", "etcd/ca", "signs the other certificates", common_name="etcd-ca", is_authority=True)
SERVER = CertificateKind("server", "etcd/server", "presented by etcd to clients", for_servers=True)
PEER = CertificateKind("peer", "etcd/peer", "for connections between members", for_servers=True)
HEALTHCHECK = CertificateKind(
    "healthcheck-client",
    "etcd/healthcheck-client",
    "for etcdctl and backups",
    common_name="kube-etcd-healthcheck-client",
)
API_SERVER = CertificateKind(
    "apiserver-etcd-client", "apiserver-etcd-client", "kube-apiserver", common_name="kube-apiserver-etcd-client"
)
KINDS = (AUTHORITY, SERVER, PEER, HEALTHCHECK, API_SERVER)


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The files of a layout as command-line flags, one list for each program."""

    etcd: tuple[str, ...]
    serve: tuple[str, ...]
    client: tuple[str, ...]
    api_server: tuple[str, ...]


def files_for(directory: Path) -> TlsFiles:
    """The flags that make etcd, `backstay serve`, clients and kube-apiserver use the layout in `directory`."""

    def pair(kind: CertificateKind, certificate: str, key: str) -> tuple[str, str]:
        return f"--{certificate}={kind.certificate_in(directory)}", f"--{key}={kind.key_in(directory)}"

    authority = AUTHORITY.certificate_in(directory)
    server = (*pair(SERVER, "cert-file", "key-file"), f"--trusted-ca-file={authority}", "--client-cert-auth")
    peer = (
        *pair(PEER, "peer-cert-file", "peer-key-file"),
        f"--peer-trusted-ca-file={authority}",
        "--peer-client-cert-auth",
    )
    return TlsFiles(
        etcd=(*server, *peer),
        serve=server,
        client=(f"--cacert={authority}", *pair(HEALTHCHECK, "cert", "key")),
        api_server=(f"--etcd-cafile={authority}", *pair(API_SERVER, "etcd-certfile", "etcd-keyfile")),
    )
