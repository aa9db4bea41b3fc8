"""Build the rustls configuration for the native transport from a listener's certificate files.

rustls does not support legacy ciphers or uncommon elliptic curves. If the settings require them, `wire_tls` raises
`Unservable` before the server accepts clients, and the server falls back to the grpcio frontend with OpenSSL.
"""

import ssl

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from backstay.runtime import native
from backstay.server.listeners.frontend import Unservable
from backstay.server.listeners.listener import TlsFiles
from backstay.server.listeners.mtls_certificates import read_certificates, read_file, wants_client_certificate
lazy from backstay.runtime.native import extension

CURVES = ("secp256r1", "secp384r1")
RSA_BITS = range(2048, 8193)


def wire_tls(files: TlsFiles) -> extension.TlsConfig:
    """Build the rustls configuration for `files`. Raises `Unservable` if rustls does not support the settings, or
    `ServerCertificateUnusable` if a file is invalid.
    """
    authorities: list[bytes] | None = None
    if files.trusted_authority is not None:
        named = read_certificates(files.trusted_authority, read_file(files.trusted_authority))
        for authority in named:
            _check_key(authority)
        authorities = [certificate.public_bytes(Encoding.DER) for certificate in named]
    elif wants_client_certificate(files):
        system = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        system.load_default_certs(ssl.Purpose.CLIENT_AUTH)
        authorities = system.get_ca_certs(binary_form=True)
    lowest, highest = files.minimum_version or "TLS1.2", files.maximum_version or "TLS1.3"
    try:
        return native.extension.TlsConfig(
            read_file(files.certificate),
            read_file(files.key),
            authorities,
            (lowest == "TLS1.2", highest == "TLS1.3"),
            list(files.cipher_suites),
        )
    except ValueError as problem:
        raise Unservable(f"the TLS library (rustls) cannot use {files.certificate}: {problem}") from problem


def _check_key(authority: x509.Certificate) -> None:
    """Raise `Unservable` if rustls cannot verify signatures made with this CA's key."""
    key = authority.public_key()
    if isinstance(key, ec.EllipticCurvePublicKey):
        is_known = key.curve.name in CURVES
    elif isinstance(key, rsa.RSAPublicKey):
        is_known = key.key_size in RSA_BITS
    else:
        is_known = isinstance(key, ed25519.Ed25519PublicKey)
    if not is_known:
        raise Unservable(
            f"the TLS library (rustls) does not support the key of the CA {authority.subject.rfc4514_string()}"
        )
