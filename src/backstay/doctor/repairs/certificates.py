"""Repair steps that reissue a certificate using the private key of its CA.

kubeadm, cfssl, easy-rsa, etcdadm and kubespray leave the CA key next to the certificates. If it is not there, no repair
is offered.
"""

import contextlib
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from backstay.cluster.certificates import generate
from backstay.cluster.certificates.generate import Algorithm, Issuer, PrivateKey
from backstay.cluster.certificates.inspect import CertificatePaths
from backstay.doctor.repairs.steps import WriteFile
from backstay.https.certificate_names import alternative_names, general_name

YEAR = timedelta(days=365)
AUTHORITY_YEARS = 10

_BOTH_USAGES = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
_REPLACED = (x509.SubjectAlternativeName, x509.AuthorityKeyIdentifier, x509.SubjectKeyIdentifier)


def sign_again(paths: CertificatePaths, member: str, now: datetime) -> tuple[WriteFile, ...]:
    """Return the steps that reissue a certificate for one year, or no steps if the CA key is unavailable.

    The new certificate keeps the old subject and alternative names, and any missing names are added. The private key is
    reused if it matches the old certificate. If there is no old certificate, a new one is issued for `member`.
    """
    if paths.authority is None or paths.key is None or (issuer := _read_issuer(paths.authority)) is None:
        return ()
    old = _read_certificate(paths.certificate)
    key = _read_key(paths.key)
    steps = []
    if key is None or (old is not None and not generate.is_key_of(key, old)):
        key = generate.new_key(Algorithm.RSA_2048)
        steps.append(WriteFile.of("create a private key", paths.key, generate.key_pem(key).decode(), mode=0o600))

    if old is None:
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, member)])
        builder = _builder(subject, key, issuer, now, YEAR).add_extension(_BOTH_USAGES, critical=False)
        names = _general_names(paths.wanted_names | {member, "localhost", "127.0.0.1"})
    else:
        builder = _copy_extensions(old, _builder(old.subject, key, issuer, now, YEAR))
        names = [*alternative_names(old), *_general_names(paths.wanted_names)]
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(dict.fromkeys(names)), critical=False)
    steps.append(_write_step(paths.certificate, builder.sign(issuer.key, hashes.SHA256())))
    return tuple(steps)


def sign_authority_again(path: Path, now: datetime) -> tuple[WriteFile, ...]:
    """Return the step that renews a root CA certificate for ten years. The key is unchanged, so all certificates signed
    by the CA remain valid.

    The result is empty if the key is unavailable, or if the file contains anything other than a single root
    certificate.
    """
    issuer = _read_issuer(path)
    if issuer is None or issuer.certificate.issuer != issuer.certificate.subject or path.read_text().count("BEGIN") > 1:
        return ()
    builder = _builder(issuer.certificate.subject, issuer.key, issuer, now, AUTHORITY_YEARS * YEAR)
    for extension in issuer.certificate.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return (_write_step(path, builder.sign(issuer.key, hashes.SHA256())),)


def _builder(
    subject: x509.Name, key: PrivateKey, issuer: Issuer, now: datetime, life: timedelta
) -> x509.CertificateBuilder:
    begin = now - generate.BACKDATED
    serial = x509.random_serial_number()
    return x509.CertificateBuilder(
        issuer_name=issuer.certificate.subject,
        subject_name=subject,
        public_key=key.public_key(),
        serial_number=serial,
        not_valid_before=begin,
        not_valid_after=now + life,
    )


def _copy_extensions(old: x509.Certificate, builder: x509.CertificateBuilder) -> x509.CertificateBuilder:
    """Copy a certificate's extensions, except for its alternative names and key identifiers. Client authentication is
    added to server certificates because each etcd member acts as both.
    """
    for extension in old.extensions:
        value = extension.value
        if isinstance(value, x509.ExtendedKeyUsage) and ExtendedKeyUsageOID.SERVER_AUTH in value:
            value = _BOTH_USAGES
        if not isinstance(value, _REPLACED):
            builder = builder.add_extension(value, extension.critical)
    return builder


def _general_names(hosts: Iterable[str]) -> list[x509.GeneralName]:
    return [general_name(host) for host in sorted(hosts)]


def _write_step(path: Path, certificate: x509.Certificate) -> WriteFile:
    return WriteFile.of("sign a new certificate", path, generate.certificate_pem(certificate).decode())


def _read_issuer(authority: Path) -> Issuer | None:
    certificate = _read_certificate(authority)
    if certificate is None:
        return None
    for path in _keys_near(authority):
        key = _read_key(path)
        if key is not None and generate.is_key_of(key, certificate):
            return Issuer(certificate, key)
    return None


def _keys_near(authority: Path) -> Iterator[Path]:
    """Yield the usual locations of a CA's private key."""
    name = authority.stem
    for file_name in (f"{name}.key", f"{name}-key{authority.suffix}", f"private/{name}.key", f"private/{name}.key.pem"):
        yield authority.parent / file_name


def _read_certificate(path: Path) -> x509.Certificate | None:
    with contextlib.suppress(OSError, ValueError):
        return x509.load_pem_x509_certificate(path.read_bytes())
    return None


def _read_key(path: Path) -> PrivateKey | None:
    with contextlib.suppress(OSError, ValueError):
        return generate.read_key(path.read_bytes())
    return None
