"""Read the Helm releases in a cluster. Helm stores each revision of a release as a release record in a Secret or ConfigMap."""

import base64
import zlib
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats.go_yaml import load_documents
from backstay.kube.decode import text_json
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

RECORD_KINDS = ("Secret", "ConfigMap")
RECORD_PREFIX = "sh.helm.release.v1."
LARGEST_BYTES = 24 << 20
"""The maximum decompressed size of a Helm release record. Kubernetes stores at most 1 MiB, and charts compress by a
factor of about ten.
"""
_GZIP = 16 + zlib.MAX_WBITS


class HelmRelease(NamedTuple):
    """The namespace and name of a Helm release."""

    namespace: str
    name: str

    @property
    def record_prefix(self) -> str:
        """The name prefix of the Secrets or ConfigMaps that store this release's revisions."""
        return f"{RECORD_PREFIX}{self.name}.v"


def revision_of(obj: JsonObject | None) -> int:
    """Return the revision number of a Helm release record, or 0 for any other object."""
    labels = mapping(obj, "metadata", "labels")
    version = text(labels, "version")
    is_record = text(obj, "kind") in RECORD_KINDS and text(labels, "owner") == "helm" and version.isdecimal()
    return int(version) if is_record else 0


def is_uninstalling(obj: JsonObject | None) -> bool:
    """Check whether the object is a Helm release record with the status `uninstalling`.

    `helm uninstall` sets this status first, and Helm cannot upgrade a release that has it.
    """
    return bool(revision_of(obj)) and text(obj, "metadata", "labels", "status") == "uninstalling"


def is_pending(obj: JsonObject | None) -> bool:
    """Check whether the object is the Helm release record of an unfinished install, upgrade or rollback. Helm refuses
    to start another operation while one is pending.
    """
    return bool(revision_of(obj)) and text(obj, "metadata", "labels", "status").startswith("pending-")


def release_of(obj: JsonObject | None) -> HelmRelease | None:
    """Return the Helm release to which an object or release record belongs, if any."""
    metadata = mapping(obj, "metadata")
    if revision_of(obj):
        return HelmRelease(namespace=text(metadata, "namespace"), name=text(metadata, "labels", "name"))
    annotations = mapping(metadata, "annotations")
    name = text(annotations, "meta.helm.sh/release-name")
    return HelmRelease(namespace=text(annotations, "meta.helm.sh/release-namespace"), name=name) if name else None


def manifests_of(record: JsonObject) -> list[JsonObject] | None:
    """Return the manifests that Helm rendered for a release record, or None if they cannot be decoded."""
    try:
        packed = base64.b64decode(text(record, "data", "release"))
        if text(record, "kind") == "Secret":
            packed = base64.b64decode(packed)
        release = text_json.decode(zlib.decompressobj(_GZIP).decompress(packed, LARGEST_BYTES))
        documents = load_documents(text(release, "manifest"))
        return [document for document in documents if isinstance(document, dict)]
    except ValueError, zlib.error, FormatError:
        return None
