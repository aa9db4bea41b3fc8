"""Finds objects that still need an old key of a key-management service (KMS).

A KMS v2 value names its key in plain text, so this check does not need the service. The key of the newest revision is the current
key. Every other key must stay in the service until the objects that are encrypted with it are written again.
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
    """Collects which key each current KMS v2 value needs."""

    def __init__(self) -> None:
        self._newest: dict[str, tuple[int, str]] = {}
        self._objects: dict[tuple[str, str], Tallies] = {}

    def add_value(self, identity: Identity, revision: int, value: bytes) -> None:
        """Check a stored value of the newest revision."""
        if not value.startswith(_PREFIX):
            return
        label = label_of(value)
        try:
            key_id = read_encrypted_object(value[len(label) + 1 :]).wrapped.key_id
        except FormatError:
            return  # the encryption check reports it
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
