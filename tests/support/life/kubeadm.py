"""Writes the files that kubeadm creates on a machine: certificates, admin.conf and static pod manifests."""

import base64
from collections.abc import Mapping, Sequence

import trustme
import yaml
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.hosts.kubelet import MANIFESTS, PKI
from tests.support.life.machine import Machine

ADMIN_CONF = "/etc/kubernetes/admin.conf"


def url_of(machine: Machine, port: int) -> str:
    return f"https://{machine.address}:{port}"


def api_server_flags(machine: Machine, etcds: Sequence[str]) -> dict[str, str]:
    return {
        "advertise-address": machine.address,
        "authorization-mode": "Node,RBAC",
        "client-ca-file": f"{PKI}/ca.crt",
        "etcd-cafile": f"{PKI}/etcd/ca.crt",
        "etcd-certfile": f"{PKI}/apiserver-etcd-client.crt",
        "etcd-keyfile": f"{PKI}/apiserver-etcd-client.key",
        "etcd-servers": ",".join(etcds),
        "secure-port": "6443",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": f"{PKI}/sa.pub",
        "service-account-signing-key-file": f"{PKI}/sa.key",
        "service-cluster-ip-range": "10.96.0.0/16",
        "tls-cert-file": f"{PKI}/apiserver.crt",
        "tls-private-key-file": f"{PKI}/apiserver.key",
    }


def write_authority(machine: Machine, name: str, authority: trustme.CA) -> None:
    machine.write(f"{PKI}/{name}.crt", authority.cert_pem.bytes())
    machine.write(f"{PKI}/{name}.key", authority.private_key_pem.bytes(), 0o600)


def write_account_keys(machine: Machine, keys: Sequence[ec.EllipticCurvePrivateKey]) -> None:
    """Write the service account keys. The first key signs tokens, and all of the keys verify them."""
    pem, formats = serialization.Encoding.PEM, serialization.PrivateFormat
    private = keys[0].private_bytes(pem, formats.TraditionalOpenSSL, serialization.NoEncryption())
    public = (key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo) for key in keys)
    machine.write(f"{PKI}/sa.key", private, 0o600)
    machine.write(f"{PKI}/sa.pub", b"".join(public))


def write_admin_conf(machine: Machine, authority: trustme.CA, administrator: trustme.LeafCert) -> None:
    def encoded(pem: trustme.Blob) -> str:
        return base64.b64encode(pem.bytes()).decode()

    server = {"server": url_of(machine, 6443), "certificate-authority-data": encoded(authority.cert_pem)}
    user = {
        "client-certificate-data": encoded(administrator.cert_chain_pems[0]),
        "client-key-data": encoded(administrator.private_key_pem),
    }
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "kubernetes", "cluster": server}],
        "users": [{"name": "admin", "user": user}],
        "contexts": [{"name": "admin", "context": {"cluster": "kubernetes", "user": "admin"}}],
        "current-context": "admin",
    }
    machine.write(ADMIN_CONF, yaml.safe_dump(kubeconfig), 0o600)


def write_pod(machine: Machine, name: str, tag: str, flags: Mapping[str, str], mounts: Sequence[str]) -> None:
    container = {
        "name": name,
        "image": f"registry.k8s.io/{name}:{tag}",
        "command": [name, *(f"--{flag}={value}" for flag, value in sorted(flags.items()))],
        "volumeMounts": [{"name": f"v{number}", "mountPath": path} for number, path in enumerate(mounts)],
    }
    volumes = [
        {"name": f"v{number}", "hostPath": {"path": path, "type": "DirectoryOrCreate"}}
        for number, path in enumerate(mounts)
    ]
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "kube-system"},
        "spec": {"hostNetwork": True, "containers": [container], "volumes": volumes},
    }
    machine.write(f"{MANIFESTS}/{name}.yaml", yaml.safe_dump(pod), 0o600)
