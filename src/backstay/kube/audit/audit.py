"""Runs all audit checks on a database, passing each object through each check once and then collecting the findings."""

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
    """The inputs that the checks need in addition to the objects. `target` is the Kubernetes release that will read the data."""

    now: datetime
    target: Release
    decryption: Decryption | None = None


class Audit:
    """The set of all audit checks and their accumulated results."""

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
        """Check an object at the latest revision. `stored` is its raw value in etcd."""
        self._encryption.add(obj, stored)
        for check in self._checks:
            check.add(obj)

    def needs_past(self, resource: str) -> bool:
        """Check whether older revisions of `resource` should be passed to `add_past`."""
        return self._encryption.needs_past(resource)

    def add_past(self, identity: Identity, key: bytes, revision: int, value: bytes) -> None:
        """Check a stored revision of an object. `add` must have been called for all objects first."""
        self._encryption.add_past(identity, key, revision, value)
        if self._encryption.is_present(key, revision):
            self._kms_keys.add_value(identity, revision, value)

    def findings(self) -> list[Finding]:
        """Return all findings, grouped by check."""
        return [finding for check in (self._encryption, *self._checks, self._kms_keys) for finding in check.findings()]
