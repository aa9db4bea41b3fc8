"""Creates, signs and parses keys and certificates in memory. It writes nothing and reads no clock.

The extensions are those of kubeadm's certificates. Subject and authority key identifiers are added because strict verifiers
require them, such as the default context of Python 3.13. Private keys have the traditional PEM formats of kubeadm.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from backstay.cluster.certificates.layout import CertificateKind
from backstay.https.certificate_names import general_name

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
Entropy = Callable[[int], bytes]
"""Returns the given number of random bytes: `os.urandom`, except in tests that need fixed serial numbers."""

BACKDATED = timedelta(minutes=5)
"""The validity of a certificate begins this long before its creation, for machines whose clocks are slow."""

_SERIAL_BYTES = 16
_RSA_BITS = 2048


class Algorithm(Enum):
    """The key types that kubeadm supports. kubeadm's default is `rsa-2048`, but `ecdsa-p256` is much faster."""

    ECDSA_P256 = "ecdsa-p256"
    RSA_2048 = "rsa-2048"


@dataclass(frozen=True, slots=True)
class Validity:
    """The period in which a certificate is valid."""

    begin: datetime
    end: datetime


@dataclass(frozen=True, slots=True)
class Issuer:
    """An authority that can sign."""

    certificate: x509.Certificate
    key: PrivateKey


def new_key(algorithm: Algorithm) -> PrivateKey:
    """A new private key."""
    if algorithm is Algorithm.RSA_2048:
        return rsa.generate_private_key(public_exponent=65537, key_size=_RSA_BITS)
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(key: PrivateKey) -> bytes:
    """`key` in the format of its file."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """`certificate` in the format of its file."""
    return certificate.public_bytes(Encoding.PEM)


def read_key(pem: bytes) -> PrivateKey:
    """The private key in `pem`. Raises `ValueError` if `pem` has no key, or a key that etcd's tools do not support."""
    try:
        key = load_pem_private_key(pem, password=None)
    except TypeError as problem:
        raise ValueError("the key is encrypted with a passphrase, which etcd does not support") from problem
    if not isinstance(key, PrivateKey):
        raise ValueError("the key is neither an RSA key nor an elliptic curve key")
    return key


def is_key_of(key: PrivateKey, certificate: x509.Certificate) -> bool:
    """Whether `key` is the private key of `certificate`."""
    form = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return key.public_key().public_bytes(*form) == certificate.public_key().public_bytes(*form)


def is_issued_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    """Whether `authority` signed `certificate`."""
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def is_authority(certificate: x509.Certificate) -> bool:
    """Whether `certificate` may sign other certificates."""
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def issue(
    kind: CertificateKind,
    key: PrivateKey,
    hosts: tuple[str, ...],
    validity: Validity,
    issuer: Issuer | None,
    entropy: Entropy,
) -> x509.Certificate:
    """A certificate of `kind` for `key`, signed by `issuer`, or self-signed if `issuer` is None.

    `hosts` are its names and addresses; the first of them is the common name if `kind` has no common name.
    """
    parts = ((NameOID.ORGANIZATION_NAME, kind.organization), (NameOID.COMMON_NAME, kind.common_name or hosts[0]))
    subject = x509.Name([x509.NameAttribute(name, value) for name, value in parts if value])
    signer = issuer.key if issuer is not None else key
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.certificate.subject if issuer is not None else subject)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(entropy(_SERIAL_BYTES)) >> 1 | 1)
        .not_valid_before(validity.begin)
        .not_valid_after(validity.end)
        .add_extension(x509.BasicConstraints(ca=kind.is_authority, path_length=None), critical=True)
        .add_extension(_key_usage(kind), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    if not kind.is_authority:
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH] if kind.for_servers else []
        extended = x509.ExtendedKeyUsage([*purposes, ExtendedKeyUsageOID.CLIENT_AUTH])
        builder = builder.add_extension(extended, critical=False)
    if hosts:
        names = x509.SubjectAlternativeName([general_name(host) for host in hosts])
        builder = builder.add_extension(names, critical=False)
    return builder.sign(signer, hashes.SHA256())


def _key_usage(kind: CertificateKind) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        key_cert_sign=kind.is_authority,
        crl_sign=kind.is_authority,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
