"""Defines the certificates that etcd needs and their paths in kubeadm's layout.

    DIR/etcd/ca.crt                  ca.key                     the CA; ca.key is needed only for signing
    DIR/etcd/server.crt              server.key                 presented by etcd to clients
    DIR/etcd/peer.crt                peer.key                   for connections between members, in both directions
    DIR/etcd/healthcheck-client.crt  healthcheck-client.key     for etcdctl and backup tools
    DIR/apiserver-etcd-client.crt    apiserver-etcd-client.key  for kube-apiserver

This module only computes paths and flags. The server certificate is also a client certificate, because etcd's JSON
gateway connects to etcd's gRPC port as a client.
"""

from dataclasses import dataclass
from pathlib import Path

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
"""The loopback names that are added to every new server certificate."""


@dataclass(frozen=True, slots=True)
class CertificateKind:
    """A certificate in kubeadm's layout. If `common_name` is empty, the first host is used as the common name."""

    name: str
    place: str
    purpose: str
    common_name: str = ""
    for_servers: bool = False
    is_authority: bool = False
    organization: str = ""
    """The subject's organisation, which Kubernetes treats as the client's group."""

    @property
    def usages(self) -> tuple[str, ...]:
        """The certificate's permitted usages: `signs` for a CA, `server` and `client` for a server, and otherwise `client`."""
        if self.is_authority:
            return ("signs",)
        return ("server", "client") if self.for_servers else ("client",)

    def certificate_in(self, directory: Path) -> Path:
        """Return the path of the certificate file in `directory`."""
        return directory / f"{self.place}.crt"

    def key_in(self, directory: Path) -> Path:
        """Return the path of the certificate's private key in `directory`."""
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
    """The command-line flags with which each component uses the certificate files."""

    etcd: tuple[str, ...]
    serve: tuple[str, ...]
    client: tuple[str, ...]
    api_server: tuple[str, ...]


def files_for(directory: Path) -> TlsFiles:
    """Return the flags that configure etcd, `backstay serve`, clients and kube-apiserver to use the certificates in
    `directory`.
    """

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
