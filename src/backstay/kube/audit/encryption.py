"""Checks encryption at rest, finding values that are stored in plaintext or that the API server can no longer decrypt.

    plain        a Secret, or a resource configured for encryption, has no `k8s:enc:` prefix
    stale        a value is encrypted with an old provider or key, which must therefore stay in the configuration
    unreadable   the configuration has no key for a value, so a LIST of the resource fails

Old revisions are checked too, because they remain in the database file and its snapshots until compaction and
defragmentation remove them. Free pages may contain more plaintext, but this audit does not read them.
"""

import re
from collections.abc import Iterator

from backstay.errors.findings import Finding
from backstay.errors.suggest import ROUTINE, advice, options, suggest
from backstay.findings.kubernetes import (
    ENABLE_ENCRYPTION,
    IDENTITY_FIRST,
    NOT_REWRITTEN,
    PLAIN,
    PLAIN_PAST,
    SENSITIVE,
    STALE,
    UNREADABLE,
)
from backstay.kube.audit.tally import Tallies
from backstay.kube.encryption import Decryption
from backstay.kube.encryption.readability import ReadResult, check_value
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.kube.resources import SPECIAL
from backstay.kube.values import Identity, KubernetesObject

_SECRETS = "secrets"
_SENSITIVE = re.compile(
    rb"-----BEGIN (?:[A-Z0-9]+ )?PRIVATE KEY-----|\bclient-key-data: |\bkind: Config\b[\s\S]{1,4000}\btoken: "
)
_SENSITIVE_KINDS = frozenset({"configmaps", "oauthaccesstokens", "oauthauthorizetokens"})
_IDENTITY = "identity"


class EncryptionAudit:
    """Checks how each value is encrypted. `decryption` is built from the EncryptionConfiguration, and is None if there is none."""

    def __init__(self, decryption: Decryption | None) -> None:
        self._decryption = decryption
        self._writers: dict[str, tuple[str, ...]] = {}
        self._encrypted = False
        self._newest: dict[bytes, int] = {}
        self._totals: dict[str, int] = {}
        self._plain, self._unwritten, self._stale = Tallies(), Tallies(), Tallies()
        self._unreadable, self._sensitive, self._past = Tallies(), Tallies(), Tallies()
        self._refused = Tallies()

    def add(self, obj: KubernetesObject, stored: bytes) -> None:
        """Check an object at the latest revision. `stored` is its raw value in etcd."""
        resource, name = obj.identity.group_resource, _name(obj.identity)
        writers = self._writing(resource)
        if resource == _SECRETS or writers:
            self._newest[obj.key] = int(obj.mod_revision)
            self._totals[resource] = self._totals.get(resource, 0) + 1
        self._encrypted = self._encrypted or bool(obj.encrypted)
        outcome = self._outcome(obj, stored)
        if outcome is ReadResult.IDENTITY_MISSING:
            self._refused.add(resource, name)
        if not obj.encrypted:
            if writers and writers[0] != _IDENTITY:
                self._unwritten.add(resource, name)
            elif resource == _SECRETS:
                self._plain.add(resource, name)
            elif obj.identity.resource in _SENSITIVE_KINDS and _is_sensitive(obj):
                self._sensitive.add(resource, name)
        elif outcome.is_failure:
            self._unreadable.add(f"{resource} ({obj.encrypted})", name)
        elif self._decryption is not None and not _is_written_by(writers, obj.encrypted):
            self._stale.add(f"{resource} ({obj.encrypted})", name)

    def needs_past(self, resource: str) -> bool:
        """Check whether older revisions of `resource` need to be audited."""
        return resource == _SECRETS or bool(self._writing(resource))

    def is_present(self, key: bytes, revision: int) -> bool:
        """Check whether `add` has recorded `revision` as the latest revision of `key`."""
        return self._newest.get(key) == revision

    def add_past(self, identity: Identity, key: bytes, revision: int, value: bytes) -> None:
        """Check an older revision for plaintext. Revisions already checked by `add` are skipped."""
        if value and not value.startswith(ENCRYPTED_MAGIC) and not self.is_present(key, revision):
            resource = identity.group_resource
            writers = self._writing(resource)
            if resource == _SECRETS or (writers and writers[0] != _IDENTITY):
                self._past.add(resource, f"{_name(identity)} at revision {revision}")

    def findings(self) -> Iterator[Finding]:
        for resource, tally in self._plain.by_subject.items():
            needs_keys = self._encrypted and self._decryption is None
            remedy = advice(ENABLE_ENCRYPTION, options("--encryption-config", ["PRESENT.yaml"] if needs_keys else []))
            yield PLAIN.at(resource, f"{tally.count} of {self._totals[resource]} in plain text: {tally}", remedy=remedy)
        for resource, tally in self._unwritten.by_subject.items():
            yield NOT_REWRITTEN.at(
                resource,
                f"{tally.count} of {self._totals[resource]} in plain text: {tally}",
                remedy=f"rewrite the objects so that the API server encrypts them: {rewrite_command(resource)}",
            )
        for subject, tally in self._unreadable.by_subject.items():
            yield UNREADABLE.at(
                subject, f"some objects cannot be decrypted with this configuration ({tally.count} in total): {tally}"
            )
        for resource, tally in self._refused.by_subject.items():
            yield UNREADABLE.at(
                resource,
                f"some objects are stored in plain text ({tally.count} in total), but "
                f"{ReadResult.IDENTITY_MISSING.value}: {tally}",
                remedy="add `identity: {}` to the EncryptionConfiguration as the last provider for this resource",
            )
        for subject, tally in self._stale.by_subject.items():
            yield STALE.at(
                subject, f"some objects are not encrypted with the current key ({tally.count} in total): {tally}"
            )
        for resource, writers in sorted(self._writers.items()):
            if writers and writers[0] == _IDENTITY and len(writers) > 1:
                yield IDENTITY_FIRST.at(
                    resource,
                    f"new objects are not encrypted because `identity` is the first provider: {', '.join(writers)}",
                )
        for resource, tally in self._past.by_subject.items():
            yield PLAIN_PAST.at(resource, f"older revisions in plain text: {tally.count} ({tally})")
        for resource, tally in self._sensitive.by_subject.items():
            yield SENSITIVE.at(
                resource, f"some objects contain private keys or tokens in plain text ({tally.count} in total): {tally}"
            )

    def _outcome(self, obj: KubernetesObject, stored: bytes) -> ReadResult:
        if self._decryption is None:
            return ReadResult.UNKNOWN
        return check_value(self._decryption, obj.key, obj.identity.group_resource, stored)

    def _writing(self, resource: str) -> tuple[str, ...]:
        """Return the encryption prefixes configured for a resource: first the one used for new values, then those that
        can only be read.
        """
        if resource not in self._writers:
            decryption = self._decryption if resource not in SPECIAL else None
            providers = decryption.providers(resource) if decryption is not None else ()
            self._writers[resource] = tuple(name for provider in providers for name in provider.names)
        return self._writers[resource]


def rewrite_command(resource: str) -> str:
    """Return the kubectl command that makes the API server rewrite every object of a resource."""
    return suggest(ROUTINE, "kubectl get {} --all-namespaces -o json | kubectl replace -f -", resource)


def _is_written_by(writers: tuple[str, ...], label: str) -> bool:
    """Check whether a value was encrypted with the key that is currently used for writes, by comparing their labels.
    The keys of one KMS provider are indistinguishable, because they all have the same label.
    """
    return bool(writers) and writers[0] == label


def _is_sensitive(obj: KubernetesObject) -> bool:
    json = obj.json
    data = json.get("data") if json is not None else None
    if not isinstance(data, dict):
        return False
    return any(isinstance(text, str) and _SENSITIVE.search(text.encode("utf-8", "replace")) for text in data.values())


def _name(identity: Identity) -> str:
    return f"{identity.namespace}/{identity.name}" if identity.namespace else identity.name
