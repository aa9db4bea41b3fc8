"""Runs all checks over one store: every object goes through each check once, then the findings are collected."""

from dataclasses import dataclass
from datetime import datetime

from backstay.errors.findings import Finding
from backstay.kube.audit.api_versions import Versions
from backstay.kube.audit.broken_references import Relations
from backstay.kube.audit.certificates import CertificateAudit
from backstay.kube.audit.encryption import EncryptionAudit
from backstay.kube.audit.misplaced_keys import KeyChecks
from backstay.kube.audit.old_kms_keys import KmsKeys
from backstay.kube.encryption import Decryption
from backstay.kube.release import Release
from backstay.kube.values import Identity, KubernetesObject


@dataclass(frozen=True, slots=True)
class Terms:
    """The facts that the checks need besides the objects. `target` is the release that will read the data."""

    now: datetime
    target: Release
    decryption: Decryption | None = None


class Audit:
    """All checks, with the results that they have collected so far."""

    def __init__(self, terms: Terms) -> None:
        self._encryption = EncryptionAudit(terms.decryption)
        self._kms_keys = KmsKeys()
        self._checks = (
            Versions(terms.target),
            Relations(terms.now),
            KeyChecks(),
            CertificateAudit(terms.now),
        )

    def add(self, obj: KubernetesObject, stored: bytes) -> None:
        """Check an object of the newest revision, whose value in etcd is `stored`."""
        self._encryption.add(obj, stored)
        for check in self._checks:
            check.add(obj)

    def needs_past(self, resource: str) -> bool:
        """Whether `add_past` needs the older revisions of a resource too."""
        return self._encryption.needs_past(resource)

    def add_past(self, identity: Identity, key: bytes, revision: int, value: bytes) -> None:
        """Check any stored revision. Call `add` for all objects first."""
        self._encryption.add_past(identity, key, revision, value)
        if self._encryption.is_present(key, revision):
            self._kms_keys.add_value(identity, revision, value)

    def findings(self) -> list[Finding]:
        """All findings, check by check."""
        return [finding for check in (self._encryption, *self._checks, self._kms_keys) for finding in check.findings()]
