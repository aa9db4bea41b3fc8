"""Generates the non-etcd credentials that `kubeadm init` creates: a CA, a service account signing key, certificates and
kubeconfigs.
"""

import base64
from datetime import datetime
from pathlib import Path

import trustme
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from backstay.cluster.certificates import generate
from backstay.recover.sources.authority import certificates_in

KUBERNETES = "/etc/kubernetes"
ADMIN_CONF = f"{KUBERNETES}/admin.conf"
CA = f"{KUBERNETES}/pki/ca.crt"
SERVER = f"{KUBERNETES}/pki/apiserver.crt"
KUBELET = "/var/lib/kubelet/pki/kubelet-client-{}.pem"


class ClusterKeys:
    """The CA and service account signing key of one cluster installation."""

    def __init__(self) -> None:
        self.authority = trustme.CA()
        self._token_key = generate.new_key(generate.Algorithm.ECDSA_P256)

    def files(self, name: str = "cp1", port: int = 6443, not_after: datetime | None = None) -> dict[str, bytes]:
        """Return the keys, certificates and kubeconfig of the host `name`, keyed by path."""
        authority = self.authority
        server = authority.issue_cert("127.0.0.1", name, common_name="kube-apiserver", not_after=not_after)
        admin = authority.issue_cert("admin.invalid", common_name="kubernetes-admin", not_after=not_after)
        kubelet = authority.issue_cert(name, common_name=f"system:node:{name}", not_after=not_after)
        cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority-data": _embedded(authority.cert_pem)}
        user = {
            "client-certificate-data": _embedded(admin.cert_chain_pems[0]),
            "client-key-data": _embedded(admin.private_key_pem),
        }
        kubeconfig = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": user}],
        }
        public = self._token_key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        return {
            CA: authority.cert_pem.bytes(),
            f"{KUBERNETES}/pki/ca.key": authority.private_key_pem.bytes(),
            f"{KUBERNETES}/pki/sa.key": generate.key_pem(self._token_key),
            f"{KUBERNETES}/pki/sa.pub": public,
            SERVER: server.cert_chain_pems[0].bytes(),
            f"{KUBERNETES}/pki/apiserver.key": server.private_key_pem.bytes(),
            ADMIN_CONF: yaml.safe_dump(kubeconfig).encode(),
            KUBELET.format(id(self)): kubelet.private_key_and_cert_chain_pem.bytes(),
        }

    def has_signed(self, content: bytes) -> bool:
        """Check whether this CA issued the certificate in `content`, which is a certificate file or a kubeconfig."""
        if b"client-certificate-data" in content:
            content = base64.b64decode(yaml.safe_load(content)["users"][0]["user"]["client-certificate-data"])
        authority = x509.load_pem_x509_certificate(self.authority.cert_pem.bytes())
        return generate.is_issued_by(next(certificates_in(content)), authority)


def write_files(root: Path, files: dict[str, bytes]) -> None:
    """Write `files` to the simulated host at `root`, replacing the files of any earlier installation."""
    for earlier in root.glob(KUBELET.format("*").lstrip("/")):
        earlier.unlink()
    for path, content in files.items():
        file = root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(0o644 if file.suffix == ".crt" else 0o600)


def read_files(root: Path) -> dict[str, tuple[bytes, int]]:
    """Return the content and mode of each key, certificate and kubeconfig on the simulated host at `root`."""
    patterns = ("etc/kubernetes/pki/**/[!.]*", "etc/kubernetes/*.conf", "var/lib/kubelet/pki/[!.]*")
    found = (path for pattern in patterns for path in root.glob(pattern) if path.is_file())
    return {f"/{path.relative_to(root)}": (path.read_bytes(), path.stat().st_mode) for path in found}


def _embedded(blob: trustme.Blob) -> str:
    return base64.b64encode(blob.bytes()).decode()
