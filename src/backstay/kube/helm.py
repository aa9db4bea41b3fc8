"""Helm's releases in a cluster. Helm keeps one record for each revision of a release, as a Secret or a ConfigMap."""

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
"""The unpacked size of a record. Kubernetes stores at most 1 MiB, and charts compress by a factor of about ten."""
_GZIP = 16 + zlib.MAX_WBITS


class HelmRelease(NamedTuple):
    """The name of a release."""

    namespace: str
    name: str

    @property
    def record_prefix(self) -> str:
        """What the names of its records begin with."""
        return f"{RECORD_PREFIX}{self.name}.v"


def revision_of(obj: JsonObject | None) -> int:
    """The revision that a record describes; 0 for any other object."""
    labels = mapping(obj, "metadata", "labels")
    version = text(labels, "version")
    is_record = text(obj, "kind") in RECORD_KINDS and text(labels, "owner") == "helm" and version.isdecimal()
    return int(version) if is_record else 0


def is_uninstalling(obj: JsonObject | None) -> bool:
    """Whether it is a record with the mark that `helm uninstall` sets first. Helm cannot upgrade a release with this mark."""
    return bool(revision_of(obj)) and text(obj, "metadata", "labels", "status") == "uninstalling"


def is_pending(obj: JsonObject | None) -> bool:
    """Whether it is the record of an upgrade or a rollback that has not ended. Helm refuses to begin another one."""
    return bool(revision_of(obj)) and text(obj, "metadata", "labels", "status").startswith("pending-")


def release_of(obj: JsonObject | None) -> HelmRelease | None:
    """The release that an object or a record belongs to."""
    metadata = mapping(obj, "metadata")
    if revision_of(obj):
        return HelmRelease(namespace=text(metadata, "namespace"), name=text(metadata, "labels", "name"))
    annotations = mapping(metadata, "annotations")
    name = text(annotations, "meta.helm.sh/release-name")
    return HelmRelease(namespace=text(annotations, "meta.helm.sh/release-namespace"), name=name) if name else None


def manifests_of(record: JsonObject) -> list[JsonObject] | None:
    """The objects that Helm has rendered for the revision of `record`; None if they cannot be read."""
    try:
        packed = base64.b64decode(text(record, "data", "release"))
        if text(record, "kind") == "Secret":
            packed = base64.b64decode(packed)
        release = text_json.decode(zlib.decompressobj(_GZIP).decompress(packed, LARGEST_BYTES))
        documents = load_documents(text(release, "manifest"))
        return [document for document in documents if isinstance(document, dict)]
    except ValueError, zlib.error, FormatError:
        return None
