"""Signs a certificate again with the key of its CA, for an etcd whose installer has no command for that.

cfssl, easy-rsa, etcdadm, kubespray and most guides leave the key of the CA beside the certificates. Called by
`certificate_commands`.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

from backstay.cluster.certificates.inspect import CertificateFile, CertificatePaths, read
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest

AUTHORITY = "certificate authority"
"""What `certificate_files.places` calls the certificate of a CA."""


def sign_again(certificate: CertificateFile) -> Command:
    """Sign `certificate` for another year, with its old names and those that it lacks. Its key stays.

    "" if the key of the CA is not on this host, or if the certificate and its key do not match.
    """
    authority, key = certificate.authority, certificate.key
    signer = _key_of(authority) if authority is not None else None
    if authority is None or signer is None or key is None or not certificate.key_fits:
        return Command("")
    path, request = certificate.path, certificate.path.with_suffix(".csr")
    names = sorted(certificate.names | certificate.wanted_names)
    usages = "clientAuth" if certificate.usages == ("client",) else "serverAuth,clientAuth"
    extensions = [f"extendedKeyUsage={usages}", *([f"subjectAltName={','.join(map(_typed, names))}"] if names else [])]
    asked = suggest("sudo openssl x509 -x509toreq -in {} -signkey {} -out {}", path, key, request)
    signed = suggest(
        "sudo openssl x509 -req -in {} -CA {} -CAkey {} -CAcreateserial -days 365 -extfile /dev/stdin -out {}",
        request, authority, signer, path,
    )  # fmt: skip
    kept = suggest("sudo cp -p {} {}.old", path, path)
    return suggest("{} && {} && printf '%s\\n' {} | {}", kept, asked, arguments(extensions), signed)


def sign_authority_again(authority: CertificateFile) -> Command:
    """Give the certificate of a CA ten more years. Its key stays, so all certificates that it has signed stay valid."""
    signer = _key_of(authority.path)
    if signer is None:
        return Command("")
    kept = suggest("sudo cp -p {} {}.old", authority.path, authority.path)
    signed = suggest(
        "sudo openssl x509 -in {}.old -signkey {} -days 3650 -out {}", authority.path, signer, authority.path
    )
    return suggest("{} && {}", kept, signed)


def _key_of(authority: Path) -> Path | None:
    return next((key for key in _keys_near(authority) if read(CertificatePaths("", authority, key)).key_fits), None)


def _keys_near(authority: Path) -> Iterator[Path]:
    """Where the key of a CA usually is."""
    name = authority.stem
    for file_name in (f"{name}.key", f"{name}-key{authority.suffix}", f"private/{name}.key", f"private/{name}.key.pem"):
        yield authority.parent / file_name


def _typed(name: str) -> str:
    try:
        return f"IP:{ip_address(name)}"
    except ValueError:
        return f"DNS:{name}"
