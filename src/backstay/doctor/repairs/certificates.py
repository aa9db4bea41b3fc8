"""Steps that sign a certificate again with the key of its CA.

kubeadm, cfssl, easy-rsa, etcdadm and kubespray leave that key beside the certificates. Without it, there is no repair.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from datetime import datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from backstay.cluster.certificates import generate
from backstay.cluster.certificates.generate import Algorithm, Issuer, PrivateKey
from backstay.cluster.certificates.inspect import CertificatePaths
from backstay.doctor.repairs.steps import WriteFile
from backstay.doctor.urls import is_address

YEAR = timedelta(days=365)
AUTHORITY_YEARS = 10

_BOTH_USAGES = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
_REPLACED = (x509.SubjectAlternativeName, x509.AuthorityKeyIdentifier, x509.SubjectKeyIdentifier)


def sign_again(paths: CertificatePaths, member: str, now: datetime) -> tuple[WriteFile, ...]:
    """A certificate for another year, with its old subject and names, and the wanted names. Empty without the key of the CA.

    The private key stays if it fits. If the certificate is missing, the new one is for `member`.
    """
    if paths.authority is None or paths.key is None or (issuer := _issuer(paths.authority)) is None:
        return ()
    old, old_key = _certificate(paths.certificate), _key(paths.key)
    fits = old_key is not None and (old is None or generate.is_key_of(old_key, old))
    key = old_key if old_key is not None and fits else generate.new_key(Algorithm.RSA_2048)
    subject = old.subject if old is not None else x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, member)])
    extensions = list(old.extensions) if old is not None else []
    names = [
        name for found in extensions if isinstance(found.value, x509.SubjectAlternativeName) for name in found.value
    ]
    wanted = sorted(paths.wanted_names | (set() if old is not None else {member, "localhost", "127.0.0.1"}))
    names += [x509.IPAddress(ip_address(name)) if is_address(name) else x509.DNSName(name) for name in wanted]

    builder = _builder(subject, key, issuer, now, YEAR)
    for extension in (found for found in extensions if not isinstance(found.value, _REPLACED)):
        is_for_servers = (
            isinstance(extension.value, x509.ExtendedKeyUsage) and ExtendedKeyUsageOID.SERVER_AUTH in extension.value
        )
        builder = builder.add_extension(_BOTH_USAGES if is_for_servers else extension.value, extension.critical)
    if old is None:
        builder = builder.add_extension(_BOTH_USAGES, critical=False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(dict.fromkeys(names)), critical=False)
    signed = _write(paths.certificate, builder.sign(issuer.key, hashes.SHA256()))
    return (
        (signed,) if fits else (WriteFile.of("create a key", paths.key, generate.key_pem(key).decode(), 0o600), signed)
    )


def sign_authority_again(path: Path, now: datetime) -> tuple[WriteFile, ...]:
    """The certificate of a root CA for ten more years. Its key stays, so all certificates that it has signed stay valid."""
    issuer = _issuer(path)
    if issuer is None or issuer.certificate.issuer != issuer.certificate.subject or path.read_text().count("BEGIN") > 1:
        return ()
    builder = _builder(issuer.certificate.subject, issuer.key, issuer, now, AUTHORITY_YEARS * YEAR)
    for extension in issuer.certificate.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return (_write(path, builder.sign(issuer.key, hashes.SHA256())),)


def _builder(
    subject: x509.Name, key: PrivateKey, issuer: Issuer, now: datetime, life: timedelta
) -> x509.CertificateBuilder:
    begin, serial = now - generate.BACKDATED, x509.random_serial_number()
    return x509.CertificateBuilder(issuer.certificate.subject, subject, key.public_key(), serial, begin, now + life)


def _write(path: Path, certificate: x509.Certificate) -> WriteFile:
    return WriteFile.of("sign a new certificate", path, generate.certificate_pem(certificate).decode())


def _issuer(authority: Path) -> Issuer | None:
    certificate = _certificate(authority)
    keys = (key for path in _keys_near(authority) if (key := _key(path)) is not None)
    return next(
        (Issuer(certificate, key) for key in keys if certificate and generate.is_key_of(key, certificate)), None
    )


def _keys_near(authority: Path) -> Iterator[Path]:
    """Where the key of a CA usually is."""
    name = authority.stem
    for file_name in (f"{name}.key", f"{name}-key{authority.suffix}", f"private/{name}.key", f"private/{name}.key.pem"):
        yield authority.parent / file_name


def _certificate(path: Path) -> x509.Certificate | None:
    with contextlib.suppress(OSError, ValueError):
        return x509.load_pem_x509_certificate(path.read_bytes())
    return None


def _key(path: Path) -> PrivateKey | None:
    with contextlib.suppress(OSError, ValueError):
        return generate.read_key(path.read_bytes())
    return None
