"""Verifies TLS clients' signatures if rustls does not support their keys. A signature proves that the client has the private key.

Go accepts more kinds of keys than rustls with ring, for example P-521 and RSA with 1,024 bits. Before the wire serves a client with
such a key, the wire asks Python to verify the signature (`native/src/wire/client_certificates.rs`).
"""

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

_HASHES: dict[int, hashes.HashAlgorithm] = {4: hashes.SHA256(), 5: hashes.SHA384(), 6: hashes.SHA512()}
_RSA_PKCS1, _ECDSA = 1, 3
"""The lower bytes of the older signature schemes (RFC 8446, section 4.2.3); the upper byte is the hash."""
_RSA_PSS: dict[int, hashes.HashAlgorithm] = {0x0804: hashes.SHA256(), 0x0805: hashes.SHA384(), 0x0806: hashes.SHA512()}


def is_valid(certificate: bytes, scheme: int, message: bytes, signature: bytes) -> bool:
    """Whether the signature of `message` belongs to the key of `certificate` (DER). `scheme` is a SignatureScheme of TLS."""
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
