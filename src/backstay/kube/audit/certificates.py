"""Finds certificates in Secrets that have expired or will expire soon, which is common after restoring an old backup."""

import base64
import binascii
import re
from collections.abc import Iterator
from datetime import datetime, timedelta

lazy from cryptography import x509

from backstay.errors.findings import Finding
from backstay.findings.kubernetes import EXPIRED, EXPIRES
from backstay.kube.redaction import is_secret
from backstay.kube.values import KubernetesObject

SOON = timedelta(days=30)
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]{1,65536}-----END CERTIFICATE-----")
_MOST = 20
"""The maximum number of certificates checked per value, because a CA bundle can contain hundreds."""


class CertificateAudit:
    """Finds certificates in Secrets that have expired by `now` or will expire within 30 days."""

    def __init__(self, now: datetime) -> None:
        self._now = now
        self._found: list[Finding] = []

    def add(self, obj: KubernetesObject) -> None:
        """Check the certificates of a Secret."""
        if obj.json is None or not is_secret(obj.identity, obj.json):
            return
        data = obj.json.get("data")
        for field, value in data.items() if isinstance(data, dict) else ():
            if not isinstance(value, str) or not value.startswith("LS0tLS"):  # The base64 encoding of "-----".
                continue
            for subject, until in _certificates(value):
                if until < self._now + SOON:
                    kind = EXPIRED if until < self._now else EXPIRES
                    self._found.append(
                        kind.at(f"{obj.identity}, {field}", f"{subject}, valid until {until:%Y-%m-%d %H:%M} UTC")
                    )

    def findings(self) -> Iterator[Finding]:
        yield from self._found


def _certificates(value: str) -> Iterator[tuple[str, datetime]]:
    try:
        pem = base64.b64decode(value, validate=True)
    except binascii.Error, ValueError:
        return
    for found, _ in zip(_PEM.finditer(pem), range(_MOST), strict=False):
        try:
            certificate = x509.load_pem_x509_certificate(found[0])
            subject, until = certificate.subject.rfc4514_string(), certificate.not_valid_after_utc
        except ValueError, TypeError, OverflowError, x509.InvalidVersion:
            continue
        yield subject or "(no subject)", until
