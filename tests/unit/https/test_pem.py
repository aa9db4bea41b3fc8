"""Certificates are read as other programs and Windows save them."""

import textwrap

import pytest

from backstay.https.pem import tidy_pem

PEM = "-----BEGIN CERTIFICATE-----\nAAAA\nBBBB\n-----END CERTIFICATE-----\n"


@pytest.mark.parametrize(
    "saved",
    [
        PEM.encode(),
        PEM.encode("utf-8-sig"),
        PEM.replace("\n", "\r\n").encode(),
        textwrap.indent(PEM, "    ").encode(),
        PEM.replace("\n", "\n\n").encode(),
    ],
)
def test_every_form_gives_the_same_certificate(saved: bytes) -> None:
    assert tidy_pem(saved) == PEM.encode()


def test_text_above_a_certificate_stays_and_other_content_is_not_touched() -> None:
    assert tidy_pem(b"M\xfcller\n" + PEM.encode()) == b"M\xfcller\n" + PEM.encode()
    assert tidy_pem(b"\x30\x82 \n\n") == b"\x30\x82 \n\n"


def test_the_empty_line_behind_the_headers_of_an_encrypted_key_stays() -> None:
    key = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES\n\nAAAA\n-----END RSA PRIVATE KEY-----\n"
    assert tidy_pem(key.encode()) == key.encode()
