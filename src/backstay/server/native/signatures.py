"""Verify TLS client signatures for key types that rustls does not support. The signature demonstrates that the client
holds the private key.

Go accepts more key types than rustls with ring does, for example P-521 and 1,024-bit RSA. Before serving a client that
uses one of them, the Rust transport asks Python to verify the signature (see `native/src/wire/client_certificates.rs`).
"""

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

_HASHES: dict[int, hashes.HashAlgorithm] = {4: hashes.SHA256(), 5: hashes.SHA384(), 6: hashes.SHA512()}
_RSA_PKCS1, _ECDSA = 1, 3
"""The signature algorithms in legacy two-byte TLS signature scheme codes (RFC 8446, section 4.2.3). The low byte
identifies the signature algorithm and the high byte identifies the hash.
"""
_RSA_PSS: dict[int, hashes.HashAlgorithm] = {0x0804: hashes.SHA256(), 0x0805: hashes.SHA384(), 0x0806: hashes.SHA512()}


def is_valid(certificate: bytes, scheme: int, message: bytes, signature: bytes) -> bool:
    """Verify `signature` over `message` with the public key in the DER-encoded `certificate`. `scheme` is a TLS
    SignatureScheme value.
    """
    try:
        key = x509.load_der_x509_certificate(certificate).public_key()
        algorithm = _HASHES.get(scheme >> 8)
        if isinstance(key, ec.EllipticCurvePublicKey) and algorithm and scheme & 0xFF == _ECDSA:
            key.verify(signature, message, ec.ECDSA(algorithm))
        elif isinstance(key, rsa.RSAPublicKey) and algorithm and scheme & 0xFF == _RSA_PKCS1:
            key.verify(signature, message, padding.PKCS1v15(), algorithm)
        elif isinstance(key, rsa.RSAPublicKey) and scheme in _RSA_PSS:
            algorithm = _RSA_PSS[scheme]
            key.verify(signature, message, padding.PSS(padding.MGF1(algorithm), algorithm.digest_size), algorithm)
        else:
            return False
    except InvalidSignature, UnsupportedAlgorithm, ValueError:
        return False
    return True
