"""Adapts the saved files of a control-plane host to a machine with another address and name.

The manifests keep all their settings, because kubeadm's phases would drop those that were added by hand, such as the encryption of
Secrets. Each certificate that names the old address is issued again by the saved CA, with a new key.
"""

from __future__ import annotations

import contextlib
import hashlib
import ipaddress
import os
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.x509.oid import NameOID

from backstay import errors
from backstay.backups.companions.paths import ENCRYPTION, KUBECONFIG, PKI
from backstay.backups.companions.places import keys_of
from backstay.cluster.certificates import generate
from backstay.cluster.certificates.layout import CertificateKind
from backstay.errors.suggest import ROUTINE, advice, suggest
from backstay.host import Host
from backstay.host.api_server_readiness import DEFAULT_PORT
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.discovery import HostFiles, Installation
from backstay.repository.points.companions import CompanionFile

_VALID = timedelta(days=365)
_OF_KUBELET = "/var/lib/kubelet/pki/"
"""The certificates in this directory name the old node. `kubelet_certificate` and the kubelet make new ones."""
_BEFORE_NAME = r"(--name=|--hostname-override=|system:node:)"
_API_SERVER = re.compile(rf"(server: https://)(?!127\.)(?:[\d.]+|\[[\da-f:]+\])(?=:{DEFAULT_PORT}\b)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Relocation:
    """The host whose files were saved, and this host."""

    old_name: str
    old_address: str
    name: str
    address: str

    def __str__(self) -> str:
        return f"this host becomes {self.name} at {self.address}, with the settings of {self.old_name} and new certificates"

    @property
    def reminders(self) -> tuple[str, ...]:
        """What a person must do outside of this host."""
        mark = suggest(ROUTINE, "sudo kubeadm init phase mark-control-plane --node-name {}", self.name)
        return (
            f"let the load balancer, or the DNS name of the control plane, lead to {self.address}",
            "if workers use the address of a lost host, replace it: in /etc/kubernetes/kubelet.conf of each worker, and in the "
            "ConfigMaps kube-proxy, kubeadm-config and cluster-info",
            f"if the Node {self.name} is new, give it the label and the taint of a control plane: {mark}",
            "delete the Nodes whose hosts are lost",
        )

    def adapt(self, text: str) -> str:
        """`text` with the address and the name of this host."""
        text = re.sub(rf"(?<![\w.]){re.escape(self.old_address)}(?!\w|\.\d)", self.address, text)
        return re.sub(rf"{_BEFORE_NAME}{re.escape(self.old_name)}(?![\w.-])", lambda found: found[1] + self.name, text)


def find_relocation(host: Host, old_name: str, old_address: str) -> Relocation | None:
    """This host's name, and its address on the way to `old_address`. None if it has no such address, or several."""
    version = ipaddress.ip_address(old_address).version
    addresses = map(ipaddress.ip_address, host.addresses())
    usable = {str(one) for one in addresses if one.version == version and not (one.is_loopback or one.is_link_local)}
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    if len(usable) > 1:
        with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as route:
            route.connect((old_address, DEFAULT_PORT))  # sends nothing
            usable &= {route.getsockname()[0]}
    if len(usable) != 1:
        return None
    return Relocation(old_name=old_name, old_address=old_address, name=node_name(host), address=usable.pop())


def node_name(host: Host) -> str:
    """The name under which the kubelet registers this host."""
    with contextlib.suppress(OSError, ValueError):
        if name := HostFiles(host.root).read("/etc/hostname").strip():
            return name.lower()
    return socket.gethostname().lower()


def relocate(
    companions: Sequence[CompanionFile], relocation: Relocation, etcd: Installation, manifest: str, now: datetime
) -> list[CompanionFile]:
    """`companions` for this host. `manifest` is the path of the manifest of `etcd`. Raises `COMPANIONS_MISSING`."""
    kept = [file for file in companions if not file.listed.path.startswith(_OF_KUBELET)]
    contents = {file.listed.path: _adapted(file, relocation) for file in kept}
    peer_urls = relocation.adapt(etcd.flags.get("initial-advertise-peer-urls", "")).split(",")
    with contextlib.suppress(KeyError, ValueError):  # etcd ignores --initial-cluster once it has data
        contents[manifest] = guarded_manifest(contents[manifest].decode(), relocation.name, peer_urls).encode()
    contents |= dict(_new_certificates(contents, relocation, now))
    return [_with_content(file, contents[file.listed.path]) for file in kept]


def _adapted(file: CompanionFile, relocation: Relocation) -> bytes:
    if file.listed.kind in (PKI, ENCRYPTION):
        return file.content
    saved = file.content.decode(errors="surrogateescape")
    text = relocation.adapt(saved)
    if file.listed.kind == KUBECONFIG:  # the address may be that of another lost host
        host = f"[{relocation.address}]" if ":" in relocation.address else relocation.address
        text = _API_SERVER.sub(lambda found: found[1] + host, text)
    return text.encode(errors="surrogateescape")


def _new_certificates(
    contents: Mapping[str, bytes], relocation: Relocation, now: datetime
) -> Iterator[tuple[str, bytes]]:
    certificates = {}
    for path, content in contents.items():
        with contextlib.suppress(ValueError):
            certificates[path] = x509.load_pem_x509_certificate(content)
    keys = {path: key for path in certificates for key in keys_of(path) if key in contents}
    for path, old in certificates.items():
        names = _names_in(old)
        if relocation.old_address not in names or relocation.address in names or generate.is_authority(old):
            continue
        authority = next(
            (other for other in keys if other != path and generate.is_issued_by(old, certificates[other])), None
        )
        if authority is None or path not in keys:
            raise errors.COMPANIONS_MISSING.error(
                f"cannot issue a certificate for {relocation.address}, because the backup lacks the key of its CA",
                where=path,
                next_step=advice(
                    "give this host the address {}; or install the files that `backstay restore "
                    "REPO --companions DIR` writes, with certificates from your CA",
                    relocation.old_address,
                ),
            )
        issuer = generate.Issuer(certificates[authority], generate.read_key(contents[keys[authority]]))
        key = generate.new_key(generate.Algorithm.RSA_2048)
        validity = generate.Validity(now - generate.BACKDATED, now + _VALID)
        # The old address stays, because it may be that of the whole control plane.
        hosts = tuple(dict.fromkeys((relocation.name, relocation.address, *names)))
        new = generate.issue(_kind_of(old, relocation), key, hosts, validity, issuer, os.urandom)
        yield path, generate.certificate_pem(new)
        yield keys[path], generate.key_pem(key)


def _names_in(certificate: x509.Certificate) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress))]


def _kind_of(old: x509.Certificate, relocation: Relocation) -> CertificateKind:
    subject = {part.oid: str(part.value) for part in old.subject}
    common_name = subject.get(NameOID.COMMON_NAME, "")
    return CertificateKind(
        name="",
        place="",
        purpose="",
        common_name=relocation.name if common_name == relocation.old_name else common_name,
        organization=subject.get(NameOID.ORGANIZATION_NAME, ""),
        for_servers=True,
    )


def _with_content(file: CompanionFile, content: bytes) -> CompanionFile:
    return CompanionFile(replace(file.listed, size=len(content), sha256=hashlib.sha256(content).hexdigest()), content)
