"""Finds objects stored in API versions that the target Kubernetes release cannot read or no longer serves.

An object stays in the API version in which it was last written, and a release can read any version that is compiled
into it. A single unreadable object makes a LIST of that resource across all namespaces fail. `kube.schema.versions`
lists the versions of each release.
"""

from collections.abc import Iterator

from backstay.errors.findings import Finding
from backstay.findings.kubernetes import DEFINITION, NOT_SERVED, STORED_VERSIONS, VERSION_UNREADABLE
from backstay.kube.audit.encryption import rewrite_command
from backstay.kube.audit.tally import Tallies
from backstay.kube.release import Release
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.schema.versions import is_readable, is_served
from backstay.kube.values import Encoding, JsonObject, KubernetesObject

_STORED_AS_BEFORE = frozenset({"customresourcedefinitions"})
"""Resources exempt from the version check. Every release stores CustomResourceDefinitions as v1beta1 and can read them."""


class Versions:
    """Checks stored API versions against the versions that the `target` release can read and serves."""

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
            (self._unreadable, VERSION_UNREADABLE, "not readable by Kubernetes"),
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
                    f"the CRD defines only {', '.join(sorted(known[0]))}, but some objects are stored in version "
                    f"{version} ({count} in total)",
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
