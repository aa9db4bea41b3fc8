"""Finds objects in API versions that the target release cannot read, or that it can read but no longer serves.

An object keeps the API version in which it was last written. A release can read every version that is compiled into it. If the
release cannot read the version of a single object, a LIST of the whole resource fails in every namespace. `kube.schema.versions`
has the versions of each release.
"""

from collections.abc import Iterator

from backstay.errors.findings import Finding, Severity, declare
from backstay.kube.audit.encryption import rewrite_command
from backstay.kube.audit.tally import Tallies
from backstay.kube.release import Release
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.schema.versions import is_readable, is_served
from backstay.kube.values import Encoding, JsonObject, KubernetesObject

UNREADABLE = declare(
    "kube-version-unreadable",
    Severity.ERROR,
    "The Kubernetes release in --target-version cannot read objects that are stored in this API version: on that release, "
    "`kubectl get` can fail for the whole resource type.",
    "before the upgrade, write the objects again, so that the API server stores them in a newer version",
)
NOT_SERVED = declare(
    "kube-version-not-served",
    Severity.WARNING,
    "The Kubernetes release in --target-version no longer serves this API version, so manifests and clients that use this "
    "version fail.",
    "update the clients that use the old version, and write the objects again before the upgrade, so that they are stored in a "
    "newer version of their kind",
)
DEFINITION = declare(
    "kube-definition-versions",
    Severity.ERROR,
    "Custom objects are stored in a version that their CustomResourceDefinition does not have: they cannot be read.",
    "add the old version to the definition again; write the objects again, so that they are stored in the current version; "
    "then remove the old version",
)
STORED_VERSIONS = declare(
    "kube-stored-versions",
    Severity.WARNING,
    "A CustomResourceDefinition still lists older storage versions in its status, so you cannot remove these versions from its "
    "spec yet.",
    "write the objects again, so that they are stored in the current version; then remove the older versions from "
    "status.storedVersions",
)

_STORED_AS_BEFORE = frozenset({"customresourcedefinitions"})
"""Every release stores CustomResourceDefinitions as v1beta1, and can read them."""


class Versions:
    """Checks stored versions against what `target` reads and serves."""

    def __init__(self, target: Release) -> None:
        self._target = target
        self._unreadable, self._unserved = Tallies(), Tallies()
        self._defined: dict[tuple[str, str], tuple[set[str], set[str]]] = {}
        self._custom: dict[tuple[str, str, str], int] = {}

    def add(self, obj: KubernetesObject) -> None:
        """Check the stored version of an object."""
        identity, stored = obj.identity, obj.stored_api_version
        if not stored or obj.encoding in (Encoding.TEXT, Encoding.BINARY):
            return
        if identity.resource in _STORED_AS_BEFORE:
            self._define(obj.json or {})
            return
        group, _, version = stored.rpartition("/")
        if not is_of_kubernetes(group):
            if identity.group == group and identity.resource:
                key = group, identity.resource, version
                self._custom[key] = self._custom.get(key, 0) + 1
            return
        kind = identity.kind
        name = f"{identity.namespace}/{identity.name}" if identity.namespace else identity.name
        if not is_readable(stored, kind, self._target):
            self._unreadable.add(f"{identity.group_resource} as {stored}", name)
        elif not is_served(stored, kind, self._target):
            self._unserved.add(f"{identity.group_resource} as {stored}", name)

    def findings(self) -> Iterator[Finding]:
        for findings, kind, what in (
            (self._unreadable, UNREADABLE, "not readable by Kubernetes"),
            (self._unserved, NOT_SERVED, "not served by Kubernetes"),
        ):
            for subject, tally in findings.by_subject.items():
                resource = subject.partition(" ")[0]
                yield kind.at(
                    subject,
                    f"{tally.count} {what} {self._target}: {tally}",
                    remedy=f"{kind.remedy}: {rewrite_command(resource)}",
                )
        for (group, resource, version), count in self._custom.items():
            known = self._defined.get((group, resource))
            if known is not None and version not in known[0]:
                yield DEFINITION.at(
                    f"{resource}.{group}",
                    f"objects stored in version {version}: {count}; the definition has only {', '.join(sorted(known[0]))}",
                )
        for (group, resource), (versions, stored) in self._defined.items():
            older = stored - versions or (stored if len(stored) > 1 else set())
            if older:
                yield STORED_VERSIONS.at(
                    f"{resource}.{group}", f"status.storedVersions still lists {', '.join(sorted(stored))}"
                )

    def _define(self, definition: JsonObject) -> None:
        spec = mapping(definition, "spec")
        group, plural = text(spec, "group"), text(spec, "names", "plural")
        versions = {text(version, "name") for version in mappings(spec, "versions")}
        stored = mapping(definition, "status").get("storedVersions")
        kept = {version for version in stored if isinstance(version, str)} if isinstance(stored, list) else set()
        self._defined[group, plural] = versions, kept
