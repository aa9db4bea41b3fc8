"""Signatures of TLS clients that rustls cannot verify. One wrong answer here lets a stranger in."""

from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from backstay.server.native.signatures import is_valid

MESSAGE = b"what both sides have sent"
CURVE, RSA = ec.generate_private_key(ec.SECP521R1()), rsa.generate_private_key(65537, 1024)


def _certificate(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    name, begins, ends = x509.Name([]), datetime(2026, 1, 1, tzinfo=UTC), datetime(2027, 1, 1, tzinfo=UTC)
    made = x509.CertificateBuilder(name, name, key.public_key(), 7, begins, ends)
    return made.sign(key, hashes.SHA256()).public_bytes(Encoding.DER)


def _signature(scheme: int) -> bytes:
    algorithm = hashes.SHA512() if scheme == 0x0603 else hashes.SHA256()
    if scheme == 0x0603:
        return CURVE.sign(MESSAGE, ec.ECDSA(algorithm))
    if scheme == 0x0804:
        return RSA.sign(MESSAGE, padding.PSS(padding.MGF1(algorithm), algorithm.digest_size), algorithm)
    return RSA.sign(MESSAGE, padding.PKCS1v15(), algorithm)


@pytest.mark.parametrize("scheme", [0x0603, 0x0804, 0x0401])
def test_only_a_signature_by_the_right_key_is_accepted(scheme: int) -> None:
    own, other = (CURVE, RSA) if scheme == 0x0603 else (RSA, CURVE)
    certificate, signature = _certificate(own), _signature(scheme)
    assert is_valid(certificate, scheme, MESSAGE, signature)
    assert not is_valid(certificate, scheme, MESSAGE + b".", signature)
    assert not is_valid(certificate, scheme, MESSAGE, signature[:-1] + bytes([signature[-1] ^ 1]))
    assert not is_valid(certificate, scheme, MESSAGE, b"")
    assert not is_valid(_certificate(other), scheme, MESSAGE, signature)
    assert not is_valid(b"no certificate", scheme, MESSAGE, signature)
    for wrong in {0, 0x0503, 0x0603, 0x0804, 0x0805, 0x0401, 0x0203, 0xFFFF} - {scheme}:
        assert not is_valid(certificate, wrong, MESSAGE, signature), hex(wrong)
