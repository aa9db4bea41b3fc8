"""Creates, signs and parses keys and certificates in memory, without writing files or reading the clock.

The certificates have the same extensions as kubeadm's. Subject and authority key identifiers are added because strict
verifiers, such as Python 3.13's default SSL context, require them. Private keys use the same traditional PEM formats as
kubeadm.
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
"""A function that returns the given number of random bytes. This is `os.urandom`, except in tests that need fixed
serial numbers.
"""

BACKDATED = timedelta(minutes=5)
"""How far a certificate's validity is backdated to allow for clock skew."""

_SERIAL_BYTES = 16
_RSA_BITS = 2048


class Algorithm(Enum):
    """The key types that can be generated, both of which kubeadm supports. kubeadm's default is `rsa-2048`, but
    `ecdsa-p256` is much faster.
    """

    ECDSA_P256 = "ecdsa-p256"
    RSA_2048 = "rsa-2048"


@dataclass(frozen=True, slots=True)
class Validity:
    """The validity period of a certificate."""

    begin: datetime
    end: datetime


@dataclass(frozen=True, slots=True)
class Issuer:
    """A CA certificate and its private key, used to sign other certificates."""

    certificate: x509.Certificate
    key: PrivateKey


def new_key(algorithm: Algorithm) -> PrivateKey:
    """Generate a private key."""
    if algorithm is Algorithm.RSA_2048:
        return rsa.generate_private_key(public_exponent=65537, key_size=_RSA_BITS)
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(key: PrivateKey) -> bytes:
    """Serialise a private key as unencrypted PEM."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """Serialise a certificate as PEM."""
    return certificate.public_bytes(Encoding.PEM)


def read_key(pem: bytes) -> PrivateKey:
    """Parse a PEM private key. Raise `ValueError` if `pem` does not contain a key that etcd's tools support."""
    try:
        key = load_pem_private_key(pem, password=None)
    except TypeError as problem:
        raise ValueError("the key is encrypted with a passphrase, which etcd does not support") from problem
    if not isinstance(key, PrivateKey):
        raise ValueError("the key is neither an RSA key nor an elliptic curve key")
    return key


def is_key_of(key: PrivateKey, certificate: x509.Certificate) -> bool:
    """Check whether `key` is the private key for `certificate`."""
    form = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return key.public_key().public_bytes(*form) == certificate.public_key().public_bytes(*form)


def is_issued_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    """Check whether `certificate` was signed by `authority`."""
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def is_authority(certificate: x509.Certificate) -> bool:
    """Check whether `certificate` is a CA certificate."""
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
    """Issue a certificate of the given `kind` for `key`, signed by `issuer` or self-signed if `issuer` is None.

    `hosts` are the subject alternative names. The first one is also used as the common name if `kind` does not define
    one.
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
