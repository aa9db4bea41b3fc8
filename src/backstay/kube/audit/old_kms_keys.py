"""Finds objects that are still encrypted with an old KMS key.

A KMS v2 value contains its key ID in plaintext, so this check does not need access to the KMS. The key used by the
newest revision is assumed to be current. All other keys must remain in the KMS until the objects encrypted with them
have been rewritten.
"""

from collections.abc import Iterator

from backstay.errors import FormatError
from backstay.errors.findings import Finding
from backstay.findings.kubernetes import OLD_KEY
from backstay.kube.audit.tally import Tallies
from backstay.kube.encryption import label_of
from backstay.kube.encryption.kms import read_encrypted_object
from backstay.kube.values import Identity

_PREFIX = b"k8s:enc:kms:v2:"


class KmsKeys:
    """Records which KMS key each current KMS v2 value is encrypted with."""

    def __init__(self) -> None:
        self._newest: dict[str, tuple[int, str]] = {}
        self._objects: dict[tuple[str, str], Tallies] = {}

    def add_value(self, identity: Identity, revision: int, value: bytes) -> None:
        """Record the KMS key ID of an object's current value."""
        if not value.startswith(_PREFIX):
            return
        label = label_of(value)
        try:
            key_id = read_encrypted_object(value[len(label) + 1 :]).wrapped.key_id
        except FormatError:
            return  # The encryption check reports malformed values.
        self._newest[label] = max(self._newest.get(label, (0, "")), (revision, key_id))
        name = f"{identity.namespace}/{identity.name}" if identity.namespace else identity.name
        self._objects.setdefault((label, key_id), Tallies()).add(identity.group_resource, name)

    def findings(self) -> Iterator[Finding]:
        for (label, key_id), tallies in self._objects.items():
            newest = self._newest[label][1]
            if key_id != newest:
                for resource, tally in tallies.by_subject.items():
                    yield OLD_KEY.at(
                        f"{resource} ({label})",
                        f"some objects ({tally.count} in total) are encrypted with key {key_id!r} instead of the "
                        f"newest key, {newest!r}: {tally}",
                    )
