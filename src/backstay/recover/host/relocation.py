"""Adapts the backed-up files of a control-plane host to a new or reinstalled host with a different name or address.

The manifests keep all of their settings, because regenerating them with kubeadm would drop manual changes such as the
encryption of Secrets. Certificates that contain the old address are reissued by the backed-up CA with a new private
key, provided that the backup contains the required keys.
"""

import contextlib
import ipaddress
import re
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import NameOID

from backstay.backups.companions.paths import OTHER, has_encryption_keys
from backstay.backups.companions.places import keys_of
from backstay.cluster.certificates import generate
from backstay.errors.suggest import ROUTINE, suggest
from backstay.host import Host
from backstay.host.api_server_readiness import DEFAULT_PORT
from backstay.host.control_plane import API_SERVER, ETCD
from backstay.host.discovery import HostFiles
from backstay.host.discovery.urls import host_of
from backstay.https.certificate_names import alternative_names
from backstay.recover.host.changed_files import Files
from backstay.recover.host.manifest_flags import control_plane_manifests

_VALID = timedelta(days=365)
_OF_KUBELET = "/var/lib/kubelet/pki/"
"""The directory of the kubelet's certificates, which are not restored because they name the old node.
`kubelet_certificate` and the kubelet create new ones.
"""
_BEFORE_NAME = r"(--name=|--hostname-override=|system:node:)"
_TOKEN_FLAG = r"--(?:service-account-issuer|api-audiences)=\S*"
"""Matches flags whose values are embedded in existing service account tokens and must not change, even if they contain
the old address.
"""
_API_SERVER = re.compile(rf"(server: https://)(?!127\.)(?:[\d.]+|\[[\da-f:]+\])(?=:{DEFAULT_PORT}\b)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Relocation:
    """A change of name and address from the backed-up host to this host."""

    old_name: str
    old_address: str
    name: str
    address: str

    def __str__(self) -> str:
        return (
            f"this host will become {self.name} at {self.address}, using the configuration of {self.old_name} and new "
            "certificates"
        )

    @property
    def reminders(self) -> tuple[str, ...]:
        """The changes that the operator must make outside this host."""
        mark = suggest(ROUTINE, "sudo kubeadm init phase mark-control-plane --node-name {}", self.name)
        return (
            f"point the load balancer or the control-plane DNS name to {self.address}",
            "if the workers connect to the address of a lost host, update that address in "
            "/etc/kubernetes/kubelet.conf on each worker. Also update the kube-proxy, kubeadm-config and "
            "cluster-info ConfigMaps",
            f"if Node {self.name} is new, add the control-plane label and taint: {mark}",
            "delete the Node objects of the lost hosts",
        )

    def adapt(self, text: str) -> str:
        """Replace the old host's address and name in `text` with this host's.

        The name is replaced only where it is used as a member or node name, and the flags that match `_TOKEN_FLAG` keep
        the old address.
        """
        address = rf"({_TOKEN_FLAG})|(?<![\w.]){re.escape(self.old_address)}(?!\w|\.\d)"
        text = re.sub(address, lambda found: found[1] or self.address, text)
        return re.sub(rf"{_BEFORE_NAME}{re.escape(self.old_name)}(?![\w.-])", lambda found: found[1] + self.name, text)

    def subject(self, saved: x509.Name) -> x509.Name:
        """Return the X.509 subject of a backed-up certificate, with the original node name replaced by this host's name."""
        attributes = []
        for attribute in saved:
            value = attribute.value
            if attribute.oid == NameOID.COMMON_NAME:
                value = self.name if value == self.old_name else self.adapt(str(value))
            attributes.append(x509.NameAttribute(attribute.oid, value))
        return x509.Name(attributes)


class RelocatedFiles(NamedTuple):
    """The backed-up files, adapted to this host. `unsigned` lists the certificates that could not be reissued for the
    new address because a private key is missing.
    """

    files: Files
    unsigned: tuple[str, ...] = ()


def find_relocation(host: Host, old_name: str, old_address: str) -> Relocation | None:
    """Determine this host's name and the address that replaces the old host's. If the host has several addresses, the
    one that it would use to reach `old_address` is preferred. Returns None if there is no usable address or the choice
    is ambiguous.
    """
    version = ipaddress.ip_address(old_address).version
    addresses = map(ipaddress.ip_address, host.addresses())
    usable = {str(one) for one in addresses if one.version == version and not (one.is_loopback or one.is_link_local)}
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    if len(usable) > 1:
        with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as route:
            # Connecting a UDP socket selects a route without sending any packets.
            route.connect((old_address, DEFAULT_PORT))
            usable &= {route.getsockname()[0]}
    if len(usable) != 1:
        return None
    return Relocation(old_name=old_name, old_address=old_address, name=node_name(host), address=usable.pop())


def relocation_between(saved: Files, present: Files, host: Host) -> Relocation | None:
    """Return the change of name and address between the `saved` manifests and a reinstalled host's manifests, or None
    if they are the same or unknown.
    """
    old_name, old_address = _node_in(saved)
    name, address = _node_in(present)
    name = name or node_name(host)
    if not (old_name and old_address and address) or (old_name, old_address) == (name, address):
        return None
    return Relocation(old_name=old_name, old_address=old_address, name=name, address=address)


def _node_in(files: Files) -> tuple[str, str]:
    """Return the node name and IP address from the manifests in `files`. Either is an empty string if it is unknown."""
    manifests = control_plane_manifests(files)
    etcd = manifests.get(ETCD)
    addresses = [host_of(etcd.value("initial-advertise-peer-urls").partition(",")[0])] if etcd else []
    if API_SERVER in manifests:
        addresses.append(manifests[API_SERVER].value("advertise-address"))
    name = etcd.value("name") if etcd else ""
    for address in addresses:
        with contextlib.suppress(ValueError):
            return name, str(ipaddress.ip_address(address))
    return name, ""


def node_name(host: Host) -> str:
    """Return the node name that the kubelet registers for this host."""
    with contextlib.suppress(OSError, ValueError):
        if name := HostFiles(host.root).read("/etc/hostname").strip():
            return name.lower()
    return socket.gethostname().lower()


def relocate(saved: Files, relocation: Relocation, now: datetime) -> RelocatedFiles:
    """Return the backed-up files, adapted to this host's name and address."""
    files = {path: _adapted(content, relocation) for path, content in saved.items() if not path.startswith(_OF_KUBELET)}
    certificates = {}
    for path, content in files.items():
        with contextlib.suppress(ValueError):
            certificates[path] = x509.load_pem_x509_certificate(content)
    keys = {path: key for path in certificates for key in keys_of(path) if key in files}
    old_address = x509.IPAddress(ipaddress.ip_address(relocation.old_address))
    address = x509.IPAddress(ipaddress.ip_address(relocation.address))
    unsigned = []
    for path, old in certificates.items():
        names = alternative_names(old)
        if old_address not in names or address in names or generate.is_authority(old):
            continue
        issuers = [other for other in keys if other != path and generate.is_issued_by(old, certificates[other])]
        if not issuers or path not in keys:
            unsigned.append(path)
            continue
        key = generate.new_key(generate.Algorithm.RSA_2048)
        new = reissue(
            old,
            generate.Issuer(certificates[issuers[0]], generate.read_key(files[keys[issuers[0]]])),
            subject=relocation.subject(old.subject),
            # Keep the old address as a SAN because it may be the control-plane endpoint.
            names=(x509.DNSName(relocation.name), address, *names),
            key=key.public_key(),
            validity=generate.Validity(now - generate.BACKDATED, now + _VALID),
        )
        files[path] = generate.certificate_pem(new)
        files[keys[path]] = generate.key_pem(key)
    return RelocatedFiles(files, tuple(unsigned))


def reissue(
    template: x509.Certificate,
    issuer: generate.Issuer,
    *,
    subject: x509.Name,
    names: Iterable[x509.GeneralName],
    key: CertificatePublicKeyTypes,
    validity: generate.Validity,
) -> x509.Certificate:
    """Return a new certificate that is signed by `issuer` and has the key usages of `template`."""
    builder = x509.CertificateBuilder(
        issuer_name=issuer.certificate.subject,
        subject_name=subject,
        public_key=key,
        serial_number=x509.random_serial_number(),
        not_valid_before=validity.begin,
        not_valid_after=validity.end,
    )
    replaced = (x509.AuthorityKeyIdentifier, x509.SubjectKeyIdentifier, x509.SubjectAlternativeName)
    for extension in template.extensions:
        if not isinstance(extension.value, replaced):
            builder = builder.add_extension(extension.value, extension.critical)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    if unique := list(dict.fromkeys(names)):
        builder = builder.add_extension(x509.SubjectAlternativeName(unique), critical=False)
    with contextlib.suppress(x509.ExtensionNotFound):
        identifier = issuer.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        authority = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier)
        builder = builder.add_extension(authority, critical=False)
    return builder.sign(issuer.key, hashes.SHA256())


def _adapted(content: bytes, relocation: Relocation) -> bytes:
    if content.lstrip().startswith(b"-----BEGIN") or has_encryption_keys(OTHER, content):
        return content
    text = relocation.adapt(content.decode(errors="surrogateescape"))
    host = f"[{relocation.address}]" if ":" in relocation.address else relocation.address
    # A kubeconfig may point to the API server on another host that was lost too, so point it to this host.
    text = _API_SERVER.sub(lambda found: found[1] + host, text)
    return text.encode(errors="surrogateescape")
